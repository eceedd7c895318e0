//! What a pod source reports about a pod.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use tracer_model::{facts::PodLife, owner::Owner};

/// Pods and their stages.
pub type Lives = Vec<(Arc<Owner>, PodLife)>;

/// What a source reports about one pod.
#[derive(Clone, Debug)]
pub struct PodRecord {
    /// The pod's labels.
    pub owner: Arc<Owner>,
    /// Since when the pod has its addresses, where the source knows.
    pub since: Option<Instant>,
    /// When its object was created, where the source knows. It had no address before.
    pub created: Option<Instant>,
    /// When a process of the pod was last seen, if it has none any more. The API server reports that seconds later, and
    /// another pod may have its addresses by then.
    pub stopped: Option<Instant>,
    /// Cookie of the pod's network namespace, where the source could read it.
    pub net_cookie: Option<u64>,
    /// Inode of the pod's network namespace.
    pub netns: Option<u32>,
    /// The pod's cgroup, from the cgroup2 mount, beginning with `/`. Everything below belongs to the pod too.
    pub cgroup: Option<String>,
    /// The identifiers that stand for the pod in the path of a cgroup (`…/pod<uid>/…`): its uid, and the hash of a
    /// static pod.
    pub cgroup_uids: Vec<String>,
    /// The IDs and names of its containers, where the source knows them. An ID is part of the path of its container's cgroup.
    pub containers: Vec<(Arc<str>, Arc<str>)>,
    /// The pod's addresses, where the source knows them.
    pub addresses: Vec<IpAddr>,
    /// True if the pod has its own network namespace, but the source does not know which one it is.
    pub own_namespace: bool,
    /// True if a source that names pods knows better, even if it does not know this pod yet.
    pub provisional: bool,
    /// The time that its startup probes give it to start, if it has any.
    pub startup: Option<Duration>,
    /// True if its runtime has a network stack of its own, so that this kernel sees none of its sockets.
    pub is_sandbox: bool,
}

impl PodRecord {
    /// A record with nothing but the labels.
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
        }
    }
}
