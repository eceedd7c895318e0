//! The collector's settings. The crate `tracer` fills them from flags, environment variables and the config file.

mod expected;
mod values;

use std::{fmt, time::Duration};

pub use expected::ExpectedPeer;
pub(crate) use expected::parse_annotation;
pub use tracer_model::name_pattern::NamePattern;
pub use values::{Collect, CriEndpoint, DropReasons, PodSeries, Pods, socket_path};

/// TCP ports watched for unanswered requests: those of the API server and etcd.
pub const DEFAULT_SILENT_PORTS: [u16; 2] = [6443, 2379];

/// What is collected, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The node's name.
    pub node: String,
    /// What is watched.
    pub collect: Collect,
    /// Source of pod names.
    pub pods: Pods,
    /// Socket of the container runtime; `None` tries the usual ones.
    pub cri_endpoint: Option<CriEndpoint>,
    /// Whether other nodes share the kernel; `None` if tracer has to find out.
    pub shared_kernel: Option<bool>,
    /// Ports of DNS servers, UDP and TCP: 1 to 8, all different.
    pub dns_ports: Vec<u16>,
    /// Time after which a lookup without an answer counts as failed.
    pub dns_timeout: Duration,
    /// Time from which an answered lookup counts as slow.
    pub dns_slow: Duration,
    /// TCP server ports watched for unanswered requests: 1 to 8, all different.
    pub silent_ports: Vec<u16>,
    /// Time after which a request to such a port counts as unanswered.
    pub silent_after: Duration,
    /// Whether the programs read the headers of protocols.
    pub reads_headers: bool,
    /// Changes to the drop reasons that count as failures.
    pub drop_reasons: DropReasons,
    /// Names that may fail to resolve.
    pub ignored_names: Vec<NamePattern>,
    /// Peers and names whose failures are expected, for all owners.
    pub expected: Vec<ExpectedPeer>,
    /// Hide the DNS names that pods look up. They are not hashed, because all likely names can be tried.
    pub redact_names: bool,
    /// Time range of the failure ratios, in whole seconds.
    pub window: Duration,
    /// Whether the agent may follow packets.
    pub tracing: bool,
    /// Maximum number of event details per second and hook.
    pub event_rate: u64,
    /// Maximum number of pods with their own figures.
    pub max_pods: usize,
    /// Which pods have Prometheus series.
    pub pod_series: PodSeries,
    /// The port at which the agent serves its metrics.
    pub metrics_port: u16,
}

impl Default for Settings {
    /// The node has no name yet, and only `tracer agent` turns on `tracing`.
    fn default() -> Self {
        Self {
            node: String::new(),
            collect: Collect::default(),
            pods: Pods::default(),
            cri_endpoint: None,
            shared_kernel: None,
            dns_ports: vec![53],
            dns_timeout: Duration::from_secs(5),
            dns_slow: Duration::from_secs(1),
            silent_ports: DEFAULT_SILENT_PORTS.into(),
            silent_after: Duration::from_secs(10),
            reads_headers: true,
            drop_reasons: DropReasons::default(),
            ignored_names: Vec::new(),
            expected: Vec::new(),
            redact_names: false,
            window: Duration::from_mins(1),
            tracing: false,
            event_rate: 1_000,
            max_pods: 1_000,
            pod_series: PodSeries::default(),
            metrics_port: 9773,
        }
    }
}

/// Wrong usage or configuration, described in one line. The exit code is 2.
#[derive(Debug)]
pub struct UsageError(pub String);

impl fmt::Display for UsageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for UsageError {}
