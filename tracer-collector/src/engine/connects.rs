//! Turns the kernel's totals of failed connects into totals for the window, by pod and called address.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use foldhash::HashMap;
use tracer_common::{
    connects::{self, Waiting},
    exchange::since,
    tcp::{Outcome, RESULTS},
};
use tracer_model::{
    owner::Owner,
    past::{Counts, Transport},
    peer_counts::Connects,
};

use crate::{
    aggregate::past::{Called, Peer, Table, Wait},
    bpf::{address::address, maps::FlowMap},
    host::clock::monotonic,
    pods::{Identity, Resolver, When},
};

/// Waiting connects are counted once a second. A count older than this refers to connects that have ended.
const WAITING_MS: u32 = 2_500;
/// Most entries of a snapshot that have an address.
const MOST: usize = 1_000;

/// By position in the map and time of creation.
#[derive(Default)]
pub struct FailedConnects(HashMap<(u32, u64), Entry>);

struct Entry {
    owner: Option<Arc<Owner>>,
    latest: connects::Connects,
    /// The time of the last reading that included it.
    seen: Instant,
    /// For each step with failures: its start, and the totals before it.
    steps: VecDeque<(Instant, [u64; RESULTS])>,
    /// The failures that the past has.
    booked: u64,
}

impl FailedConnects {
    /// Reads the map. The window moves in steps of this length.
    pub fn read(
        &mut self,
        map: &FlowMap,
        resolver: &Resolver,
        past: &mut Table,
        [window, step]: [Duration; 2],
    ) {
        let now = Instant::now();
        map.each_connects(|place, connects| {
            let entry = self.0.entry((place, connects.created_ns));
            let entry = entry.or_insert_with(|| Entry {
                owner: None,
                latest: connects::Connects::default(),
                seen: now,
                steps: VecDeque::new(),
                booked: 0,
            });
            if connects.results != entry.latest.results
                && entry.steps.back().is_none_or(|(at, _)| now >= *at + step)
            {
                entry.steps.reserve_exact(1);
                entry.steps.push_back((now, entry.latest.results));
            }
            (entry.latest, entry.seen) = (connects, now);
        });
        self.0.retain(|_, entry| {
            entry.steps.retain(|(at, _)| now < *at + window);
            let is_open = (entry.owner.as_ref()).is_none_or(|owner| resolver.is_replaced(owner));
            if is_open && entry.is_current() {
                let connects::Connects { owner, netns, .. } = entry.latest;
                let identity = Identity::local(Some(owner.cgroup_id), owner.net_cookie, netns);
                let found = resolver.resolve(&identity, When::at(now));
                entry.owner = found.or(entry.owner.take());
            }
            let failed = entry.failed().saturating_sub(entry.booked);
            if let Some(owner) = entry.owner.as_ref().filter(|_| failed > 0) {
                let called = Called::Connects(entry.called());
                past.book(
                    owner,
                    called,
                    (Counts::failed(failed), 0.0),
                    SystemTime::now(),
                );
                entry.booked += failed;
            }
            entry.seen == now
        });
    }

    /// Leaves out of the window and the past what has been read so far.
    pub fn forget_counts(&mut self) {
        for entry in self.0.values_mut() {
            (entry.steps, entry.booked) = (VecDeque::new(), entry.failed());
        }
    }

    /// The connects of the window, at the last reading.
    pub fn all(&self, resolver: &Resolver, past: &Table) -> Vec<Connects> {
        let mut sums = BTreeMap::new();
        for entry in self.0.values().filter(|entry| entry.is_current()) {
            if let Some(own) = entry.connects(resolver) {
                sums.entry((own.pod.clone(), own.pod_replaced, own.called))
                    .and_modify(|sum: &mut Connects| sum.add(&own))
                    .or_insert(own);
            }
        }
        let mut all = most_important(sums.into_values().collect(), MOST);
        for own in &mut all {
            let row = (&*own.pod, Peer::server(Transport::Tcp, own.called));
            own.past = past.of(row, true, Wait::default(), SystemTime::now());
        }
        all
    }
}

impl Entry {
    fn called(&self) -> SocketAddr {
        SocketAddr::new(
            address(self.latest.family, self.latest.address),
            self.latest.port,
        )
    }

    fn failed(&self) -> u64 {
        self.latest.results.iter().sum()
    }

    fn waiting(&self) -> Waiting {
        let waiting = self.latest.waiting;
        let age = since(monotonic().as_millis() as u32, waiting.looked_at);
        if age < WAITING_MS && waiting.all > 0 {
            waiting
        } else {
            Waiting::default()
        }
    }

    fn is_current(&self) -> bool {
        !self.steps.is_empty() || self.waiting().all > 0
    }

    fn connects(&self, resolver: &Resolver) -> Option<Connects> {
        let (owner, latest, waiting) = (self.owner.as_ref()?, &self.latest, self.waiting());
        let before = self.steps.front().map_or(latest.results, |step| step.1);
        let failed = (Outcome::RESULTS.iter().zip(latest.results).zip(before))
            .filter(|((_, now), before)| now > before)
            .map(|((result, now), before)| (result.name().to_owned(), now - before));
        Some(Connects {
            pod: owner.to_string(),
            pod_replaced: resolver.is_replaced(owner),
            called: self.called(),
            past: None,
            failed: failed.collect(),
            waiting: waiting.all.into(),
            overdue: waiting.overdue.into(),
            longest_wait_seconds: f64::from(waiting.longest_ms) / 1e3,
        })
    }
}

/// If there are too many, each pod keeps its largest. `all`: sorted by pod.
fn most_important(mut all: Vec<Connects>, most: usize) -> Vec<Connects> {
    let mut ranks = Vec::new();
    for own in all.chunk_by_mut(|a, b| a.pod == b.pod) {
        own.sort_by_key(|of| Reverse(of.importance()));
        ranks.extend(0..own.len());
    }
    let mut ranked: Vec<_> = ranks.into_iter().zip(all).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    let mut all = ranked.into_iter().map(|(_, connects)| connects).collect();
    Connects::sum_up_after(&mut all, most);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_scan_keeps_its_total_and_displaces_no_other_pod() {
        let refused = |pod: &str, port: u16| Connects {
            pod: pod.to_owned(),
            pod_replaced: false,
            called: ([10, 0, 0, 1], port).into(),
            failed: [("refused".to_owned(), 1)].into(),
            waiting: 0,
            overdue: 0,
            past: None,
            longest_wait_seconds: 0.0,
        };
        let scan = (10..100).map(|port| refused("a/scanner", port));
        let kept = most_important(scan.chain([refused("b/cart", 1)]).collect(), 3);
        let counts = kept.iter().map(|of| (of.called.port(), of.all_failed()));
        assert_eq!(
            counts.collect::<Vec<_>>(),
            [(10, 1), (1, 1), (11, 1), (0, 88)]
        );
    }
}
