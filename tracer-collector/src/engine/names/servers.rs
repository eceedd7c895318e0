//! What the answers show of the DNS servers: which one knows the cluster's names, and which pods behind a Service answer.

use std::{
    collections::{BTreeMap, VecDeque},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use tracer_common::dns::{Key, Reply};
use tracer_model::{
    facts::{AnsweringBackend, ClusterDns, NameFacts, WrongDnsAddress},
    owner::Owner,
};

use super::{
    clients::{Client, Clients},
    clock::stamp,
    recent::SECOND_NS,
    services::cluster_domain,
};
use crate::{
    aggregate::searches::DnsName,
    engine::clues::FailedLookup,
    hooks::answers::Answer,
    host::conntrack::{
        self,
        entries::{Table, Tuple},
    },
    pods::kubernetes::Directory,
};

/// Most entries of each kind.
const MOST: usize = 64;
/// A sample is taken from each client at most this often.
const SAMPLE_NS: u64 = SECOND_NS / 2;
/// Connection tracking forgets a lookup after this time.
const TRACKED_NS: u64 = 30 * SECOND_NS;
/// Most samples that are looked up in one step.
const LOOKED_UP: usize = 16;
/// Most domains that are kept for each server.
const DOMAINS: usize = 4;
/// Most samples that are kept for each backend.
const KEPT: usize = 32;

/// A lookup that got an answer.
struct Sample {
    key: Key,
    port: u16,
    server: SocketAddr,
    /// Known at once if a socket-level load balancer chose it.
    backend: Option<SocketAddr>,
    at_ns: u64,
}

/// Inserts an entry, and keeps only the latest [`MOST`] entries, because hostile pods can fill the map.
fn put<K: Ord + Copy, V>(map: &mut BTreeMap<K, (u64, V)>, key: K, at_ns: u64, value: V) {
    map.insert(key, (at_ns, value));
    if map.len() > MOST {
        let oldest = map
            .iter()
            .min_by_key(|(_, (at_ns, _))| *at_ns)
            .map(|(key, _)| *key);
        oldest.and_then(|key| map.remove(&key));
    }
}

/// See the module.
pub struct Servers {
    window_ns: u64,
    /// Servers that gave an address for a cluster name, with the domains of such names.
    cluster: BTreeMap<IpAddr, (u64, Vec<String>)>,
    /// The addresses of the Service `kube-dns`, and when the API server showed them.
    kube_dns: Option<(u64, Vec<IpAddr>)>,
    /// Servers at which lookups fail.
    failing: BTreeMap<SocketAddr, (u64, ())>,
    /// Servers that leave queries for cluster names unanswered, each with one of its clients.
    silent: BTreeMap<IpAddr, (u64, Key)>,
    /// Servers that leave a name without a dot unanswered. It is a cluster name if the client's namespace has such a
    /// Service.
    short_names: BTreeMap<IpAddr, (u64, (Key, u32, String))>,
    samples: VecDeque<Sample>,
    conntrack: Table,
    /// By server and backend: client ports and times.
    answering: BTreeMap<(SocketAddr, SocketAddr), (u64, Ports)>,
}

type Ports = VecDeque<(u16, u64)>;

impl Servers {
    pub fn new(window: Duration) -> Self {
        Self {
            window_ns: window.as_nanos() as u64,
            cluster: BTreeMap::new(),
            kube_dns: None,
            failing: BTreeMap::new(),
            silent: BTreeMap::new(),
            short_names: BTreeMap::new(),
            samples: VecDeque::new(),
            conntrack: Table::default(),
            answering: BTreeMap::new(),
        }
    }

    pub fn note_answer(&mut self, answer: &Answer, name: &DnsName, client: &mut Client) {
        let (at_ns, server) = (answer.head.ktime_ns, answer.server());
        let address = server.ip().to_canonical();
        if address.is_loopback() || answer.reply == Reply::Error {
            return;
        }
        // A wildcard record may answer a cluster name that has a search domain appended.
        if answer.reply == Reply::Address
            && let Some(domain) = cluster_domain(name)
            && !domain.contains(".svc.")
            && client
                .conf
                .as_ref()
                .is_none_or(|conf| conf.cluster_domain() == Some(&domain))
        {
            let (_, mut domains) = self.cluster.remove(&address).unwrap_or_default();
            if domains.len() < DOMAINS && !domains.contains(&domain) {
                domains.push(domain);
            }
            put(&mut self.cluster, address, at_ns, domains);
        }
        if at_ns >= client.sampled_ns + SAMPLE_NS {
            client.sampled_ns = at_ns;
            self.samples.truncate(MOST - 1);
            self.samples.push_front(Sample {
                key: answer.head.key,
                port: answer.head.client_port,
                server,
                backend: answer.called.map(|_| answer.source()),
                at_ns,
            });
        }
    }

    pub fn note_failure(&mut self, lookup: &FailedLookup, name: Option<&DnsName>, now_ns: u64) {
        let address = lookup.server.ip().to_canonical();
        if address.is_loopback() {
            return;
        }
        put(&mut self.failing, lookup.server, now_ns, ());
        if lookup.is_unanswered && name.and_then(cluster_domain).is_some() {
            put(&mut self.silent, address, now_ns, lookup.key);
        } else if let Some(name) =
            name.filter(|name| lookup.is_unanswered && name.labels().count() == 1)
        {
            put(
                &mut self.short_names,
                address,
                now_ns,
                (lookup.key, lookup.netns, name.to_string()),
            );
        }
    }

    /// Notes that a search got no address from this server. The server's backends lead to the nodes that may know why.
    pub fn note_miss(&mut self, server: SocketAddr, now_ns: u64) {
        if !server.ip().to_canonical().is_loopback() {
            put(&mut self.failing, server, now_ns, ());
        }
    }

    /// Finds the backend of each sampled lookup, as long as lookups fail at its server.
    pub fn step(&mut self, clients: &mut Clients, directory: Option<&Directory>, now_ns: u64) {
        let from_ns = now_ns.saturating_sub(self.window_ns);
        self.failing.retain(|_, (at_ns, ())| *at_ns >= from_ns);
        self.silent.retain(|_, (at_ns, _)| *at_ns >= from_ns);
        self.answering
            .retain(|(server, _), _| self.failing.contains_key(server));
        self.samples
            .retain(|candidate| now_ns < candidate.at_ns + TRACKED_NS);
        self.short_names
            .retain(|at, (at_ns, _)| *at_ns >= from_ns && !self.cluster.contains_key(at));
        let latest = self.short_names.iter().max_by_key(|(_, (at_ns, _))| *at_ns);
        if let Some((directory, (address, (at_ns, (key, netns, name))))) = directory.zip(latest)
            && let Some(owner) = clients.owner_of_failing(*key, *netns, *at_ns)
        {
            let named = matches!(*owner, Owner::Pod { .. })
                .then(|| directory.named(owner.namespace(), name, &owner));
            if named.flatten().is_some_and(|named| named.service.is_some()) {
                put(&mut self.silent, *address, *at_ns, *key);
            }
        }
        let mut unknown = self
            .silent
            .iter()
            .filter(|(at, _)| !self.cluster.contains_key(at));
        if let Some(key) = unknown.next().map(|(_, (_, key))| *key) {
            self.ask_for_kube_dns(directory, &clients.owner(key), now_ns);
        }
        if self.failing.is_empty() {
            return;
        }
        let is_tracked = conntrack::is_active();
        for _ in 0..LOOKED_UP {
            let oldest = self
                .samples
                .iter()
                .rposition(|candidate| self.failing.contains_key(&candidate.server));
            let Some(sample) = oldest.and_then(|place| self.samples.remove(place)) else {
                break;
            };
            let tracked = || is_tracked.then(|| backend(&sample, clients, &mut self.conntrack))?;
            if let Some(backend) = sample.backend.or_else(tracked) {
                let key = (sample.server, backend);
                let (_, mut ports) = self.answering.remove(&key).unwrap_or_default();
                ports.retain(|(port, _)| *port != sample.port);
                ports.truncate(KEPT - 1);
                ports.push_front((sample.port, sample.at_ns));
                put(&mut self.answering, key, sample.at_ns, ports);
            }
        }
    }

    /// Renews the addresses of the Service `kube-dns`.
    pub fn ask_for_kube_dns(
        &mut self,
        directory: Option<&Directory>,
        asker: &std::sync::Arc<Owner>,
        now_ns: u64,
    ) {
        if self
            .kube_dns
            .as_ref()
            .is_none_or(|(at_ns, _)| now_ns >= at_ns + 300 * SECOND_NS)
            && let Some(named) =
                directory.and_then(|cluster| cluster.named("kube-system", "kube-dns", asker))
        {
            let own = named
                .service
                .as_ref()
                .map(|service| service.addresses.clone());
            self.kube_dns = Some((now_ns, own.unwrap_or_default()));
        }
    }

    fn kube_dns(&self) -> &[IpAddr] {
        self.kube_dns
            .as_ref()
            .map_or(&[], |(_, addresses)| addresses)
    }

    /// Whether this server is the cluster's DNS. `None` if no server is known to be.
    pub fn is_cluster_dns(&self, server: IpAddr) -> Option<bool> {
        let server = server.to_canonical();
        let is_one = self.cluster.contains_key(&server) || self.kube_dns().contains(&server);
        (!self.cluster.is_empty() || !self.kube_dns().is_empty()).then_some(is_one)
    }

    /// The cluster domains in which this server has given an address.
    pub fn domains(&self, server: IpAddr) -> &[String] {
        let known = self.cluster.get(&server.to_canonical());
        known.map_or(&[], |(_, domains)| domains)
    }

    pub fn add_facts(&self, facts: &mut NameFacts, now_ns: u64) {
        let backend =
            |((server, backend), (_, ports)): (&(SocketAddr, SocketAddr), &(u64, Ports))| {
                AnsweringBackend {
                    server: *server,
                    backend: *backend,
                    times: ports.iter().rev().map(|(_, at_ns)| stamp(*at_ns)).collect(),
                }
            };
        facts.answering = self.answering.iter().map(backend).collect();
        let wrong = |address: &IpAddr| {
            let is_alike = |other: &&IpAddr| other.is_ipv4() == address.is_ipv4();
            let answering = self
                .cluster
                .iter()
                .filter(|(_, (at_ns, _))| now_ns < at_ns + self.window_ns);
            let of_service = self.kube_dns().iter().find(is_alike);
            let other = of_service.or_else(|| answering.map(|(at, _)| at).find(is_alike))?;
            (self.is_cluster_dns(*address) == Some(false)).then_some(WrongDnsAddress {
                address: *address,
                cluster_dns: ClusterDns {
                    address: *other,
                    is_kube_dns: of_service.is_some(),
                },
            })
        };
        facts.wrong_addresses = self.silent.keys().filter_map(wrong).collect();
    }
}

/// The backend to which conntrack sent the lookup, if that differs from the server that was asked.
fn backend(sample: &Sample, clients: &mut Clients, conntrack: &mut Table) -> Option<SocketAddr> {
    let sources = clients.addresses(sample.key).into_iter();
    let mut sources = sources
        .filter(|own| own.is_ipv4() == sample.server.is_ipv4())
        .take(2);
    let entry = sources.find_map(|own| {
        let original = Tuple {
            protocol: libc::IPPROTO_UDP as u8,
            source: (own, sample.port).into(),
            destination: sample.server,
        };
        conntrack.with_original(original).ok()?
    })?;
    Some(entry.reply.source).filter(|backend| *backend != sample.server)
}
