//! Reads what a question asks about some addresses: what has each, who listens there and in what state, which rule drops its
//! packets, and where conntrack sends its calls. It does not depend on the suspects, so other faults cannot displace it.
//!
//! A request has only addresses and ports. They select among sockets, entries and events, and never become a file's name.

use std::{
    collections::{BTreeMap, HashMap},
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant, UNIX_EPOCH},
};

use tracer_model::{
    facts::{
        FirewallMatch, Holder, HostListener, Look, LookTarget, MOST_LOOKS, NodeFacts, TrackedCall,
    },
    owner::Owner,
    text::printable,
};

use super::{
    host::Host,
    inside::Inside,
    listeners, outside, servers,
    suspects::{Suspects, TCP, UDP},
};
use crate::{
    bpf::maps::Hints,
    engine::locks::lock,
    export::events::Hub,
    host::{
        self,
        conntrack::{
            self,
            entries::{self, Entry, TcpState},
        },
        process_state, processes,
        routing::{self, Device},
        sockets,
    },
    pods::{
        Resolver,
        kubernetes::{self, Directory, Name},
    },
};

/// No further target is begun after this time.
const TIME_LIMIT: Duration = Duration::from_secs(4);
/// How long the API server's answers are awaited, and the pause between two checks for them.
const NAMES_WAIT: Duration = Duration::from_millis(1500);
const NAMES_PAUSE: Duration = Duration::from_millis(25);
/// Most conntrack entries of a target that are reported: without an answer, and with one.
const MOST_UNANSWERED: usize = 32;
const MOST_ANSWERED: usize = 16;
/// At least this many targets on one port share one walk of the conntrack table, which then yields the port's other entries too.
const SHARED_PORT: usize = 3;
/// Most listeners of the node that are reported, for each protocol.
const MOST_LISTENERS: usize = 128;
/// Most processes of a listener's owner that are searched for its socket.
const MOST_SEARCHED: usize = 8;
/// Most kinds of dropped packets of a target that are followed through the firewall.
const MOST_FILTERED: usize = 4;

/// What a look works with.
pub struct Looker {
    /// The name of this node.
    pub node: Arc<str>,
    /// Holds the recent events.
    pub hub: Arc<Hub>,
    /// Knows the pods of this node.
    pub resolver: Arc<Mutex<Resolver>>,
    /// Knows the rest of the cluster.
    pub directory: Option<Arc<Directory>>,
    /// Shows which calls still work.
    pub hints: Arc<Hints>,
    /// The time that a verdict covers.
    pub window: Duration,
}

/// A listener of the node, and its owner.
type Owned = (HostListener, Option<Arc<Owner>>);

impl Looker {
    /// Looks at the first [`MOST_LOOKS`] targets. It blocks for a few seconds at most.
    pub fn look(&self, targets: &[LookTarget]) -> NodeFacts {
        let (began, targets) = (Instant::now(), &targets[..targets.len().min(MOST_LOOKS)]);
        let devices = routing::devices().unwrap_or_default();
        let holders = self.holders(targets, &devices);
        let mut facts = NodeFacts::default();
        let mut of_node: BTreeMap<bool, Vec<Owned>> = BTreeMap::new();
        let mut shared = entries_at_shared_ports(targets);
        for (&target, holder) in targets.iter().zip(holders) {
            if began.elapsed() > TIME_LIMIT {
                break;
            }
            let mut look = self.calls(target, holder, shared.remove(&target), &devices);
            if let Some(pod) = self.pod_with(target.address.ip()) {
                let inside = Inside::of(&pod, &self.resolver);
                self.read_server(&mut look, Some(&pod), inside, Some(&pod), &mut facts);
            } else if matches!(&look.holder, Holder::Node { node } if **node == *self.node) {
                let all = of_node.entry(target.udp);
                let mut all = all
                    .or_insert_with(|| self.listeners(target.udp, targets))
                    .iter();
                let owner =
                    all.find_map(|(socket, owner)| owner.as_ref().filter(|_| socket.takes(target)));
                self.read_server(&mut look, None, Some(Inside::Own), owner, &mut facts);
                look.host_port = lock(&self.resolver).host_port(target);
            }
            facts.looks.push(look);
        }
        facts.host_listeners = (of_node.into_values().flatten())
            .map(|(socket, _)| socket)
            .collect();
        if began.elapsed() <= TIME_LIMIT {
            facts.firewall_matches = self.rules(targets, &devices);
        }
        facts
    }

    /// What becomes of this node's calls to the target. `all`: its conntrack entries, if they have been read.
    fn calls(
        &self,
        target: LookTarget,
        holder: Holder,
        all: Option<Vec<Entry>>,
        devices: &[Device],
    ) -> Look {
        let read = || entries_to(target.udp, &[target.address]);
        let (entries, is_complete) = all.map_or_else(read, |all| (all, true));
        let has_rate = is_complete && matches!(holder, Holder::Outside { .. });
        let connected = (self.hints.last_connect(target.address)).filter(|_| !target.udp);
        Look {
            tracked: tracked(&entries),
            egress: outside::egress(target.address.ip(), devices),
            connected_seconds: connected.map(|ago| ago.as_secs() + 1),
            completed: has_rate
                .then(|| completed(&entries, self.window))
                .flatten()
                .unwrap_or_default(),
            ..Look::new(target, holder)
        }
    }

    /// The pod of this node that has the address now.
    fn pod_with(&self, address: IpAddr) -> Option<Arc<Owner>> {
        let lease = lock(&self.resolver).lease(&address);
        (lease.owner).filter(|owner| {
            lease.until.is_none()
                && matches!(**owner, Owner::Pod { .. } | Owner::NetworkNamespace { .. })
        })
    }

    /// Asks for all names first, so that the API server's answers are awaited together.
    fn holders(&self, targets: &[LookTarget], devices: &[Device]) -> Vec<Holder> {
        let (began, mut found) = (Instant::now(), vec![None; targets.len()]);
        loop {
            for (holder, target) in found.iter_mut().zip(targets) {
                *holder = (holder.take()).or_else(|| self.holder(target.address, devices));
            }
            if found.iter().all(Option::is_some) || began.elapsed() > NAMES_WAIT {
                let or_unknown = |holder: Option<Holder>| holder.unwrap_or(Holder::Unknown);
                return found.into_iter().map(or_unknown).collect();
            }
            thread::sleep(NAMES_PAUSE);
        }
    }

    /// `None` while the API server is being asked.
    fn holder(&self, target: SocketAddr, devices: &[Device]) -> Option<Holder> {
        let (address, own) = (target.ip(), self.node.to_string());
        if let Some(pod) = self.pod_with(address) {
            let (pod, node) = (pod.to_string(), Some(own));
            return Some(Holder::Pod { pod, node });
        }
        let directory = self.directory.as_deref();
        let name = directory.map_or(Name::Unknown, |cluster| cluster.find_now(target));
        Some(match name {
            Name::Later => return None,
            Name::Held(held) if !held.is_gone => match held.holder {
                kubernetes::Holder::Service { name, .. } => Holder::Service {
                    service: name,
                    node: directory.and_then(|cluster| cluster.node_with(address)),
                },
                kubernetes::Holder::Pod { name, node } => Holder::Pod { pod: name, node },
                kubernetes::Holder::Node(node) => Holder::Node { node },
            },
            _ if routing::is_local(address) => Holder::Node { node: own },
            Name::Held(kubernetes::Held {
                holder: kubernetes::Holder::Pod { name, node },
                ..
            }) => Holder::Nobody {
                pod: Some(name),
                node,
            },
            _ if directory.is_some_and(|cluster| {
                cluster.has_no_holder(address) && cluster.range_node(address).is_some()
            }) =>
            {
                Holder::Nobody {
                    pod: None,
                    node: directory.and_then(|cluster| cluster.range_node(address)),
                }
            }
            Name::Unknown => (directory
                .and_then(|cluster| outside::holder(cluster, &self.resolver, address, devices)))
            .unwrap_or(Holder::Unknown),
            Name::Held(_) | Name::Unallocated => Holder::Unknown,
        })
    }

    /// The node's listeners, first those at the ports of the targets.
    fn listeners(&self, udp: bool, targets: &[LookTarget]) -> Vec<Owned> {
        let mut all = host::listeners::all(udp).unwrap_or_default();
        all.sort_unstable_by_key(|socket| {
            let (address, port) = (socket.address, socket.address.port());
            let is_asked = targets.iter().any(|target| target.address.port() == port);
            (!is_asked, address.ip().is_loopback(), port, address)
        });
        all.dedup_by_key(|socket| socket.address);
        all.truncate(MOST_LISTENERS);
        let mut running: BTreeMap<Arc<Owner>, Vec<u32>> = BTreeMap::new();
        let owned = |socket: host::listeners::Listener| {
            let owner = (socket.cgroup_id).and_then(|id| lock(&self.resolver).owner_on_host(id));
            let comm = owner.as_ref().and_then(|owner| {
                let all = running.entry(owner.clone());
                program(all.or_insert_with(|| self.processes(owner)), socket.inode)
            });
            let listener = HostListener {
                address: socket.address,
                udp,
                pod: owner.as_ref().map(ToString::to_string),
                comm,
            };
            (listener, owner)
        };
        all.into_iter().map(owned).collect()
    }

    fn processes(&self, owner: &Owner) -> Vec<u32> {
        let place = lock(&self.resolver).place(owner);
        processes::find(place.as_slice()).pop().unwrap_or_default()
    }

    /// Adds that the port is closed, or what keeps its server from answering. `pod` has the network namespace, unless that is the
    /// node's. `server` has the processes.
    fn read_server(
        &self,
        look: &mut Look,
        pod: Option<&Arc<Owner>>,
        inside: Option<Inside>,
        server: Option<&Arc<Owner>>,
        facts: &mut NodeFacts,
    ) {
        let Some(inside) = inside else {
            return;
        };
        let target = look.target;
        let table = target.udp.then(|| inside.read(sockets::udp)).flatten();
        let unread = table.iter().flatten().filter(|socket| {
            socket.waiting > 0 && listeners::is_open(&[socket.address], target.address, true)
        });
        let unread: Vec<u64> = unread.map(|socket| socket.inode).collect();
        look.unread_by = server
            .filter(|_| !unread.is_empty())
            .map(ToString::to_string);
        let open = inside.read(|net| sockets::listeners(net, target.udp));
        let open = open.map(|all| listeners::nearest(all, target.address));
        match open {
            Some(open) if !listeners::is_open(&open, target.address, true) => {
                let port = listeners::closed(pod, target, open, &self.resolver);
                facts.closed_ports.push(port);
            }
            _ => facts.stalled_servers.extend(server.and_then(|owner| {
                let port = Some(target.address.port());
                servers::stalled(owner, &self.processes(owner), Some(inside), port, unread)
            })),
        }
    }

    /// The rules that have dropped packets for these targets in the window.
    fn rules(&self, targets: &[LookTarget], devices: &[Device]) -> Vec<FirewallMatch> {
        let dropped = Suspects::of_drops(&self.hub, self.window);
        let all = dropped.filtered.all();
        let of_target = |target: &LookTarget| {
            let address = target.address;
            let own = all.iter().filter(move |((_, from, to), failures)| {
                let packet = &failures.details;
                [*to, packet.called, (*from, packet.source_port).into()].contains(&address)
            });
            own.copied().take(MOST_FILTERED)
        };
        let mut host = Host::default();
        host.read_rules(
            targets.iter().flat_map(of_target).collect(),
            devices,
            &self.resolver,
        );
        host.facts(self.window).firewall_matches
    }
}

/// Conntrack's entries, and true if these are all.
fn entries_to(udp: bool, addresses: &[SocketAddr]) -> (Vec<Entry>, bool) {
    let read = conntrack::is_active().then(|| entries::to(if udp { UDP } else { TCP }, addresses));
    read.and_then(Result::ok).unwrap_or_default()
}

/// All entries of targets that share a port, from one walk of the table for each port. It leaves out a port with too
/// many entries, because a busy target could displace those of the others.
fn entries_at_shared_ports(targets: &[LookTarget]) -> HashMap<LookTarget, Vec<Entry>> {
    let mut ports: BTreeMap<_, Vec<SocketAddr>> = BTreeMap::new();
    for &LookTarget { address, udp } in targets {
        ports
            .entry((udp, address.is_ipv4(), address.port()))
            .or_default()
            .push(address);
    }
    let mut found = HashMap::new();
    for ((udp, ..), addresses) in ports
        .into_iter()
        .filter(|(_, all)| all.len() >= SHARED_PORT)
    {
        if let (entries, true) = entries_to(udp, &addresses) {
            for address in addresses {
                let own = entries
                    .iter()
                    .filter(|entry| entry.original.destination == address);
                found.insert(LookTarget { address, udp }, own.copied().collect());
            }
        }
    }
    found
}

/// The name of the process that has this socket. The files of another user's processes cannot be listed, so all that may have it
/// must agree. A pod's sandbox has no socket.
fn program(processes: &[u32], inode: u64) -> Option<String> {
    let all = processes.iter().take(MOST_SEARCHED);
    let possible = all.filter(|pid| process_state::has_socket(**pid, &[inode]) != Some(false));
    let mut names = possible
        .filter_map(|pid| process_state::name(*pid))
        .filter(|name| name != "pause");
    let name = names
        .next()
        .filter(|first| names.all(|other| other == *first))?;
    Some(printable(&name).into_owned())
}

/// Takes turns among the groups of entries with one client, server and state, the smallest group first. So a call that fails is
/// not displaced by many that work.
fn tracked(entries: &[Entry]) -> Vec<TrackedCall> {
    let mut groups: BTreeMap<_, Vec<&Entry>> = BTreeMap::new();
    for entry in entries {
        let key = (entry.original.source.ip(), entry.reply.source, entry.state);
        groups.entry(key).or_default().push(entry);
    }
    let turns = groups.values().flat_map(|group| {
        (group.iter().enumerate()).map(|(turn, entry)| ((turn, group.len()), *entry))
    });
    let mut turns: Vec<_> = turns.collect();
    turns.sort_by_key(|(turn, _)| *turn);
    let call = |(_, entry): (_, &Entry)| TrackedCall {
        client: entry.original.source,
        source: entry.reply.destination,
        server: entry.reply.source,
        answered: entry.is_answered,
    };
    let (answered, mut all): (Vec<_>, Vec<_>) =
        turns.into_iter().map(call).partition(|call| call.answered);
    all.truncate(MOST_UNANSWERED);
    all.extend(answered.into_iter().take(MOST_ANSWERED));
    all
}

/// See [`Look::completed`]. The time that an entry has left shows when its connection was closed.
fn completed(entries: &[Entry], window: Duration) -> Option<Vec<[u64; 2]>> {
    let (kept, now) = (
        conntrack::time_wait()?,
        UNIX_EPOCH.elapsed().ok()?.as_secs(),
    );
    let closed = entries
        .iter()
        .filter(|entry| entry.state == Some(TcpState::TimeWait));
    let ages = closed.map(|entry| u64::from(kept.saturating_sub(entry.timeout)));
    let mut seconds = BTreeMap::new();
    for age in ages.filter(|age| *age <= window.as_secs()) {
        *seconds.entry(now.saturating_sub(age)).or_default() += 1;
    }
    Some(seconds.into_iter().map(Into::into).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::conntrack::entries::Tuple;

    #[test]
    fn a_hanging_call_is_kept_among_many_that_work() {
        let tuple = |source, destination| Tuple {
            protocol: TCP,
            source,
            destination,
        };
        let entry = |port, state| {
            let client = SocketAddr::from(([10, 0, 0, 1], port));
            Entry {
                original: tuple(client, ([192, 0, 2, 1], 30_080).into()),
                reply: tuple(([10, 0, 1, 1], 80).into(), client),
                is_answered: true,
                state: Some(state),
                timeout: 60,
            }
        };
        let working = (1..=500).map(|port| entry(port, TcpState::TimeWait));
        let all: Vec<_> = working.chain([entry(501, TcpState::HalfClosed)]).collect();
        assert_eq!(tracked(&all)[0].client.port(), 501);
    }
}
