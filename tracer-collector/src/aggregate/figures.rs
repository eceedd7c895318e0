//! The figures of one owner and of the node at one moment.

use std::{collections::BTreeMap, sync::Arc, time::SystemTime};

use tracer_common::{counters::Counters, dns, ending::Ending, event::RingStats, neigh, tcp};
use tracer_model::{
    event::{FailureKind, Family},
    flow::Side,
    owner::Owner,
};

use super::{
    dead_endpoints::{Attempts as DeadAttempts, DeadEndpoint},
    episodes::{Episode, Episodes, Observation, ServerFailures},
    history::Totals,
    ledger::Additive,
    window::{Attempts, Window},
};
use crate::bpf::maps::HOOKS;

/// Neighbour creations, for IPv4 and IPv6.
pub type NeighCounts = [neigh::Counts; 2];

impl Additive for NeighCounts {
    fn plus(&mut self, other: &Self) {
        for (mine, theirs) in self.iter_mut().zip(other) {
            mine.add(theirs);
        }
    }
    fn since(&self, earlier: &Self) -> Self {
        [0, 1].map(|family: usize| Counters::since(&self[family], &earlier[family]))
    }
    fn events(&self) -> u64 {
        self.iter().map(neigh::Counts::attempts).sum()
    }
}

impl Additive for u64 {
    fn plus(&mut self, other: &Self) {
        *self += other;
    }
    fn since(&self, earlier: &Self) -> Self {
        self.saturating_sub(*earlier)
    }
    fn events(&self) -> u64 {
        *self
    }
}

impl Additive for tcp::Counts {
    fn plus(&mut self, other: &Self) {
        self.add(other);
    }
    fn since(&self, earlier: &Self) -> Self {
        Counters::since(self, earlier)
    }
    fn events(&self) -> u64 {
        self.ended() + self.retransmits + self.resets
    }
}

/// Datagrams lost in full receive buffers, by port. `None` sums the ports without a label.
pub type ReceiveDrops = BTreeMap<Option<u16>, u64>;

impl Additive for dns::Counts {
    fn plus(&mut self, other: &Self) {
        self.add(other);
    }
    fn since(&self, earlier: &Self) -> Self {
        Counters::since(self, earlier)
    }
    fn events(&self) -> u64 {
        self.queries + self.received
    }
}

/// Figures of one owner, or of the node.
#[derive(Clone, Debug, Default)]
pub struct Figures {
    /// Neighbour creations, by family.
    pub neigh: NeighCounts,
    /// Entries in the tables whose device is in the owner's namespace, by family.
    pub entries: [u32; 2],
    /// Lookups.
    pub dns: dns::Counts,
    /// Datagrams lost in full receive buffers. Empty for the node.
    pub receive_drops: ReceiveDrops,
    /// Packets dropped for a reason that means failure, by the kernel's number of the reason. Empty for the node.
    pub drops: BTreeMap<u32, u64>,
    /// Connections.
    pub tcp: tcp::Counts,
    /// Failed attempts to dead destinations. Empty for the node.
    pub dead_attempts: DeadAttempts,
    /// Truncated answers in the window.
    pub recent_truncated: u64,
    /// Lookups in the window with the outcome `noerror`.
    pub recent_found: u64,
    /// Failures ÷ attempts over the window.
    pub dns_ratio: Option<f64>,
    /// Failures ÷ attempts over the window.
    pub neigh_ratio: Option<f64>,
    /// Failures ÷ attempts over the window.
    pub connect_ratio: Option<f64>,
    /// The denominators of `dns_ratio` and `connect_ratio`: the lookups and the connects in the window.
    pub recent_attempts: [u64; 2],
    /// What has failed, and since when.
    pub episodes: Vec<Episode>,
    /// Since when its accepted connections have been failing, by ending.
    pub server_failures: Vec<(Ending, SystemTime)>,
}

/// The recent history of one owner, or of the node.
#[derive(Debug, Default)]
pub(super) struct Windows {
    dns: Window,
    neigh: Window,
    connect: Window,
    /// Truncated answers. They count as attempts, never as failures.
    truncated: Window,
    /// Lookups that got records, counted in the same way.
    found: Window,
    episodes: Episodes,
    server_failures: ServerFailures,
    /// The last [`Figures::failure_sum`], and the second in which it grew.
    failures: (u64, Option<u64>),
}

impl Windows {
    /// True if anything has failed in the window.
    pub(super) fn has_failures(&self, (second, span): (u64, u64)) -> bool {
        self.failures.1.is_some_and(|at| second < at + span)
    }

    /// Adds the counters' growth since this agent's start (`grown`), and sets the ratios and the episodes in `figures`.
    /// Earlier counts belong to no window, because their time is unknown.
    pub(super) fn note(
        &mut self,
        (second, span): (u64, u64),
        figures: &mut Figures,
        grown: &Figures,
    ) {
        let failures = grown.failure_sum();
        if failures != self.failures.0 {
            self.failures = (failures, Some(second));
        }
        let totals = grown.totals();
        self.neigh.note(second, totals.neighbour, span);
        self.dns.note(second, totals.dns, span);
        self.connect.note(second, totals.connect, span);
        let truncated = Attempts {
            all: grown.dns.truncated,
            failed: 0,
        };
        self.truncated.note(second, truncated, span);
        let found = Attempts {
            all: grown.dns.outcomes[dns::Outcome::NoError as usize],
            failed: 0,
        };
        self.found.note(second, found, span);
        let now = SystemTime::now();
        self.episodes
            .note(grown.observations(), (second, span), now);
        figures.neigh_ratio = self.neigh.ratio();
        figures.dns_ratio = self.dns.ratio();
        figures.connect_ratio = self.connect.ratio();
        figures.recent_attempts = [self.dns.counts().all, self.connect.counts().all];
        figures.recent_truncated = self.truncated.counts().all;
        figures.recent_found = self.found.counts().all;
        figures.episodes = self.episodes.all().collect();
        let served = grown.tcp.endings[Side::Server as usize];
        self.server_failures.note(served, (second, span), now);
        figures.server_failures = self.server_failures.since().collect();
    }
}

impl Figures {
    /// The attempts and failures from which the ratios are computed.
    pub fn totals(&self) -> Totals {
        Totals {
            dns: Attempts {
                all: self.dns.conclusive(),
                failed: self.dns.failed(),
            },
            neighbour: Attempts {
                all: self.neigh.iter().map(neigh::Counts::attempts).sum(),
                failed: self.neigh.iter().map(|n| n.table_full).sum(),
            },
            connect: Attempts {
                all: self.tcp.calls(),
                failed: self.tcp.failed(),
            },
        }
    }

    /// How many kinds of failure have occurred in the window.
    pub fn failing_kinds(&self) -> usize {
        self.episodes
            .iter()
            .filter(|of| of.recent.failed > 0)
            .count()
    }

    /// The share of names without an address, given their number in the window. Empty answers are no attempts, because most
    /// resolvers also ask for an IPv6 address that does not exist.
    pub fn unresolved_ratio(&self, unresolved: u64) -> Option<f64> {
        let all = unresolved + self.recent_found;
        (all > 0).then(|| unresolved as f64 / all as f64)
    }

    /// A sum that grows with every failed or slow call and every dropped packet. One failure may add more than 1.
    /// Retransmissions and resets are left out, because healthy pods have them too.
    pub fn failure_sum(&self) -> u64 {
        let of_episodes = self
            .observations()
            .map(|observation| observation.totals.failed);
        let served = dns::Outcome::SERVED.iter().zip(self.dns.served);
        let errors = served.filter_map(|(outcome, n)| outcome.is_failure().then_some(n));
        let evicted = (self.neigh.iter())
            .map(|counts| counts.forced_gc + counts.evictions[neigh::Gc::Forced as usize]);
        let others = [
            self.tcp.silent,
            self.tcp.unanswered,
            self.tcp.failed_endings(),
        ];
        let all = of_episodes.chain(errors).chain(evicted).chain(others);
        all.chain(self.drops.values().copied()).sum()
    }

    /// The counters that windows use, minus their `earlier` values.
    pub(super) fn since(&self, earlier: &Self) -> Self {
        Self {
            neigh: Additive::since(&self.neigh, &earlier.neigh),
            dns: Additive::since(&self.dns, &earlier.dns),
            tcp: Additive::since(&self.tcp, &earlier.tcp),
            ..Self::default()
        }
    }

    /// The attempts and failures for each kind of failure.
    fn observations(&self) -> impl Iterator<Item = Observation> {
        let observation = |kind, failed, all| Observation {
            kind,
            totals: Attempts { all, failed },
        };
        let [v4, v6] = &self.neigh;
        let lookups = self.dns.conclusive();
        let answered = self.dns.answered();
        let causes = dns::Cause::ALL.iter().zip(self.dns.causes);
        let slow = dns::Cause::ALL.iter().zip(self.dns.slow);
        let dropped = self.receive_drops.values().sum();
        let connects = self.tcp.calls();
        let failed_connects = tcp::Outcome::RESULTS.iter().zip(self.tcp.results).skip(1);
        let unanswered = self.dns.served[dns::Outcome::Timeout as usize];
        [
            observation(
                FailureKind::TableFull(Family::Ipv4),
                v4.table_full,
                v4.attempts(),
            ),
            observation(
                FailureKind::TableFull(Family::Ipv6),
                v6.table_full,
                v6.attempts(),
            ),
            observation(
                FailureKind::Recreated(Family::Ipv4),
                v4.recreated,
                v4.created,
            ),
            observation(
                FailureKind::Recreated(Family::Ipv6),
                v6.recreated,
                v6.created,
            ),
            observation(FailureKind::Unanswered, unanswered, self.dns.received),
            observation(FailureKind::ReceiveBufferFull, dropped, dropped),
            observation(FailureKind::SynLost, self.tcp.slow, connects),
        ]
        .into_iter()
        .chain(
            causes
                .map(move |(cause, failed)| observation(FailureKind::Dns(*cause), failed, lookups)),
        )
        .chain(
            slow.map(move |(cause, slow)| observation(FailureKind::Slow(*cause), slow, answered)),
        )
        .chain(failed_connects.map(move |(result, failed)| {
            observation(FailureKind::Connect(*result), failed, connects)
        }))
    }
}

/// The figures of the node and of every owner at one moment.
#[derive(Clone, Debug, Default)]
pub struct NodeFigures {
    /// The whole node, including counts without an owner.
    pub total: Figures,
    /// By owner, sorted by name.
    pub owners: BTreeMap<Arc<Owner>, Figures>,
    /// Packets dropped on the node, by reason number, including reasons that mean no failure.
    pub drops: Vec<(u32, u64)>,
    /// The dead destinations with the most attempts.
    pub dead_endpoints: Vec<DeadEndpoint>,
    /// Statistics of the event ring buffer, by hook.
    pub ring: [RingStats; HOOKS],
    /// Open connections that were evicted from `EXCHANGES`: those that were not waiting, and those that were.
    pub evicted: [u64; 2],
    /// Events that wait for a pod's name, by hook index.
    pub pending: [u64; HOOKS],
}

impl NodeFigures {
    /// Lookups of the node that wait for an answer.
    pub fn dns_pending(&self) -> u64 {
        let dns = &self.total.dns;
        dns.started.saturating_sub(dns.ended())
    }
}
