//! The examples of `--help`, and the groups of the agent's flags.

use clap::Arg;

/// The end of `tracer --help`.
pub const OF_ALL: &str = "\
Examples:
  tracer agent                   trace this node
  tracer why shop/cart           explain what fails for a pod
  tracer calls shop/cart         show its calls, also those that work
  tracer explain conntrack-full  show what a cause means, and its fix

A flag can also be set by the environment variable in its help, or by a key of the same name in the --config file. A flag \
overrides the variable, which overrides the file.
Exit codes: 0 success, 1 failure at run time, 2 wrong usage or configuration, 3 the state of why --fail-on.";

/// The end of `tracer agent --help`.
pub const OF_AGENT: &str = "\
Examples:
  tracer agent --pods local                               treat named network namespaces as pods
  tracer agent --config /etc/tracer.toml --print-config   check the settings, and start nothing
  tracer agent --detach-all                               remove what earlier agents left in the kernel";

/// The end of `tracer why --help`.
pub const OF_WHY: &str = "\
Examples:
  tracer why                       this node, now
  tracer why shop/cart --since 6h  what was wrong with a pod
  tracer why --from n1.recording   judge saved evidence";

/// The end of `tracer calls --help`.
pub const OF_CALLS: &str = "\
Examples:
  tracer calls shop/cart             what a pod calls, and who calls it
  tracer calls --to 10.0.0.0/8:5432  the calls of this node's pods and processes to some servers
  tracer calls shop/cart --since 2h  the calls of its workload in the last two hours
  tracer calls --each --for 30s      each connection and lookup of the next 30 s
  tracer calls --from n1.recording   read saved evidence";

/// The end of `tracer events --help`.
pub const OF_EVENTS: &str = "\
Examples:
  tracer events --pod shop/cart                     follow the failures of a pod
  tracer events --since 10m --for 1s --output json  print recent ones, then exit";

/// Puts a flag of the agent under its heading.
pub fn group(flag: Arg) -> Arg {
    let heading = match flag.get_long().unwrap_or_default() {
        "listen" | "metrics-token-file" | "api" | "log-events" | "kubernetes-events"
        | "event-rate" | "window" | "pod-series" => "Output",
        "state-dir" | "daemonset" | "detach-all" | "history-dir" | "history-file" => "State",
        "node" | "pods" | "cri-endpoint" | "shared-kernel" | "max-pods" => "Node and pods",
        "dns-port" | "dns-timeout" | "dns-slow" | "ignore-name" | "redact-names" => "DNS",
        "collect" | "silent-port" | "silent-after" | "protocol-headers" | "drop-reasons"
        | "tracing" | "expect" => "TCP and dropped packets",
        _ => return flag,
    };
    flag.help_heading(heading)
}
