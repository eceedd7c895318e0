//! The checked configuration. Flags override environment variables (clap reads both), these override the file, and the
//! file overrides the defaults.

mod agent_addr;
pub mod args;
mod calls;
mod columns;
mod file;
mod help;
pub mod origins;
mod prometheus;
mod record;
mod subject;
mod values;
mod why;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use tracer_model::{event::Kind, question::PodName};

pub use agent_addr::AgentAddr;
pub use calls::{CallsArgs, CallsConfig, CallsOutput};
pub use columns::{Column, NodeColumn, Sort};
pub use file::File;
pub(crate) use prometheus::read_token;
pub use prometheus::{Access, ClusterConfig, Range, Secret, Timeout};
pub use record::RecordConfig;
pub use tracer_collector::settings::{
    Collect, CriEndpoint, DropReasons, ExpectedPeer, NamePattern, PodSeries, Pods, Settings,
    UsageError,
};
pub use tracer_diagnosis::calls::at::At;
pub use values::{
    Api, Color, DEFAULT_SOCKET, DaemonSetName, DnsTimeout, Interval, LogFormat, LogLevel,
    MetricsToken, NodeName, OutputFormat, ProtocolHeaders, SharedKernel, SilentAfter, StateDir,
    Window,
};
pub use why::{WhyCluster, WhyConfig, WhyOutput, WhyTime};

use args::{AgentArgs, DoctorArgs, EventsArgs, GlobalArgs, TopArgs, TraceArgs};

/// Configuration of the log.
#[derive(Clone, Copy, Debug)]
pub struct Logging {
    /// Format of the lines.
    pub format: LogFormat,
    /// Minimum severity of the lines.
    pub level: LogLevel,
}

impl Logging {
    /// Merges the command line, the file and the defaults.
    pub fn new(args: &GlobalArgs, file: &File) -> Self {
        Self {
            format: args.log_format.or(file.log_format).unwrap_or_default(),
            level: args.log_level.or(file.log_level).unwrap_or_default(),
        }
    }
}

/// Configuration of `tracer agent`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// What is collected, and how.
    pub collector: Settings,
    /// Address of metrics and health checks.
    pub listen: SocketAddr,
    /// What a scrape must send.
    pub metrics_token: MetricsToken,
    /// Address of the API.
    pub api: Api,
    /// Directory on a bpffs where counters survive a restart; `None` if they do not.
    pub state_dir: Option<PathBuf>,
    /// Only detach and unpin what earlier agents left in the kernel, then exit.
    pub detach_all: bool,
    /// The DaemonSet that runs this agent.
    pub daemonset: Option<DaemonSetName>,
    /// Create Kubernetes events on pods with lasting problems.
    pub kubernetes_events: bool,
    /// The user's file that keeps the history of findings when the machine reboots.
    pub history_file: Option<PathBuf>,
    /// The folder of tracer's own such file, which it writes only if the user has none.
    pub history_dir: Option<PathBuf>,
    /// Log each failure event, too.
    pub log_events: bool,
}

impl Config {
    /// Merges the command line, the file and the defaults.
    pub fn agent(args: &AgentArgs, file: &File) -> Result<Self, UsageError> {
        let state_dir = args.state_dir.clone().or(file.state_dir.clone());
        let shared = collector(&args.trace, file)?;
        let listen = (args.listen.or(file.listen))
            .unwrap_or((Ipv4Addr::LOCALHOST, shared.metrics_port).into());
        let token_file = args.metrics_token_file.as_ref();
        let token_file = token_file.or(file.metrics_token_file.as_ref());
        let (history_file, history_dir) = history(args, file)?;
        Ok(Self {
            collector: Settings {
                metrics_port: listen.port(),
                pod_series: args.pod_series.or(file.pod_series).unwrap_or_default(),
                tracing: args.tracing.or(file.tracing).unwrap_or(true),
                event_rate: (args.event_rate.or(file.event_rate)).unwrap_or(shared.event_rate),
                ..shared
            },
            listen,
            metrics_token: MetricsToken::of(token_file, listen),
            daemonset: args.daemonset.clone().or(file.daemonset.clone()),
            api: args.api.clone().or(file.api.clone()).unwrap_or_default(),
            state_dir: state_dir.unwrap_or_default().0,
            detach_all: args.detach_all.or(file.detach_all).unwrap_or_default(),
            kubernetes_events: args
                .kubernetes_events
                .or(file.kubernetes_events)
                .unwrap_or_default(),
            history_file,
            history_dir,
            log_events: args.log_events.or(file.log_events).unwrap_or_default(),
        })
    }
}

/// The user's file for the history, and the folder of tracer's own.
fn history(
    args: &AgentArgs,
    file: &File,
) -> Result<(Option<PathBuf>, Option<PathBuf>), UsageError> {
    let named = args.history_file.clone().or(file.history_file.clone());
    let folder = args.history_dir.clone().or(file.history_dir.clone());
    match (named, folder) {
        // An empty name means no file at all.
        (Some(named), _) if named.as_os_str().is_empty() => Ok((None, None)),
        (Some(named), Some(folder)) if named.starts_with(&folder) => Err(UsageError(format!(
            "history-file: an uninstall deletes {}; choose a file in another folder",
            folder.display()
        ))),
        both => Ok(both),
    }
}

/// The collector's settings that `tracer agent` and `tracer top` share.
fn collector(args: &TraceArgs, file: &File) -> Result<Settings, UsageError> {
    let default = Settings::default();
    let (pods, cri_endpoint) = pods(args, file)?;
    Ok(Settings {
        node: node(args, file, std::env::var("NODE_NAME").ok())?,
        shared_kernel: shared_kernel(args.shared_kernel, &pods, file),
        pods,
        cri_endpoint,
        dns_ports: ports(
            "dns-port",
            [&args.dns_port, &file.dns_port],
            &default.dns_ports,
        )?,
        silent_ports: ports(
            "silent-port",
            [&args.silent_port, &file.silent_port],
            &default.silent_ports,
        )?,
        collect: args.collect.or(file.collect).unwrap_or_default(),
        reads_headers: args.protocol_headers.or(file.protocol_headers)
            != Some(ProtocolHeaders::Off),
        silent_after: (args.silent_after.or(file.silent_after))
            .map_or(default.silent_after, |time| time.0),
        drop_reasons: args
            .drop_reasons
            .clone()
            .or(file.drop_reasons.clone())
            .unwrap_or_default(),
        ignored_names: if args.ignore_name.is_empty() {
            &file.ignore_name
        } else {
            &args.ignore_name
        }
        .clone(),
        expected: expected(&args.expect, &file.expect)?,
        redact_names: args.redact_names.or(file.redact_names).unwrap_or_default(),
        dns_timeout: (args.dns_timeout.or(file.dns_timeout))
            .map_or(default.dns_timeout, |time| time.0),
        dns_slow: (args.dns_slow.or(file.dns_slow)).map_or(default.dns_slow, |time| time.0),
        window: (args.window.or(file.window)).map_or(default.window, |time| time.0),
        max_pods: max_pods(args.max_pods.or(file.max_pods).unwrap_or(default.max_pods))?,
        ..default
    })
}

/// Twenty times what tracer is designed for on a node. Each pod adds metrics to every scrape.
const MAX_PODS: usize = 100_000;
/// The eBPF programs check this many ports.
const MAX_PORTS: usize = tracer_common::dns::MAX_PORTS as usize;
const _: () = assert!(MAX_PORTS == tracer_common::tcp::MAX_SILENT_PORTS);

/// The name from the command line or the file, else from Kubernetes, else the host name.
fn node(args: &TraceArgs, file: &File, kubernetes: Option<String>) -> Result<String, UsageError> {
    if let Some(node) = args.node.as_ref().or(file.node.as_ref()) {
        return Ok(node.0.clone());
    }
    // Manifests leave the variable unset by an empty value.
    let (name, origin) = match kubernetes.filter(|name| !name.is_empty()) {
        Some(name) => (name, "NODE_NAME"),
        None => (
            rustix::system::uname()
                .nodename()
                .to_string_lossy()
                .into_owned(),
            "the host name",
        ),
    };
    match name.parse::<NodeName>() {
        Ok(node) => Ok(node.0),
        Err(e) => Err(UsageError(format!(
            "{origin} {name:?} cannot name the node: {e}; give --node"
        ))),
    }
}

fn pods(args: &TraceArgs, file: &File) -> Result<(Pods, Option<CriEndpoint>), UsageError> {
    let pods = args.pods.clone().or(file.pods.clone()).unwrap_or_default();
    let endpoint = args.cri_endpoint.clone().or(file.cri_endpoint.clone());
    if endpoint.is_some() && !matches!(pods, Pods::Auto | Pods::Cri) {
        return Err(UsageError(
            "cri-endpoint: only the pod sources auto and cri ask a container runtime; leave it out"
                .into(),
        ));
    }
    Ok((pods, endpoint))
}

/// Without a cluster there are no other nodes, unless the user says so.
fn shared_kernel(given: Option<SharedKernel>, pods: &Pods, file: &File) -> Option<bool> {
    match (given.or(file.shared_kernel).unwrap_or_default(), pods) {
        (SharedKernel::On, _) => Some(true),
        (SharedKernel::Auto, Pods::Auto | Pods::Kubernetes | Pods::Cri) => None,
        _ => Some(false),
    }
}

/// Returns the first list that is given, else the default.
fn ports(flag: &str, given: [&Vec<u16>; 2], default: &[u16]) -> Result<Vec<u16>, UsageError> {
    let ports = given
        .into_iter()
        .find(|ports| !ports.is_empty())
        .cloned()
        .unwrap_or_else(|| default.to_vec());
    if ports.len() > MAX_PORTS {
        let given = ports.len();
        return Err(UsageError(format!(
            "{flag}: {given} ports given, at most {MAX_PORTS} are followed; leave some out"
        )));
    }
    let mut seen = BTreeSet::new();
    for port in &ports {
        if *port == 0 {
            return Err(UsageError(format!("{flag}: 0 is no port; use 1 to 65535")));
        }
        if !seen.insert(port) {
            return Err(UsageError(format!(
                "{flag}: {port} is given twice; leave one out"
            )));
        }
    }
    Ok(ports)
}

fn expected(
    flags: &[ExpectedPeer],
    file: &[ExpectedPeer],
) -> Result<Vec<ExpectedPeer>, UsageError> {
    let all = if flags.is_empty() { file } else { flags };
    let most = ExpectedPeer::MOST;
    if all.len() > most {
        return Err(UsageError(format!("--expect: at most {most} entries")));
    }
    Ok(all.to_vec())
}

fn max_pods(pods: usize) -> Result<usize, UsageError> {
    if (1..=MAX_PODS).contains(&pods) {
        return Ok(pods);
    }
    Err(UsageError(format!(
        "max-pods: {pods} is out of range; use 1 to {MAX_PODS}"
    )))
}

/// True if the agent is only to print its settings.
pub fn only_prints(args: &AgentArgs, file: &File) -> bool {
    args.print_config.or(file.print_config).unwrap_or_default()
}

/// The name of the node, for commands without the flag `--node`.
pub fn node_of(file: &File) -> Result<String, UsageError> {
    node(&TraceArgs::default(), file, std::env::var("NODE_NAME").ok())
}

/// The socket of the container runtime from the file, for commands without the flag `--cri-endpoint`.
pub fn runtime_of(file: &File) -> Option<&CriEndpoint> {
    file.cri_endpoint.as_ref()
}

/// Configuration of `tracer top`.
#[derive(Clone, Debug)]
pub struct TopConfig {
    /// Address of the agent; `None` tries the default address, and without an agent there traces in this process.
    pub agent: Option<AgentAddr>,
    /// The recording to show instead of an agent.
    pub from: Option<PathBuf>,
    /// Print one table, then exit.
    pub once: bool,
    /// Time between two tables, and time range of the rates.
    pub interval: Duration,
    /// Use colours in the live view.
    pub color: bool,
    /// Column to sort by.
    pub sort: Column,
    /// Configuration of tracing in this process.
    pub trace: Settings,
    /// Show the whole cluster instead of one node.
    pub cluster: Option<ClusterConfig>,
}

impl TopConfig {
    /// Merges the command line, the file and the defaults.
    pub fn new(args: &TopArgs, file: &File) -> Result<Self, UsageError> {
        let interval = args.interval.or(file.interval);
        let cluster = ClusterConfig::new(args, file)?;
        let sort = args.sort.or(file.sort).unwrap_or_default();
        let sort = match &cluster {
            Some(_) => Column::default(),
            None => sort
                .pods()
                .map_err(|error| UsageError(format!("sort: {error}")))?,
        };
        Ok(Self {
            agent: args.agent.clone().or(file.agent.clone()),
            from: Self::recording(args)?,
            once: args.once.or(file.once).unwrap_or_default(),
            interval: interval.map_or(Duration::from_secs(1), |i| i.0),
            color: args
                .color
                .or(file.color)
                .unwrap_or_default()
                .wanted(std::env::var_os("NO_COLOR").as_deref()),
            sort,
            cluster,
            trace: collector(&args.trace, file)?,
        })
    }

    /// Only the flag counts, because `TRACER_FROM` and the key `from` are settings of `tracer why`.
    fn recording(args: &TopArgs) -> Result<Option<PathBuf>, UsageError> {
        match ["agent", "prometheus"]
            .into_iter()
            .find(|flag| args.is_flag(flag))
        {
            Some(flag) if args.is_flag("from") => Err(UsageError(format!(
                "from: --{flag} is given too, but a recording is shown without asking anything else; leave one of them out"
            ))),
            _ => Ok(args.from.clone()),
        }
    }
}

/// Configuration of `tracer events`.
#[derive(Clone, Debug)]
pub struct EventsConfig {
    /// Address of the agent.
    pub agent: AgentAddr,
    /// Start with the stored events of this time range.
    pub since: Option<Duration>,
    /// Output format.
    pub output: OutputFormat,
    /// Show only events of this pod.
    pub pod: Option<PodName>,
    /// Show only events of this kind.
    pub kind: Option<Kind>,
    /// How long new events are followed.
    pub duration: Option<Duration>,
    /// Stop when standard input ends.
    pub ends_with_stdin: bool,
}

impl EventsConfig {
    /// Merges the command line, the file and the defaults.
    pub fn new(args: &EventsArgs, file: &File) -> Self {
        let agent = args.agent.as_ref().or(file.agent.as_ref());
        Self {
            agent: agent.cloned().unwrap_or_default(),
            since: args.since.or(file.since).map(|s| s.0),
            output: args.output.or(file.output).unwrap_or_default(),
            pod: args.pod.clone().or(file.pod.clone()),
            kind: args.kind.or(file.kind),
            duration: args.duration.or(file.r#for).map(|s| s.0),
            ends_with_stdin: args.end_with_stdin.or(file.end_with_stdin) == Some(true),
        }
    }
}

/// Configuration of `tracer doctor`.
#[derive(Clone, Debug)]
pub struct DoctorConfig {
    /// The agent's state directory; `None` if the agent has none.
    pub state_dir: Option<PathBuf>,
    /// Whether other nodes share the kernel; `None` if tracer has to find out.
    pub shared_kernel: Option<bool>,
    /// Output format.
    pub output: OutputFormat,
}

impl DoctorConfig {
    /// Merges the command line, the file and the defaults.
    pub fn new(args: &DoctorArgs, file: &File) -> Self {
        let state_dir = args.state_dir.clone().or(file.state_dir.clone());
        Self {
            state_dir: state_dir.unwrap_or_default().0,
            shared_kernel: shared_kernel(
                args.shared_kernel,
                file.pods.as_ref().unwrap_or(&Pods::Auto),
                file,
            ),
            output: args.output.or(file.output).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests;
