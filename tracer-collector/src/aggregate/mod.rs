//! Figures by owner and for the node, from the kernel's counters and the resolver.

pub mod dead_endpoints;
pub mod episodes;
mod failing;
pub mod figures;
pub mod forecast;
pub mod history;
pub mod ledger;
pub mod past;
pub mod peers;
pub mod pressure;
#[cfg(test)]
mod properties;
pub mod queries;
pub mod retire;
pub mod route_deletions;
pub mod searches;
pub mod shares;
#[cfg(test)]
mod tests;
pub mod window;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use foldhash::{HashMap, HashMapExt as _, HashSet, HashSetExt as _};
use serde::{Deserialize, Serialize};
use tracer_common::{
    Hook,
    counters::Counters as _,
    dns,
    drops::{self, ReceiverKey},
    family_index, neigh, tcp,
};
use tracer_model::owner::Owner;

use self::{
    dead_endpoints::DeadEndpoints,
    figures::Windows,
    ledger::{Additive, Ledger},
    shares::Shares,
};
use crate::{
    bpf::{address::address, maps::Reading},
    hooks,
    pods::{Identity, NetworkNamespace, Resolver, When},
};

pub use self::figures::{Figures, NeighCounts, NodeFigures, ReceiveDrops};

/// Maximum number of ports with figures of their own.
const NAMED_PORTS: usize = 20;

/// The state between readings. The owners of the kernel's keys and the counts of keys that are gone are saved for the next
/// agent. The windows start again with each agent.
#[derive(Serialize, Deserialize)]
pub struct Aggregate {
    #[serde(skip)]
    window: Duration,
    #[serde(skip)]
    max_pods: usize,
    neigh: Ledger<u64, NeighCounts>,
    forwarded: Ledger<neigh::ForwardedKey, NeighCounts>,
    dns: Ledger<dns::Key, dns::Counts>,
    receivers: Ledger<ReceiverKey, u64>,
    ports: Shares<ReceiverKey, Arc<Owner>, u16>,
    /// Drops for all reasons together: the keys have reason 0.
    drops: Ledger<drops::Key, u64>,
    reasons: Shares<drops::Key, Arc<Owner>, u32>,
    tcp: Ledger<tcp::Key, tcp::Counts>,
    dead: DeadEndpoints,
    admitted: HashSet<Arc<Owner>>,
    #[serde(skip)]
    node_windows: Windows,
    /// The node's figures when this agent began.
    #[serde(skip)]
    found: Option<Figures>,
    #[serde(skip)]
    windows: HashMap<Arc<Owner>, Windows>,
    #[serde(skip)]
    failing: Vec<Failing>,
    #[serde(skip)]
    gone: HashMap<Arc<Owner>, Instant>,
    /// What the kernel's maps held at the last reading.
    #[serde(skip)]
    reading: Reading,
    #[serde(skip)]
    figures: Arc<NodeFigures>,
}

/// A pod with failures in the window, as of the last full reading.
struct Failing {
    owner: Arc<Owner>,
    /// The counts that were last added to its windows.
    grown: Figures,
    dns: Vec<(dns::Key, dns::Counts)>,
    tcp: Vec<(tcp::Key, tcp::Counts)>,
}

impl Aggregate {
    /// `window` is the time range of the ratios, `max_pods` the number of owners with series of their own.
    pub fn new(window: Duration, max_pods: usize) -> Self {
        Self {
            window,
            max_pods,
            neigh: Ledger::default(),
            forwarded: Ledger::of_reused_keys(),
            dns: Ledger::default(),
            receivers: Ledger::default(),
            ports: Shares::new(NAMED_PORTS),
            drops: Ledger::of_reused_keys(),
            reasons: Shares::new(usize::MAX),
            tcp: Ledger::default(),
            dead: DeadEndpoints::default(),
            admitted: HashSet::new(),
            node_windows: Windows::default(),
            found: None,
            windows: HashMap::new(),
            failing: Vec::new(),
            gone: HashMap::new(),
            reading: Reading::default(),
            figures: Arc::default(),
        }
    }

    /// Completes the state that an earlier agent has saved with the settings of [`Self::new`].
    #[must_use]
    pub fn restored(self, window: Duration, max_pods: usize) -> Self {
        Self {
            window,
            max_pods,
            ..self
        }
    }

    /// The number of decisions about the owners of keys.
    pub fn decisions(&self) -> u64 {
        self.neigh.decisions()
            + self.forwarded.decisions()
            + self.dns.decisions()
            + self.receivers.decisions()
            + self.drops.decisions()
            + self.tcp.decisions()
            + self.dead.decisions()
    }

    /// The figures as of the last reading.
    pub fn figures(&self) -> Arc<NodeFigures> {
        self.figures.clone()
    }

    /// What the kernel's maps held at the last reading.
    pub fn reading(&self) -> &Reading {
        &self.reading
    }

    /// Attributes the last reading once more, after the resolver has learned of new pods.
    pub fn update_again(&mut self, resolver: &Resolver, now: Instant, second: u64) {
        let reading = std::mem::take(&mut self.reading);
        self.update(reading, resolver, now, second);
    }

    /// Adds a reading. `second` counts up with time, for the windows.
    pub fn update(&mut self, reading: Reading, resolver: &Resolver, now: Instant, second: u64) {
        let mut netns = HashMap::new();
        let mut by_cookie: HashMap<u64, NeighCounts> = HashMap::new();
        for (key, value) in &reading.neigh {
            if let Some(family) = family_index(key.family as u16) {
                by_cookie.entry(key.net_cookie).or_default()[family as usize].add(&value.counts);
                netns.insert(key.net_cookie, value.netns);
            }
        }
        for (key, value) in &reading.dns {
            netns.insert(key.net_cookie, value.netns);
        }
        for (key, value) in &reading.receive_drops {
            netns.insert(key.net_cookie, value.netns);
        }
        for (key, value) in &reading.drops {
            netns.insert(key.namespace(), value.netns);
        }
        for (key, value) in &reading.forwarded {
            netns.insert(key.sender, value.netns);
        }
        for (key, value) in &reading.tcp {
            netns.insert(key.net_cookie, value.netns);
        }

        let admitted = &mut self.admitted;
        let max_pods = self.max_pods;
        let mut admit = |owner: Arc<Owner>| {
            if is_fixed(&owner) || admitted.contains(&owner) {
                return owner;
            }
            if admitted.len() >= max_pods {
                return Owner::other();
            }
            admitted.insert(owner.clone());
            owner
        };
        netns.remove(&0); // the kernel's overflow key, which belongs to no namespace
        let inode = |net_cookie: u64| netns.get(&net_cookie).copied().unwrap_or_default();
        let identity =
            |net_cookie: u64, cgroup_id| Identity::local(cgroup_id, net_cookie, inode(net_cookie));
        let of_forwarded = |key: &neigh::ForwardedKey| Identity {
            source: Some(address(key.source_family as u16, key.source)),
            is_forwarded: true,
            sender: (key.sender != 0).then(|| NetworkNamespace {
                cookie: key.sender,
                inode: inode(key.sender),
            }),
            ..identity(key.net_cookie, None)
        };
        let of_dropped = |key: &drops::Key| hooks::drops::identity(key, inode(key.namespace()));
        let answered = resolver.have_sources_answered();
        self.forwarded.set_sources_answered(answered);
        self.drops.set_sources_answered(answered);
        self.neigh.update(
            by_cookie,
            now,
            |&cookie, when| resolver.resolve(&identity(cookie, None), when),
            &mut admit,
        );
        self.forwarded.update(
            reading.forwarded.iter().map(|(key, value)| {
                let mut counts = NeighCounts::default();
                if let Some(family) = family_index(key.family as u16) {
                    counts[family as usize] = value.counts;
                }
                (*key, counts)
            }),
            now,
            |key, when| resolver.resolve(&of_forwarded(key), when),
            &mut admit,
        );
        let client = |net_cookie, cgroup_id, when| {
            resolver.resolve(&identity(net_cookie, Some(cgroup_id)), when)
        };
        self.dns.update(
            reading.dns.iter().map(|(key, value)| (*key, value.counts)),
            now,
            |key, when| client(key.net_cookie, key.cgroup_id, when),
            &mut admit,
        );
        self.receivers.update(
            reading
                .receive_drops
                .iter()
                .map(|(key, value)| (*key, value.dropped)),
            now,
            |key, when| client(key.net_cookie, key.cgroup_id, when),
            &mut admit,
        );
        self.tcp.update(
            reading.tcp.iter().map(|(key, value)| (*key, value.counts)),
            now,
            |key, when| client(key.net_cookie, key.cgroup_id, when),
            &mut admit,
        );
        // If the owner of a dropped packet's source address stays unknown, the packet belongs to the pod in whose
        // namespace it was dropped.
        self.drops.attribute_by_guess(now, |key| {
            let of_device = identity(key.net_cookie, None);
            let owner = resolver.resolve(&of_device, When::at(now))?;
            (key.family != 0 && owner.is_pod()).then(|| admit(owner))
        });
        let mut dropped: HashMap<drops::Key, u64> = HashMap::new();
        for (key, value) in &reading.drops {
            *dropped.entry(without_reason(key)).or_default() += value.dropped;
        }
        self.drops.update(
            dropped,
            now,
            |key, when| {
                if is_rest(key) {
                    return Some(Owner::other());
                }
                resolver.resolve(&of_dropped(key), when)
            },
            &mut admit,
        );
        self.share(&reading, second);
        self.dead.update(
            &reading,
            now,
            second,
            |client| {
                // A client has no key if the map of clients was full, or if its key was removed.
                let nobody = || (!self.tcp.has(client)).then(Owner::other);
                self.tcp.owner(client).cloned().or_else(nobody)
            },
            |address| resolver.lease(&address),
        );

        let span = self.window.as_secs().max(1);
        let mut node = NodeFigures {
            drops: reading.drops_node.clone(),
            ring: reading.ring,
            evicted: reading.evicted,
            ..NodeFigures::default()
        };
        node.pending[Hook::Neigh as usize] = self.neigh.pending() + self.forwarded.pending();
        node.pending[Hook::Dns as usize] = self.dns.pending();
        node.pending[Hook::Drops as usize] = self.receivers.pending() + self.drops.pending();
        node.pending[Hook::Tcp as usize] = self.tcp.pending();
        node.total.neigh = reading.neigh_node;
        node.total.dns = reading.dns_node;
        node.total.tcp = reading.tcp_node;
        let found = self.found.get_or_insert_with(|| node.total.clone());
        let grown = node.total.since(found);
        self.node_windows
            .note((second, span), &mut node.total, &grown);
        node.dead_endpoints = self.dead.endpoints();

        add_shares(&mut node, &self.neigh, |figures| &mut figures.neigh);
        add_shares(&mut node, &self.forwarded, |figures| &mut figures.neigh);
        add_shares(&mut node, &self.dns, |figures| &mut figures.dns);
        add_shares(&mut node, &self.tcp, |figures| &mut figures.tcp);
        for (key, value) in &reading.neigh {
            let Some(family) = family_index(key.family as u16) else {
                continue;
            };
            let family = family as usize;
            if value.live > 0
                && value.live_generation == reading.walks[family].generation
                && let Some(owner) = self.neigh.owner(&key.net_cookie)
            {
                node.owners.entry(owner.clone()).or_default().entries[family] += value.live;
            }
        }
        for (owner, ports) in self.ports.all() {
            let figures = node.owners.entry(owner.clone()).or_default();
            figures.receive_drops.clone_from(ports);
        }
        for (owner, reasons) in self.reasons.all() {
            let figures = node.owners.entry(owner.clone()).or_default();
            let named = reasons
                .iter()
                .filter_map(|(reason, n)| Some(((*reason)?, *n)));
            figures.drops = named.collect();
        }
        for (owner, attempts) in self.dead.attempts() {
            let figures = node.owners.entry(owner.clone()).or_default();
            figures.dead_attempts.clone_from(attempts);
        }
        self.follow_replacements(&mut node, resolver);
        self.note_windows(&mut node, (second, span));
        self.reading = reading;
        self.note_keys_of_failing();
        self.figures = Arc::new(node);
    }

    /// A pod that is recreated under its name continues the counters, because it has the same labels. Its windows and
    /// episodes start empty, and the name refers to the new pod's uid from then on.
    fn follow_replacements(&mut self, node: &mut NodeFigures, resolver: &Resolver) {
        let is_replaced = |owner: &Owner| resolver.is_replaced(owner);
        let ended = self.windows.extract_if(|owner, _| is_replaced(owner));
        let ended: Vec<Arc<Owner>> = ended.map(|(owner, _)| owner).collect();
        self.neigh.set_aside(&ended, is_replaced);
        self.forwarded.set_aside(&ended, is_replaced);
        self.dns.set_aside(&ended, is_replaced);
        self.tcp.set_aside(&ended, is_replaced);
        self.receivers.set_aside(&ended, is_replaced);
        let successors = node.owners.keys().filter_map(|pod| resolver.successor(pod));
        for latest in successors.collect::<Vec<_>>() {
            let figures = node.owners.remove(latest).unwrap_or_default();
            node.owners.insert(latest.clone(), figures);
        }
    }

    /// Gives each owner's windows what was counted since this agent's start, and sets the owner's ratios and episodes.
    fn note_windows(&mut self, node: &mut NodeFigures, seconds: (u64, u64)) {
        let (neigh, forwarded) = (self.neigh.before(), self.forwarded.before());
        let (dns, tcp) = (self.dns.before(), self.tcp.before());
        let (lost, lost_before) = (self.receivers.totals(), self.receivers.before());
        self.failing.clear();
        for (owner, figures) in &mut node.owners {
            let mut before = Figures {
                neigh: of_owner(&neigh, owner),
                dns: of_owner(&dns, owner),
                tcp: of_owner(&tcp, owner),
                ..Figures::default()
            };
            before.neigh.plus(&of_owner(&forwarded, owner));
            let mut grown = figures.since(&before);
            if let Some(lost) = lost.get(owner) {
                grown
                    .receive_drops
                    .insert(None, lost.since(&of_owner(&lost_before, owner)));
            }
            let windows = self.windows.entry(owner.clone()).or_default();
            windows.note(seconds, figures, &grown);
            if windows.has_failures(seconds) {
                self.failing.push(Failing {
                    owner: owner.clone(),
                    grown,
                    dns: Vec::new(),
                    tcp: Vec::new(),
                });
            }
        }
        if self.windows.len() > node.owners.len() {
            self.windows
                .retain(|owner, _| node.owners.contains_key(owner));
        }
    }

    /// Adds new counts to their owners, by port and by reason.
    fn share(&mut self, reading: &Reading, second: u64) {
        for (key, value) in &reading.receive_ports {
            if let Some(owner) = self.receivers.owner(&ReceiverKey { port: 0, ..*key }) {
                self.ports.take(*key, value.dropped, owner, Some(key.port));
            }
        }
        for (key, value) in &reading.receive_drops {
            let is_rest = *key == ReceiverKey::default();
            let portless = if is_rest {
                value.dropped
            } else {
                value.portless
            };
            if let Some(owner) = self.receivers.owner(key) {
                self.ports.take(*key, portless, owner, None);
            }
        }
        self.ports.add_up(second);
        for (key, value) in &reading.drops {
            if let Some(owner) = self.drops.owner(&without_reason(key)) {
                let reason = Some(key.reason.into());
                self.reasons.take(*key, value.dropped, owner, reason);
            }
        }
        self.reasons.add_up(second);
    }
}

/// Adds a ledger's counts to their owners' figures. `part` selects the field.
fn add_shares<K: ledger::Key, C: Additive>(
    node: &mut NodeFigures,
    ledger: &Ledger<K, C>,
    part: impl Fn(&mut Figures) -> &mut C,
) {
    // The overflow keys always exist. They are shown once something was counted under them.
    for (owner, share) in ledger.shares().filter(|(_, share)| *share != C::default()) {
        part(node.owners.entry(owner.clone()).or_default()).plus(&share);
    }
}

fn of_owner<C: Additive>(all: &HashMap<Arc<Owner>, C>, owner: &Owner) -> C {
    all.get(owner).copied().unwrap_or_default()
}

fn without_reason(key: &drops::Key) -> drops::Key {
    drops::Key { reason: 0, ..*key }
}

/// True for the overflow key, which the kernel counts under when the map is full.
fn is_rest(key: &drops::Key) -> bool {
    key.net_cookie == 0 && key.family == 0
}

/// True if the owner does not count towards `--max-pods`.
fn is_fixed(owner: &Owner) -> bool {
    matches!(owner, Owner::Kernel | Owner::Other | Owner::Unknown)
}

fn is_unknown(owner: &Owner) -> bool {
    matches!(owner, Owner::Other | Owner::Unknown)
}
