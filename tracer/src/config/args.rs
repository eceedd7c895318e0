//! The command line, as the user types it. [`crate::config`] merges it with the file of `--config` and checks it.
//! Nothing else reads these structs.

use std::collections::HashSet;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::builder::BoolishValueParser;
use clap::parser::ValueSource;
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use tracer_model::each::FollowTime;
use tracer_model::{
    event::Kind,
    question::{PodName, Span, Subject, TraceTime},
};

use super::{
    AgentAddr, Api, At, CallsArgs, Collect, Color, CriEndpoint, DaemonSetName, DnsTimeout,
    DropReasons, File, Interval, LogFormat, LogLevel, NodeName, OutputFormat, PodSeries, Pods,
    ProtocolHeaders, Range, Secret, SharedKernel, SilentAfter, Sort, StateDir, Timeout, WhyOutput,
    Window, help,
};

/// Finds network failures inside the kernel of a Kubernetes node: which pod, which node, why.
#[derive(Debug, Parser)]
#[command(
    name = "tracer",
    version = env!("TRACER_VERSION"),
    arg_required_else_help = true,
    // If a flag is repeated, the last one counts: users can append flags to those of the chart.
    args_override_self = true,
    after_long_help = help::OF_ALL
)]
pub struct Cli {
    /// Flags of every command.
    #[command(flatten)]
    pub global: GlobalArgs,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

impl Cli {
    /// Reads a command line, the program's name first.
    pub fn read<T: Into<OsString> + Clone>(
        line: impl IntoIterator<Item = T>,
    ) -> Result<Self, clap::Error> {
        let matches = Self::command().try_get_matches_from(line)?;
        let mut cli =
            Self::from_arg_matches(&matches).map_err(|e| e.format(&mut Self::command()))?;
        let flags = match &mut cli.command {
            Command::Top(top) => &mut top.flags,
            Command::Why(why) => &mut why.flags,
            Command::Calls(calls) => &mut calls.flags,
            _ => return Ok(cli),
        };
        if let Some((_, given)) = matches.subcommand() {
            let ids = given.ids().map(clap::Id::as_str);
            let typed = ids.filter(|id| given.value_source(id) == Some(ValueSource::CommandLine));
            *flags = typed.map(str::to_owned).collect();
        }
        Ok(cli)
    }
}

/// Flags of every command.
#[derive(Clone, Debug, Default, Args)]
pub struct GlobalArgs {
    /// TOML configuration file with one key per flag, such as `dns-timeout = "5s"`
    #[arg(
        long,
        global = true,
        display_order = 100,
        value_name = "FILE",
        env = "TRACER_CONFIG"
    )]
    pub config: Option<PathBuf>,
    /// Format of the log lines on stderr [default: text]
    #[arg(
        long,
        global = true,
        display_order = 101,
        value_enum,
        value_name = "FORMAT",
        env = "TRACER_LOG_FORMAT"
    )]
    pub log_format: Option<LogFormat>,
    /// Minimum severity of log lines [default: info]
    #[arg(
        long,
        global = true,
        display_order = 102,
        value_enum,
        value_name = "LEVEL",
        env = "TRACER_LOG_LEVEL"
    )]
    pub log_level: Option<LogLevel>,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Trace this node: load the eBPF programs, serve metrics and API
    #[command(after_help = help::OF_AGENT, mut_args(help::group))]
    Agent(Box<AgentArgs>),
    /// Show what fails now: findings, workloads and pods
    Top(Box<TopArgs>),
    /// Stream failures, one per line
    #[command(after_help = help::OF_EVENTS)]
    Events(Box<EventsArgs>),
    /// Check what this node supports and what it lacks
    Doctor(DoctorArgs),
    /// Explain what is wrong on this node or with a pod, why, and since when
    #[command(after_help = help::OF_WHY)]
    Why(Box<WhyArgs>),
    /// Show the calls of this node or a pod by peer, including those that work or still wait
    #[command(after_help = help::OF_CALLS)]
    Calls(Box<CallsArgs>),
    /// Show what a cause means and how to fix it
    Explain {
        /// Id of the cause, such as conntrack-full, or an error text in quotes [default: list all causes]
        id: Option<String>,
    },
    /// Write the evidence of an agent to stdout, for `tracer why --from FILE`
    Record(RecordArgs),
    /// Print this node's part of a question about several nodes, for `kubectl tracer`
    #[command(hide = true)]
    Report(ReportArgs),
    /// Run this node's part of a trace, for `kubectl tracer`
    #[command(hide = true)]
    Trace(PollArgs),
    /// Print what this node can read about some addresses, for `kubectl tracer`
    #[command(hide = true)]
    Look(LookArgs),
    /// Answer the requests on standard input, for `kubectl tracer top`
    #[command(hide = true)]
    Watch(PollArgs),
    /// Follow this node's single calls until standard input ends, for `kubectl tracer calls --each --for`
    #[command(hide = true)]
    Each(EachArgs),
    /// Print this node's calls of a period, for `kubectl tracer calls --since`
    #[command(hide = true)]
    Past {
        /// The period and the subject, such as since=5m namespace=shop
        #[arg(value_name = "WORD", required = true)]
        words: Vec<String>,
        /// The agent.
        #[command(flatten)]
        agent: PollArgs,
    },
    /// Print this node's findings of a period, for `kubectl tracer why --since`
    #[command(hide = true)]
    History {
        /// The period and the subject, such as since=2h namespace=shop
        #[arg(value_name = "WORD", required = true)]
        words: Vec<String>,
        /// The agent.
        #[command(flatten)]
        agent: PollArgs,
    },
    /// Print the completion script for a shell
    #[command(hide = true)]
    Completions {
        /// The shell
        #[arg(value_enum)]
        shell: clap_complete::Shell,
    },
    /// Print the manual page
    #[command(hide = true)]
    Man,
}

/// Flags of tracing itself: for the agent, and for `top` if it traces in its own process.
#[derive(Clone, Debug, Default, Args)]
pub struct TraceArgs {
    /// Name of this node; with `top --prometheus`, the node to show [default: the value of NODE_NAME, else the host name]
    #[arg(long, value_name = "NAME", env = "TRACER_NODE")]
    pub node: Option<NodeName>,
    /// Source of pod names: auto, kubernetes, cri, local, file:PATH or none; auto uses kubernetes in a
    /// cluster, else cri [default: auto]
    #[arg(long, value_name = "SOURCE", env = "TRACER_PODS")]
    pub pods: Option<Pods>,
    /// Socket of the container runtime, such as unix:///run/containerd/containerd.sock [default: every
    /// existing socket of containerd, CRI-O, k3s, RKE2, MicroK8s, k0s and cri-dockerd]
    #[arg(long, value_name = "URL", env = "TRACER_CRI_ENDPOINT")]
    pub cri_endpoint: Option<CriEndpoint>,
    /// Count only this node if several nodes share the kernel, as in kind, k3d and minikube: auto, on or off; auto is
    /// on if the node is a container and the pod source is kubernetes or cri [default: auto]
    #[arg(
        long,
        value_enum,
        value_name = "WHEN",
        env = "TRACER_SHARED_KERNEL",
        hide_possible_values = true
    )]
    pub shared_kernel: Option<SharedKernel>,
    /// Port of DNS servers, UDP and TCP (repeatable, up to 8) [default: 53]
    #[arg(
        long,
        value_name = "PORT",
        env = "TRACER_DNS_PORT",
        value_delimiter = ','
    )]
    pub dns_port: Vec<u16>,
    /// Time after which a lookup without an answer counts as failed, 1ms to 60s [default: 5s]
    #[arg(long, value_name = "DURATION", env = "TRACER_DNS_TIMEOUT")]
    pub dns_timeout: Option<DnsTimeout>,
    /// Time from which an answered lookup counts as slow, 1ms to 60s [default: 1s]
    #[arg(long, value_name = "DURATION", env = "TRACER_DNS_SLOW")]
    pub dns_slow: Option<DnsTimeout>,
    /// TCP server port to watch for unanswered requests (repeatable, up to 8) [default: 6443, 2379]
    #[arg(
        long,
        value_name = "PORT",
        env = "TRACER_SILENT_PORT",
        value_delimiter = ','
    )]
    pub silent_port: Vec<u16>,
    /// Time after which a request to a --silent-port counts as unanswered, 1s to 1h [default: 10s]
    #[arg(long, value_name = "DURATION", env = "TRACER_SILENT_AFTER")]
    pub silent_after: Option<SilentAfter>,
    /// What the agent watches; basic needs less CPU and memory [default: all]
    #[arg(long, value_name = "WHAT", env = "TRACER_COLLECT")]
    pub collect: Option<Collect>,
    /// Read the headers of HTTP, TLS and database protocols, to find error answers and failed handshakes [default: on]
    #[arg(long, value_name = "MODE", env = "TRACER_PROTOCOL_HEADERS")]
    pub protocol_headers: Option<ProtocolHeaders>,
    /// Changes to the drop reasons that count as failures: NAME adds one, -NAME removes one, such as
    /// tcp_close,-no_socket; names as in tracer_node_drops_total
    #[arg(
        long,
        value_name = "NAMES",
        env = "TRACER_DROP_REASONS",
        allow_hyphen_values = true
    )]
    pub drop_reasons: Option<DropReasons>,
    /// DNS name that may have no address without an event, a finding or a count as unresolved; * stands for any text (repeatable)
    #[arg(
        long,
        value_name = "PATTERN",
        env = "TRACER_IGNORE_NAME",
        value_delimiter = ','
    )]
    pub ignore_name: Vec<super::NamePattern>,
    /// Peer or name whose failures are expected: `IP[:PORT]`, CIDR, :PORT, `svc/NS/NAME[:PORT]`, or a DNS name with * (repeatable, up to 64)
    #[arg(
        long,
        value_name = "ENTRY",
        env = "TRACER_EXPECT",
        value_delimiter = ','
    )]
    pub expect: Vec<super::ExpectedPeer>,
    /// Time range of the failure ratios, in whole seconds up to 1h [default: 60s]
    #[arg(long, value_name = "DURATION", env = "TRACER_WINDOW")]
    pub window: Option<Window>,
    /// Replace the DNS names that pods look up with `(redacted)` in all output
    #[arg(
        long,
        value_name = "BOOL",
        env = "TRACER_REDACT_NAMES",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub redact_names: Option<bool>,
    /// Maximum number of pods with their own figures; the others share one row [default: 1000]
    #[arg(long, value_name = "N", env = "TRACER_MAX_PODS")]
    pub max_pods: Option<usize>,
}

/// Flags of `tracer agent`.
#[derive(Clone, Debug, Default, Args)]
pub struct AgentArgs {
    /// Check the settings, print them with their origins, and exit
    #[arg(
        long,
        value_name = "BOOL",
        env = "TRACER_PRINT_CONFIG",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub print_config: Option<bool>,
    /// Address for metrics and health checks [default: 127.0.0.1:9773]
    #[arg(long, value_name = "ADDR:PORT", env = "TRACER_LISTEN")]
    pub listen: Option<SocketAddr>,
    /// File with the bearer token that a scrape must send, or none to let everyone scrape; required unless --listen is on loopback
    #[arg(long, value_name = "FILE", env = "TRACER_METRICS_TOKEN_FILE")]
    pub metrics_token_file: Option<PathBuf>,
    /// Address of the API: unix:PATH (mode 0600), ADDR:PORT or none; keep it private, because it exposes
    /// the DNS names that pods look up [default: unix:/run/tracer.sock]
    #[arg(long, value_name = "ADDR", env = "TRACER_API")]
    pub api: Option<Api>,
    /// Directory on a bpffs where counters survive a restart, or none [default: /sys/fs/bpf/tracer]
    #[arg(long, value_name = "DIR", env = "TRACER_STATE_DIR")]
    pub state_dir: Option<StateDir>,
    /// The DaemonSet that runs this agent; after SIGTERM, the agent reads it to find out if another agent follows
    #[arg(long, value_name = "NAMESPACE/NAME", env = "TRACER_DAEMONSET")]
    pub daemonset: Option<DaemonSetName>,
    /// Detach and unpin everything that a killed agent left in the kernel under --state-dir, then exit
    #[arg(
        long,
        value_name = "BOOL",
        env = "TRACER_DETACH_ALL",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub detach_all: Option<bool>,
    /// Folder in which tracer keeps the last 7 days of findings over a reboot; an uninstall deletes it
    #[arg(long, value_name = "DIR", env = "TRACER_HISTORY_DIR")]
    pub history_dir: Option<PathBuf>,
    /// File that keeps the findings instead of --history-dir, such as /var/lib/tracer/history.gz (mode 0600); tracer never
    /// ages or deletes it
    #[arg(long, value_name = "PATH", env = "TRACER_HISTORY_FILE")]
    pub history_file: Option<PathBuf>,
    /// Log each failure event, too
    #[arg(
        long,
        value_name = "BOOL",
        env = "TRACER_LOG_EVENTS",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub log_events: Option<bool>,
    /// Follow the packets of calls that get lost, for a few seconds: when `why` asks for it, and when a failure lasts [default: true]
    #[arg(
        long,
        value_name = "BOOL",
        env = "TRACER_TRACING",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub tracing: Option<bool>,
    /// Create Kubernetes events, at a limited rate, on pods that have failed for 30 s, for `kubectl describe pod`
    #[arg(
        long,
        value_name = "BOOL",
        env = "TRACER_KUBERNETES_EVENTS",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub kubernetes_events: Option<bool>,
    /// Which pods have Prometheus series; the node's totals always include all pods [default: all]
    #[arg(long, value_name = "WHICH", env = "TRACER_POD_SERIES")]
    pub pod_series: Option<PodSeries>,
    /// Limit on event details per second and hook, except each client's first in each second; counters do not depend on it [default: 1000]
    #[arg(long, value_name = "N", env = "TRACER_EVENT_RATE")]
    pub event_rate: Option<u64>,
    /// Flags of tracing itself.
    #[command(flatten)]
    pub trace: TraceArgs,
}

/// Flags of `tracer top`.
#[derive(Clone, Debug, Default, Args)]
pub struct TopArgs {
    /// Address of the agent: unix:PATH or http://HOST:PORT [default: unix:/run/tracer.sock; if no agent
    /// answers there and you are root, top loads the eBPF programs itself]
    #[arg(long, value_name = "ADDR", env = "TRACER_AGENT")]
    pub agent: Option<AgentAddr>,
    /// Show a file of `tracer record` or `kubectl tracer record` instead of asking an agent
    #[arg(long, value_name = "FILE")]
    pub from: Option<PathBuf>,
    /// Print one table after one interval, then exit
    #[arg(
        long,
        value_name = "BOOL",
        env = "TRACER_ONCE",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub once: Option<bool>,
    /// Time between two tables, 100ms to 1h, and time range of their rates; with --prometheus, --range sets the
    /// latter [default: 1s; with --prometheus 15s]
    #[arg(long, value_name = "DURATION", env = "TRACER_INTERVAL")]
    pub interval: Option<Interval>,
    /// Colours in the live view; auto uses them unless NO_COLOR is set [default: auto]
    #[arg(long, value_enum, value_name = "WHEN", env = "TRACER_COLOR")]
    pub color: Option<Color>,
    /// Column to sort by, named as in the table's header [default: worst first]
    #[arg(long, value_name = "COLUMN", env = "TRACER_SORT")]
    pub sort: Option<Sort>,
    /// Flags of the view of the whole cluster.
    #[command(flatten, next_help_heading = "The whole cluster")]
    pub prometheus: PrometheusArgs,
    /// Used if no agent answers.
    #[command(
        flatten,
        next_help_heading = "Tracing in this process, if no agent answers"
    )]
    pub trace: TraceArgs,
    /// The flags that are on the command line. Values from environment variables have less weight, because they are
    /// meant for other commands too.
    #[arg(skip)]
    pub flags: HashSet<String>,
}

impl TopArgs {
    /// True if this flag is on the command line. `name` is the name of its field.
    pub fn is_flag(&self, name: &str) -> bool {
        self.flags.contains(name)
    }
}

/// Flags of `tracer top --prometheus`.
#[derive(Clone, Debug, Default, Args)]
pub struct PrometheusArgs {
    /// URL of a Prometheus, Thanos or Mimir that scrapes the agents: show all nodes, outliers first, or
    /// with --node NAME the pods of one node
    #[arg(
        long,
        value_name = "URL",
        env = "TRACER_PROMETHEUS",
        hide_env_values = true
    )]
    pub prometheus: Option<String>,
    /// How to reach it.
    #[command(flatten)]
    pub server: ServerArgs,
    /// Time range for rates, 1s to 1d; at least four scrape intervals [default: 5m]
    #[arg(long, value_name = "DURATION", env = "TRACER_RANGE")]
    pub range: Option<Range>,
    /// Output format: a table or one JSON object [default: text]
    #[arg(long, short, value_enum, value_name = "FORMAT", env = "TRACER_OUTPUT")]
    pub output: Option<OutputFormat>,
}

/// Flags of the commands that ask a Prometheus.
#[derive(Clone, Debug, Default, Args)]
pub struct ServerArgs {
    /// HTTP header for requests to --prometheus, such as X-Scope-OrgID:tenant (repeatable)
    #[arg(
        long,
        value_name = "NAME:VALUE",
        env = "TRACER_HEADER",
        hide_env_values = true
    )]
    pub header: Vec<Secret>,
    /// Bearer token; other users can read the command line, so prefer the environment variable or
    /// --bearer-token-file
    #[arg(
        long,
        value_name = "TOKEN",
        env = "TRACER_BEARER_TOKEN",
        hide_env_values = true
    )]
    pub bearer_token: Option<Secret>,
    /// File with the bearer token, read before each request
    #[arg(long, value_name = "FILE", env = "TRACER_BEARER_TOKEN_FILE")]
    pub bearer_token_file: Option<PathBuf>,
    /// PEM file with the CA certificates to trust [default: the system's]
    #[arg(long, value_name = "FILE", env = "TRACER_CA_FILE")]
    pub ca_file: Option<PathBuf>,
    /// Label matchers that select one of several clusters, such as cluster="eu"
    #[arg(long, value_name = "MATCHERS", env = "TRACER_MATCH")]
    pub r#match: Option<String>,
    /// Maximum time for an answer, 100ms to 10m [default: 20s]
    #[arg(long, value_name = "DURATION", env = "TRACER_TIMEOUT")]
    pub timeout: Option<Timeout>,
}

/// Flags of `tracer events`.
#[derive(Clone, Debug, Default, Args)]
pub struct EventsArgs {
    /// Address of the agent: unix:PATH or http://HOST:PORT [default: unix:/run/tracer.sock]
    #[arg(long, value_name = "ADDR", env = "TRACER_AGENT")]
    pub agent: Option<AgentAddr>,
    /// Start with the events that the agent still has of this time range, such as 30m [default: only new
    /// events]
    #[arg(long, value_name = "DURATION", env = "TRACER_SINCE")]
    pub since: Option<Span>,
    /// Output format: one readable line or one JSON object per event [default: text]
    #[arg(long, short, value_enum, value_name = "FORMAT", env = "TRACER_OUTPUT")]
    pub output: Option<OutputFormat>,
    /// Show only events of this pod
    #[arg(long, value_name = "NS/NAME", env = "TRACER_POD")]
    pub pod: Option<PodName>,
    /// Show only events of this kind, such as dns_failure
    #[arg(long, value_name = "KIND", env = "TRACER_KIND")]
    pub kind: Option<Kind>,
    /// Follow new events for this time, such as 10s, and then stop [default: never]
    #[arg(long = "for", value_name = "DURATION", env = "TRACER_FOR")]
    pub duration: Option<Span>,
    /// Stop when standard input ends; `kubectl tracer` uses it to stop with its connection
    #[arg(
        long,
        value_name = "BOOL",
        env = "TRACER_END_WITH_STDIN",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub end_with_stdin: Option<bool>,
}

/// Flags of `tracer why`.
#[derive(Clone, Debug, Default, Args)]
pub struct WhyArgs {
    /// Pod to explain, or an address or a DNS name that pods fail to reach [default: the whole node]
    #[arg(value_name = "NS/POD")]
    pub pod: Option<super::subject::Subject>,
    /// The error that the program reports: show the calls that can give it; - reads a log from standard input
    #[arg(
        long,
        value_name = "TEXT",
        env = "TRACER_ERROR",
        hide_env_values = true,
        allow_hyphen_values = true
    )]
    pub error: Option<String>,
    /// Show the calls with this other end that did not end normally: svc/NAME or another object, a name, an address or a range, each with an optional :PORT, or :PORT alone
    #[arg(long, value_name = "PEER", env = "TRACER_TO")]
    pub to: Option<tracer_diagnosis::calls::to::To>,
    /// Address of the agent: unix:PATH or http://HOST:PORT [default: unix:/run/tracer.sock]
    #[arg(long, value_name = "ADDR", env = "TRACER_AGENT")]
    pub agent: Option<AgentAddr>,
    /// Judge a file of `tracer record` instead of asking an agent; - is standard input (repeatable, to join nodes)
    #[arg(long, value_name = "FILE", env = "TRACER_FROM")]
    pub from: Vec<PathBuf>,
    /// Print what was wrong in this time range, such as 6h: one line per start, change and end
    #[arg(long, value_name = "DURATION", env = "TRACER_SINCE", hide_env = true)]
    pub since: Option<Span>,
    /// Print what was wrong at this time, such as 13:35 or 2026-12-21T13:35 (UTC)
    #[arg(long, value_name = "TIME", env = "TRACER_AT")]
    pub at: Option<At>,
    /// Exit with 3 if the state is this or worse, is unknown, or the answer is incomplete: warning, fails or sick
    #[arg(long, value_name = "STATE", env = "TRACER_FAIL_ON")]
    pub fail_on: Option<tracer_diagnosis::calls::gate::Gate>,
    /// Wait this long for lost packets, to try a call by hand; up to 5m, and 0 never traces [default: 10s if calls are being lost]
    #[arg(long, value_name = "DURATION", env = "TRACER_TRACE")]
    pub trace: Option<TraceTime>,
    /// Output format: sentences, one JSON object or, for a timeline, Markdown tables [default: text]
    #[arg(long, short, value_enum, value_name = "FORMAT", env = "TRACER_OUTPUT")]
    pub output: Option<WhyOutput>,
    /// With --since and --output json: add up to so many bytes of the evidence that the agent has kept [default: 0]
    #[arg(long, value_name = "BYTES", env = "TRACER_OBSERVATIONS")]
    pub observations: Option<usize>,
    /// URL of a Prometheus, Thanos or Mimir that scrapes the agents: print the timeline of all nodes; needs --since
    #[arg(
        long,
        value_name = "URL",
        env = "TRACER_PROMETHEUS",
        hide_env_values = true,
        help_heading = "The whole cluster"
    )]
    pub prometheus: Option<String>,
    /// How to reach it.
    #[command(flatten, next_help_heading = "The whole cluster")]
    pub server: ServerArgs,
    /// The flags that are on the command line.
    #[arg(skip)]
    pub flags: HashSet<String>,
}

/// Arguments of `tracer each`.
#[derive(Clone, Debug, Args)]
pub struct EachArgs {
    /// How long to follow the calls, up to 10m
    #[arg(value_name = "DURATION")]
    pub duration: FollowTime,
    /// Whose calls: all, node=NAME, namespace=NAME, service=NS/NAME or pod=NS/NAME
    #[arg(value_name = "SUBJECT", required = true)]
    pub subjects: Vec<Subject>,
    /// The agent.
    #[command(flatten)]
    pub agent: PollArgs,
}

/// Arguments of `tracer trace` and `tracer watch`.
#[derive(Clone, Debug, Default, Args)]
pub struct PollArgs {
    /// Address of the agent: unix:PATH [default: unix:/run/tracer.sock]
    #[arg(long, value_name = "ADDR", env = "TRACER_AGENT")]
    pub agent: Option<AgentAddr>,
}

impl PollArgs {
    /// The agent to ask.
    pub fn agent(&self, file: &File) -> AgentAddr {
        let agent = self.agent.as_ref().or(file.agent.as_ref());
        agent.cloned().unwrap_or_default()
    }
}

/// Arguments of `tracer look`.
#[derive(Clone, Debug, Args)]
pub struct LookArgs {
    /// Up to 32 addresses, each as ADDRESS:PORT or ADDRESS:PORT/udp
    #[arg(value_name = "TARGET", required = true)]
    pub targets: Vec<tracer_model::facts::LookTarget>,
    /// The agent to ask.
    #[command(flatten)]
    pub agent: PollArgs,
}

/// Arguments of `tracer report`.
#[derive(Clone, Debug, Default, Args)]
pub struct ReportArgs {
    /// What the question is about: all, node=NAME, namespace=NAME, service=NS/NAME or pod=NS/NAME
    #[arg(value_name = "SUBJECT")]
    pub subjects: Vec<Subject>,
    /// Most bytes of the observation; a value outside 4096 to 256000 counts as the nearer end [default: 256000]
    #[arg(long, value_name = "BYTES", env = "TRACER_LIMIT")]
    pub limit: Option<usize>,
    /// Address of the agent: unix:PATH or http://HOST:PORT [default: unix:/run/tracer.sock]
    #[arg(long, value_name = "ADDR", env = "TRACER_AGENT")]
    pub agent: Option<AgentAddr>,
}

impl ReportArgs {
    /// Most bytes of the observation.
    pub fn limit(&self, file: &File) -> usize {
        self.limit
            .or(file.limit)
            .unwrap_or(tracer_model::observation::LIMIT)
    }

    /// The agent to ask.
    pub fn agent(&self, file: &File) -> AgentAddr {
        let agent = self.agent.as_ref().or(file.agent.as_ref());
        agent.cloned().unwrap_or_default()
    }
}

/// Flags of `tracer record`.
#[derive(Clone, Debug, Default, Args)]
pub struct RecordArgs {
    /// Pod to save, without other tenants [default: the whole node]
    #[arg(value_name = "NS/POD")]
    pub pod: Option<PodName>,
    /// Address of the agent: unix:PATH or http://HOST:PORT [default: unix:/run/tracer.sock]
    #[arg(long, value_name = "ADDR", env = "TRACER_AGENT")]
    pub agent: Option<AgentAddr>,
    /// Replace names and IP addresses with pseudonyms, and remove error messages
    #[arg(
        long,
        value_name = "BOOL",
        env = "TRACER_REDACT",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub redact: Option<bool>,
    /// Replace the DNS names that pods look up with `(redacted)`
    #[arg(
        long,
        value_name = "BOOL",
        env = "TRACER_REDACT_NAMES",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub redact_names: Option<bool>,
}

/// Flags of `tracer doctor`.
#[derive(Clone, Debug, Default, Args)]
pub struct DoctorArgs {
    /// The agent's setting for nodes that share the kernel: auto, on or off [default: auto]
    #[arg(
        long,
        value_enum,
        value_name = "WHEN",
        env = "TRACER_SHARED_KERNEL",
        hide_possible_values = true
    )]
    pub shared_kernel: Option<SharedKernel>,
    /// The agent's directory on a bpffs, or none [default: /sys/fs/bpf/tracer]
    #[arg(long, value_name = "DIR", env = "TRACER_STATE_DIR")]
    pub state_dir: Option<StateDir>,
    /// Output format: readable text or one JSON object [default: text]
    #[arg(long, short, value_enum, value_name = "FORMAT", env = "TRACER_OUTPUT")]
    pub output: Option<OutputFormat>,
}
