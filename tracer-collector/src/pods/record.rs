//! What a pod source reports about a pod.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use tracer_model::{
    facts::{Expected, LookTarget, PodLife},
    owner::Owner,
};

/// Pods and the stages of their lives.
pub type Lives = Vec<(Arc<Owner>, PodLife)>;

/// What a source reports about one pod.
#[derive(Clone, Debug)]
pub struct PodRecord {
    /// The pod's namespace, name and uid.
    pub owner: Arc<Owner>,
    /// Since when the pod has its addresses, if the source knows.
    pub since: Option<Instant>,
    /// When the pod's object was created, if the source knows. The pod had no address before that.
    pub created: Option<Instant>,
    /// When a process of the pod was last seen, if it no longer has any. The API server reports the pod's end seconds later,
    /// and another pod may have its addresses by then.
    pub stopped: Option<Instant>,
    /// Cookie of the pod's network namespace, if the source could read it.
    pub net_cookie: Option<u64>,
    /// Inode of the pod's network namespace.
    pub netns: Option<u32>,
    /// The pod's cgroup, relative to the cgroup2 mount and beginning with `/`. Everything below belongs to the pod too.
    pub cgroup: Option<String>,
    /// The identifiers that stand for the pod in the path of a cgroup (`…/pod<uid>/…`): its uid, and the hash of a
    /// static pod.
    pub cgroup_uids: Vec<String>,
    /// The IDs and names of its containers, where the source knows them. An ID is part of the path of its container's
    /// cgroup.
    pub containers: Vec<(Arc<str>, Arc<str>)>,
    /// The pod's addresses, where the source knows them.
    pub addresses: Vec<IpAddr>,
    /// True if the pod has its own network namespace, but the source does not know which one it is.
    pub own_namespace: bool,
    /// True if the record is to be ignored when there is a source that names pods, even if that source does not know this
    /// pod yet.
    pub provisional: bool,
    /// The time that its startup probes give it to start, if it has any.
    pub startup: Option<Duration>,
    /// True if its runtime has a network stack of its own, so that this kernel sees none of its sockets.
    pub is_sandbox: bool,
    /// The ports of the node that should lead to it.
    pub host_ports: Vec<PortMapping>,
    /// Its expected failures and its workload, if the source knows them.
    pub annotated: Option<Arc<Annotated>>,
}

/// What the metadata of a pod, a workload or a namespace shows about expected failures.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Annotated {
    /// The valid entries of the annotation.
    pub entries: Vec<Expected>,
    /// What is wrong with the others.
    pub message: Option<String>,
    /// The kind and name of the workload that controls the object.
    pub controller: Option<(Declarer, String)>,
    /// True if the agent may not read the object.
    pub is_denied: bool,
}

/// A kind of object that can declare expected failures for its pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Declarer {
    /// A Deployment.
    Deployment,
    /// A StatefulSet.
    StatefulSet,
    /// A DaemonSet.
    DaemonSet,
    /// A Job.
    Job,
    /// A CronJob.
    CronJob,
    /// A namespace.
    Namespace,
}

impl Declarer {
    /// The name of the resource in the API.
    pub const fn plural(self) -> &'static str {
        match self {
            Self::Deployment => "deployments",
            Self::StatefulSet => "statefulsets",
            Self::DaemonSet => "daemonsets",
            Self::Job => "jobs",
            Self::CronJob => "cronjobs",
            Self::Namespace => "namespaces",
        }
    }

    /// The kind in lower case.
    pub fn name(self) -> &'static str {
        self.plural().trim_end_matches('s')
    }
}

/// A `hostPort`.
#[derive(Clone, Copy, Debug)]
pub struct PortMapping {
    /// Its `hostIP`. `None` for all addresses of the node.
    pub host: Option<IpAddr>,
    /// The port of the node.
    pub host_port: u16,
    /// The port of the pod.
    pub port: u16,
    /// False for TCP.
    pub udp: bool,
}

impl PortMapping {
    /// True if it is meant for the calls to this address of the node.
    pub fn takes(&self, LookTarget { address, udp }: LookTarget) -> bool {
        let covers = |host: IpAddr| {
            host == address.ip() || host.is_unspecified() && host.is_ipv4() == address.is_ipv4()
        };
        (self.host_port, self.udp) == (address.port(), udp) && self.host.is_none_or(covers)
    }
}

impl PodRecord {
    /// A record with nothing but the owner.
    pub fn of(owner: Arc<Owner>) -> Self {
        Self {
            owner,
            since: None,
            created: None,
            stopped: None,
            net_cookie: None,
            netns: None,
            cgroup: None,
            cgroup_uids: Vec::new(),
            containers: Vec::new(),
            addresses: Vec::new(),
            own_namespace: false,
            provisional: false,
            startup: None,
            is_sandbox: false,
            host_ports: Vec::new(),
            annotated: None,
        }
    }
}
