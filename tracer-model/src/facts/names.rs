//! What the answers to lookups show.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::queries::{QueryPath, QuerySample};
use crate::event::{
    NoAddress, Start,
    question::{MASK, REDACTED},
};
use crate::fails::TRIES;
use crate::{past::Past, time::Time};

/// The facts of the window.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NameFacts {
    /// Names for which applications got no address.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<MissingName>,
    /// Search domains that have an address for names outside them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub captures: Vec<Capture>,
    /// Pods that spend most of their queries on the search list.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub detours: Vec<Detours>,
    /// Pods that answer behind a Service at which other lookups fail.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub answering: Vec<AnsweringBackend>,
    /// Addresses that are asked for cluster names in vain, while the cluster's DNS has another.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub wrong_addresses: Vec<WrongDnsAddress>,
    /// The queries of pods whose lookups fail, and of DNS servers. Those with most failures first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub queries: Vec<QuerySample>,
    /// The clients' queries by the server that got them, while some get no answer or take longer than before. The busiest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<QueryPath>,
}

impl NameFacts {
    /// True if there are none.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The lookups that got no address: those of one pod (`NS/NAME`), or of all.
    pub fn unresolved(&self, pod: Option<&str>) -> u64 {
        let own = self
            .missing
            .iter()
            .filter(|of| pod.is_none_or(|pod| of.pod == pod));
        own.fold(0, |sum, of| sum.saturating_add(of.failed))
    }

    /// Takes out what pods asked for, and all that shows a part of it.
    pub fn redact(&mut self) {
        for name in &mut self.missing {
            let found = name.found.iter_mut();
            let service = found.flat_map(|of| of.service.iter_mut().chain(&mut of.alias));
            let texts = [&mut name.suggestion, &mut name.stopped_at, &mut name.domain];
            for text in texts
                .into_iter()
                .flatten()
                .chain(service)
                .chain(&mut name.untried)
                .chain(Some(&mut name.qname).filter(|name| !name.is_empty()))
            {
                REDACTED.clone_into(text);
            }
            name.examples.clear();
            for replicas in name.found.iter_mut().flat_map(|of| &mut of.replicas) {
                if let Some(start) = &mut replicas.newest {
                    REDACTED.clone_into(&mut start.pod);
                }
            }
        }
        for capture in &mut self.captures {
            REDACTED.clone_into(&mut capture.domain);
        }
        for sample in &mut self.queries {
            sample.search.clear();
            sample.groups.iter_mut().for_each(|of| of.domain.clear());
        }
    }
}

/// What no host name has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NameFlaw {
    /// `http://db`.
    Scheme,
    /// `db:5432`.
    Port,
    /// `db/orders`.
    Path,
    /// `${DB_HOST}`.
    Variable,
    /// `db-0,db-1`.
    List,
    /// A quote, a space or the like.
    #[serde(other)]
    Character,
}

impl NameFlaw {
    /// That of a name as events have it. `None` for an address.
    pub fn of(name: &str) -> Option<Self> {
        let port = name.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
        Some(match name {
            _ if name.contains("://") => Self::Scheme,
            _ if name.parse::<IpAddr>().is_ok() => return None,
            _ if matches!(port, Some(Ok(_))) => Self::Port,
            _ if name.contains('/') => Self::Path,
            _ if name.contains(['$', '{', '<']) => Self::Variable,
            _ if name.contains(',') => Self::List,
            // Spaces and double quotes are escaped.
            _ if name.contains(['\\', '\'', ':', '=', '[']) || name.contains(MASK) => {
                Self::Character
            }
            _ => return None,
        })
    }
}

/// What one replica of a DNS server has said of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaAnswers {
    /// Its own, not that of its Service.
    pub address: IpAddr,
    /// Answers with an address.
    pub found: u64,
    /// Answers that the name does not exist.
    pub denied: u64,
}

impl MissingName {
    /// A replica that keeps denying the name, and one that always has it.
    pub fn disagreeing(&self) -> Option<[ReplicaAnswers; 2]> {
        let mut all = self.replicas.iter().copied();
        let denying = all.clone().find(|of| of.denied >= TRIES && of.found == 0)?;
        Some([denying, all.find(|of| of.found >= TRIES && of.denied == 0)?])
    }
}

/// The failed lookups of one name by one pod, or of all its other names together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct MissingName {
    /// `NS/NAME`.
    pub pod: String,
    /// As the application wrote it. Empty for the other names.
    pub qname: String,
    /// Some of the other names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub examples: Vec<String>,
    /// What it looks like.
    pub form: NameForm,
    /// Why there was no address.
    pub answer: NoAddress,
    /// The server that answered.
    pub server: Option<SocketAddr>,
    /// Failed lookups in the window.
    pub failed: u64,
    /// All since `since`.
    pub total: u64,
    /// What the lookups of this name did before. Those that got an address are only sampled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub past: Option<Box<Past>>,
    /// True if the agent skipped answers, so that more lookups may have failed.
    pub is_incomplete: bool,
    /// The first one, RFC 3339, UTC.
    pub since: Time,
    /// The last one.
    pub time: Time,
    /// When the pod last got an address for it after a failure.
    pub resolved: Option<Time>,
    /// The server that gave this address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resolved_by: Option<SocketAddr>,
    /// If several replicas of the server were asked for it: what each has said, in a sample of the queries.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<ReplicaAnswers>,
    /// How often an address has followed a failure.
    pub recoveries: u64,
    /// True if the resolver tried search domains.
    pub searched: bool,
    /// True if no answer for the name itself was seen, without a search domain.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub only_searched: bool,
    /// The search domains for which no answer was seen.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub untried: Vec<String>,
    /// The search domain at which an empty answer ended the search, or `.` if the resolver has given up at that domain.
    pub stopped_at: Option<String>,
    /// Whether the pod's search list has the cluster's domain. `None`: not known.
    pub has_cluster_search: Option<bool>,
    /// What makes it no host name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flaw: Option<NameFlaw>,
    /// True if the pod's `/etc/hosts` has it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub in_hosts_file: bool,
    /// True if the pod uses the node's network.
    pub host_network: bool,
    /// Whether the server is the cluster's DNS. `None`: not known.
    pub is_cluster_dns: Option<bool>,
    /// The cluster's domain, if the name or the search list has another.
    pub domain: Option<String>,
    /// True if the name has another domain than `cluster.local`, and the cluster's is not known.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_unusual_domain: bool,
    /// What the API server knows of a Service with that name. `None` if it was not asked.
    pub found: Option<FoundService>,
    /// The whole name of that Service.
    pub suggestion: Option<String>,
}

/// What a name looks like.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NameForm {
    /// `db.shop.svc.cluster.local`.
    Full,
    /// `db` or `db.shop`, which need the search list.
    Short,
    /// `db.shop.cluster.local` or `db.svc.cluster.local`: a part is missing.
    Malformed,
    /// Programs ask for it to learn where they run, such as `metadata.google.internal`.
    Probe,
    /// Not a name of the cluster.
    #[default]
    #[serde(other)]
    Outside,
}

/// The Service that fits a name best.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct FoundService {
    /// How it fits.
    pub relation: Relation,
    /// `NS/NAME`.
    pub service: Option<String>,
    /// Its `externalName`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// In how many more namespaces a Service has that name.
    pub others: usize,
    /// When it, or the endpoints of a headless one, last changed. RFC 3339, UTC.
    pub since: Option<Time>,
    /// True if it has `publishNotReadyAddresses`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub publishes_unready: bool,
    /// True if the name is that of one of its ready pods, which has no host name in it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_pod_nameless: bool,
    /// The pods of a headless one, if they were read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<Replicas>,
}

/// The pods of a headless Service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Replicas {
    /// True if the pod that asks is one of them.
    pub has_client: bool,
    /// True if the name is that of a numbered replica that does not exist or is being deleted.
    pub lacks_host: bool,
    /// True if one is not ready, and is neither starting nor being deleted.
    pub troubled: bool,
    /// The newest one that is starting.
    pub newest: Option<Start>,
}

/// How a Service fits a name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Relation {
    /// It has that name, and the cluster's DNS should have an address for it.
    Same,
    /// It has that name, is headless and has no ready pod.
    NotReady,
    /// It has that name, but no ready pod with the host name before it.
    NoSuchHost,
    /// It has that name, and is an alias (`ExternalName`).
    Alias,
    /// It has that name in another namespace.
    OtherNamespace,
    /// The same, but the name may be an outside one, such as `vault.internal`.
    Namesake,
    /// It has nearly that name.
    Similar,
    /// No Service fits.
    #[default]
    #[serde(other)]
    Nothing,
}

/// Complete names of one pod that got an address below a search domain. The names are not kept, because their lookups succeed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Capture {
    /// `NS/NAME`.
    pub pod: String,
    /// The search domain.
    pub domain: String,
    /// The last IPv4 address.
    pub address: Option<IpAddr>,
    /// Answers in the window.
    pub answers: u64,
    /// The first one, RFC 3339, UTC.
    pub since: Time,
    /// The last one.
    pub time: Time,
}

/// The queries of one pod in the window.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Detours {
    /// `NS/NAME`.
    pub pod: String,
    /// Answered queries for an address.
    pub queries: u64,
    /// Those that got NXDOMAIN before another name of the search list got an address.
    pub wasted: u64,
    /// Its setting.
    pub ndots: u8,
}

/// A sample of the lookups that got an answer through a Service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AnsweringBackend {
    /// The address that was asked.
    pub server: SocketAddr,
    /// The one behind it.
    pub backend: SocketAddr,
    /// When the last few came, each from another client port. RFC 3339, UTC.
    pub times: Vec<Time>,
}

/// An address that has never answered for a cluster name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WrongDnsAddress {
    /// That address.
    pub address: IpAddr,
    /// The one that does.
    pub cluster_dns: ClusterDns,
}

/// An address of the cluster's DNS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterDns {
    /// The address.
    pub address: IpAddr,
    /// True if it is that of the Service `kube-system/kube-dns`. Else it answers for cluster names.
    pub is_kube_dns: bool,
}
