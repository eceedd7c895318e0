//! Turns the kernel's totals for each flow into totals for the window, by pod and peer.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::IpAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant, SystemTime},
};

use foldhash::{HashMap, HashMapExt as _};
use tracer_common::{
    counters::Counters as _,
    ending::Ending,
    exchange::since,
    flow::{self, Counts, Open, Path},
};
use tracer_model::{
    flow::{Flow, STEPS, Side, Traffic},
    owner::Owner,
    past::{self, Transport},
    peer_counts::Connects,
    protocol::{ErrorCount, ProtocolError, Protocols},
};

use super::{connects::FailedConnects, locks::lock, round_trip::RoundTrip};
use crate::{
    aggregate::past::{Called, Peer, Table, Wait},
    bpf::{address::address, maps::FlowMap},
    host::clock::monotonic,
    pods::{Identity, Resolver, When},
};

/// The longest time between two readings. A pod that has ended must still be known at the next one.
pub(super) const INTERVAL: Duration = Duration::from_secs(5);
/// Open connections are counted once a second. A count older than this refers to connections that have ended.
const OPEN_MS: u32 = 2_500;
/// Most flows of a snapshot.
const MOST: usize = 2_000;

/// See the module.
pub struct Flows {
    map: FlowMap,
    resolver: Arc<Mutex<Resolver>>,
    past: Arc<Mutex<Table>>,
    window: Duration,
    read_at: Option<Instant>,
    /// By position in the map and time of creation.
    entries: HashMap<(u32, u64), Entry>,
    /// The last count of each tally of errors, by position in the map and time of creation.
    tallies: HashMap<(u32, u64), u64>,
    /// By server address: the growth of the clients' path counters since the last call of [`Self::paths`].
    paths: HashMap<IpAddr, Path>,
    connects: FailedConnects,
}

struct Entry {
    owner: Option<Arc<Owner>>,
    container: Option<Arc<str>>,
    latest: flow::Flow,
    /// The time of the last reading that included this flow.
    seen: Instant,
    /// For each step with traffic: its start, and the totals and the timeouts before it.
    steps: VecDeque<(Instant, Counts, u16)>,
    round_trip: RoundTrip,
    /// The errors of each step, with its start.
    errors: Vec<(Instant, ErrorCount)>,
    changed: Instant,
    booked: Booked,
}

/// What the past needs of a flow besides the kernel's totals.
#[derive(Default)]
struct Booked {
    /// All its errors: those that fail connections, and those that fail requests.
    errors: [u64; 2],
    /// The part of those requests that got no answer.
    given_up: u64,
    /// The calls that the past has.
    calls: past::Counts,
    /// Their answers, and the milliseconds of those.
    answers: [u64; 2],
    /// The longest wait at the last reading.
    waited_ms: u32,
}

/// The flows of all containers of a pod to one peer.
#[derive(Default)]
struct Sum {
    counts: Counts,
    open: Open,
    errors: BTreeMap<ProtocolError, u64>,
    protocols: Protocols,
    containers: BTreeSet<String>,
    round_trip_us: u32,
    usual_round_trip: Option<f64>,
    timeouts: u64,
    packets_before_loss: u64,
    gave_up_ms: u16,
    idle_close_ms: u32,
    changed: Option<Instant>,
    /// That of the oldest flow.
    age: Duration,
}

type Key = (Arc<Owner>, Side, IpAddr, u16, bool);

impl Flows {
    /// Counts that an earlier agent left in the map count neither for the window nor for the past.
    pub fn new(
        map: FlowMap,
        resolver: Arc<Mutex<Resolver>>,
        past: Arc<Mutex<Table>>,
        window: Duration,
    ) -> Self {
        let mut flows = Self {
            map,
            resolver,
            past: Arc::default(),
            window,
            read_at: None,
            entries: HashMap::new(),
            tallies: HashMap::new(),
            paths: HashMap::new(),
            connects: FailedConnects::default(),
        };
        flows.paths();
        flows.connects.forget_counts();
        for entry in flows.entries.values_mut() {
            entry.steps = VecDeque::new();
            entry.errors = Vec::new();
            entry.take_calls(Duration::ZERO);
        }
        Self { past, ..flows }
    }

    /// Reads the map if that is due.
    pub fn step(&mut self) {
        let interval = INTERVAL.min(self.window / STEPS);
        if self.read_at.is_none_or(|at| at.elapsed() >= interval) {
            self.read();
        }
    }

    /// The growth of the path counters of each known server address since the last call.
    pub fn paths(&mut self) -> HashMap<IpAddr, Path> {
        self.read();
        std::mem::take(&mut self.paths)
    }

    /// The server addresses that have answered, each with the time since its last answer.
    pub fn answering(&self) -> HashMap<IpAddr, Duration> {
        let (now, mut ages) = (monotonic(), HashMap::new());
        self.map.each(|_, flow| {
            if flow.sampled_ns != 0 {
                let age = now.saturating_sub(Duration::from_nanos(flow.sampled_ns));
                let known = ages.entry(address(flow.family, flow.address));
                let known = known.or_insert(age);
                *known = age.min(*known);
            }
        });
        ages
    }

    /// The traffic of each flow at the last reading, by its network namespace and its peer. Empty unless two or more have
    /// timeouts or a delay.
    pub fn if_slowed(&self, now: Instant) -> Vec<(u32, IpAddr, Traffic)> {
        let is_slowed =
            |entry: &&Entry| entry.timeouts() > 0 || entry.round_trip.before_delay(now).is_some();
        if self.entries.values().filter(is_slowed).nth(1).is_none() {
            return Vec::new();
        }
        let onset = self.onset(now);
        let current = self
            .entries
            .values()
            .filter(|entry| entry.is_current() && entry.latest.via_proxy == 0);
        current
            .map(|entry| {
                let mut sum = Sum::default();
                sum.add(entry, onset);
                (
                    entry.latest.netns,
                    address(entry.latest.family, entry.latest.address),
                    sum.traffic(),
                )
            })
            .collect()
    }

    /// The step with the node's first timeout in the window. It is at least half a window ago, so that one hiccup is not all
    /// that is left.
    fn onset(&self, now: Instant) -> Option<Instant> {
        let first = self
            .entries
            .values()
            .filter_map(Entry::first_timeout)
            .min()?;
        Some(first.min(now.checked_sub(self.window / 2)?))
    }

    fn read(&mut self) {
        let (now, step) = (Instant::now(), self.window / STEPS);
        let pause = self.read_at.replace(now).map_or_default(|at| now - at);
        self.map.each(|place, flow| {
            // The flow has only connection attempts so far, perhaps from a port scan.
            if flow.counts == Counts::default() && flow.open.all == 0 && flow.path.samples == 0 {
                return;
            }
            let entry = self.entries.entry((place, flow.created_ns));
            let entry = entry.or_insert_with(|| Entry {
                owner: None,
                container: None,
                errors: Vec::new(),
                latest: flow::Flow::default(),
                seen: now,
                steps: VecDeque::new(),
                round_trip: RoundTrip::default(),
                changed: now,
                booked: Booked::default(),
            });
            if flow.counts != entry.latest.counts {
                if entry.steps.back().is_none_or(|(at, ..)| now >= *at + step) {
                    entry.steps.reserve_exact(1);
                    entry
                        .steps
                        .push_back((now, entry.latest.counts, entry.latest.caller.timeouts));
                }
                entry.changed = now;
            }
            let is_measured = flow.round_trip_us != entry.latest.round_trip_us
                || flow.counts.packets != entry.latest.counts.packets;
            if is_measured && flow.round_trip_us != 0 {
                entry
                    .round_trip
                    .note(f64::from(flow.round_trip_us) / 1e6, now);
            }
            if flow.path.samples != 0 {
                let path = self.paths.entry(address(flow.family, flow.address));
                path.or_default().add(&flow.path.since(&entry.latest.path));
            }
            (entry.latest, entry.seen) = (flow, now);
        });
        self.read_errors(now);
        let resolver = lock(&self.resolver);
        let (mut past, time) = (lock(&self.past), SystemTime::now());
        self.connects
            .read(&self.map, &resolver, &mut past, [self.window, step]);
        self.entries.retain(|_, entry| {
            entry.errors.retain(|(at, _)| now < *at + self.window);
            entry.steps.retain(|(at, ..)| now < *at + self.window);
            if entry.steps.is_empty() {
                entry.steps.shrink_to_fit();
                entry.errors.shrink_to_fit();
            }
            // A static pod goes on under another uid if its mirror in the API is recreated.
            let is_open = entry
                .owner
                .as_ref()
                .is_none_or(|current| resolver.is_replaced(current));
            if is_open && entry.is_current() {
                entry.owner = resolver.resolve(&entry.identity(), When::at(now));
            }
            if entry.container.is_none()
                && entry.changed == now
                && let Some(owner) = &entry.owner
            {
                entry.container = resolver.container(owner, entry.latest.owner.cgroup_id);
            }
            if let Some(key) = entry.key().filter(|_| entry.is_current()) {
                let is_new = entry.booked.calls.all() == 0;
                let calls = entry.take_calls(pause);
                if calls.0.all() > 0 {
                    past.book(&key.0, Called::Row(peer(&key)), calls, time);
                    if is_new {
                        let created = Duration::from_nanos(entry.latest.created_ns);
                        past.began(&key.0, peer(&key), monotonic().saturating_sub(created));
                    }
                }
            }
            entry.seen == now
        });
    }

    /// Adds the errors since the last reading to their flows.
    fn read_errors(&mut self, now: Instant) {
        let (before, step) = (std::mem::take(&mut self.tallies), self.window / STEPS);
        self.map.each_tally(|place, tally| {
            let entry = self.entries.get_mut(&(tally.flow, tally.flow_created_ns));
            let Some((entry, error)) = entry.zip(ProtocolError::of(tally.error)) else {
                return;
            };
            let key = (place, tally.created_ns);
            let last = self
                .tallies
                .insert(key, tally.count)
                .or_else(|| before.get(&key).copied());
            let count = tally.count.saturating_sub(last.unwrap_or(0));
            if count == 0 {
                return;
            }
            // Errors leave the window together with the answers of their step.
            let start = entry.steps.back().map(|(at, ..)| *at);
            let start = start.filter(|at| now < *at + step).unwrap_or(now);
            match (entry.errors.iter_mut())
                .find(|(at, counted)| now < *at + step && counted.error == error)
            {
                Some((_, counted)) => counted.count += count,
                None => entry.errors.push((start, ErrorCount { error, count })),
            }
            entry.booked.errors[usize::from(error.fails_request())] += count;
            entry.booked.given_up += count * u64::from(error.is_given_up());
            entry.changed = now;
        });
    }

    /// The failed and waiting connects of the window, as [`Self::now`] has read them.
    pub fn connects(&self) -> Vec<Connects> {
        self.connects.all(&lock(&self.resolver), &lock(&self.past))
    }

    /// The flows of the window. If there are too many, each pod keeps those with the most failures, then its busiest ones.
    /// The number is that of the others.
    pub fn now(&mut self) -> (Vec<Flow>, u64) {
        self.read();
        let resolver = lock(&self.resolver);
        let onset = self.onset(Instant::now());
        let mut sums: BTreeMap<(Key, bool), Sum> = BTreeMap::new();
        for entry in self
            .entries
            .values()
            .filter(|flow_entry| flow_entry.is_current())
        {
            if let Some(key) = entry.key() {
                let is_replaced = resolver.is_replaced(&key.0);
                sums.entry((key, is_replaced))
                    .or_default()
                    .add(entry, onset);
            }
        }
        let (past, now) = (lock(&self.past), SystemTime::now());
        let flow = |((key, pod_replaced), sum): ((Key, bool), Sum)| {
            let (pod, traffic) = (key.0.to_string(), sum.traffic());
            let (_, side, address, port, via_proxy) = key;
            let used = sum.changed.filter(|_| sum.open.all == 0);
            let other = resolver.owner_since(&address, used.unwrap_or_else(Instant::now));
            let wait = Wait {
                calls: traffic.waiting,
                seconds: traffic.longest_wait_seconds,
            };
            Flow {
                past: past.of((&pod, peer(&key)), traffic.counts().failed > 0, wait, now),
                pod,
                pod_replaced,
                side,
                address,
                port,
                last_owner: other.map(|pod| pod.to_string()),
                via_proxy,
                traffic: Traffic {
                    age_seconds: (sum.age < self.window).then(|| sum.age.as_millis() as f64 / 1e3),
                    ..traffic
                },
                containers: sum.containers,
            }
        };
        let omitted = sums.len().saturating_sub(MOST) as u64;
        (
            most_important(sums.into_iter().map(flow).collect(), MOST),
            omitted,
        )
    }
}

fn peer(&(_, side, address, port, via_proxy): &Key) -> Peer {
    Peer::Socket {
        side,
        transport: Transport::Tcp,
        at: (address, port).into(),
        via_proxy,
    }
}

/// `flows`: sorted by pod and side.
fn most_important(mut flows: Vec<Flow>, most: usize) -> Vec<Flow> {
    let mut ranks = Vec::new();
    for own in flows.chunk_by_mut(|a, b| (&a.pod, a.side) == (&b.pod, b.side)) {
        own.sort_by_key(|flow| {
            Reverse((
                flow.traffic.failed(),
                !flow.traffic.errors.is_empty(),
                flow.traffic.answers,
            ))
        });
        ranks.extend(0..own.len());
    }
    let mut ranked: Vec<(usize, Flow)> = ranks.into_iter().zip(flows).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked
        .into_iter()
        .take(most)
        .map(|(_, flow)| flow)
        .collect()
}

impl Entry {
    /// The calls that have ended in the pause since the last time, and the seconds of a wait that has ended with them. If calls
    /// have failed, that wait counts until now, so that it shows when they began.
    fn take_calls(&mut self, pause: Duration) -> (past::Counts, f64) {
        let (totals, waiting_ms) = (&self.latest.counts, self.open().longest_ms);
        let booked = &mut self.booked;
        let ended = |ending| totals.endings[ending as usize];
        let all =
            past::Counts::of_connections(ended, totals.answers + booked.given_up, booked.errors);
        let answers = [totals.answers, totals.answer_ms];
        let [count, ms] = [0, 1].map(|at| answers[at].saturating_sub(booked.answers[at]));
        // An answer that was booked may still break off. A later one then makes up for it.
        let calls = past::Counts {
            answered: all.answered.saturating_sub(booked.calls.answered),
            failed: all.failed.saturating_sub(booked.calls.failed),
            answer_seconds: (count > 0).then(|| ms as f64 / count as f64 / 1e3),
        };
        (booked.calls, booked.answers) = (booked.calls.plus(calls), answers);
        let waited_ms = std::mem::replace(&mut booked.waited_ms, waiting_ms);
        let ended_ms = match calls.failed {
            // On a busy node, a reading may lack the open calls. So only an answer that took so long shows that the wait is over.
            0 if waiting_ms >= waited_ms || ms < waited_ms.into() => 0,
            0 => waited_ms,
            // A busy flow always has a call that has just begun.
            _ if waited_ms < 1_000 => waited_ms.max(self.latest.gave_up_ms.into()),
            _ => (waited_ms.saturating_add(pause.as_millis() as u32))
                .max(self.latest.gave_up_ms.into()),
        };
        (calls, f64::from(ended_ms) / 1e3)
    }

    fn timeouts(&self) -> u64 {
        self.steps.front().map_or(0, |(.., before)| {
            self.latest.caller.timeouts.wrapping_sub(*before).into()
        })
    }

    fn first_timeout(&self) -> Option<Instant> {
        let (.., at_start) = self.steps.front().filter(|_| self.timeouts() > 0)?;
        let (time, ..) = self.steps.iter().rfind(|(.., before)| before == at_start)?;
        Some(*time)
    }

    /// The packets of the window's steps that began before this time.
    fn packets_before(&self, time: Instant) -> Option<u64> {
        let next = self.steps.iter().find(|(at, ..)| *at >= time);
        let until = next.map_or(self.latest.counts.packets, |(_, before, _)| before.packets);
        until.checked_sub(self.steps.front()?.1.packets)
    }

    fn open(&self) -> Open {
        let age = since(monotonic().as_millis() as u32, self.latest.open.looked_at);
        if age < OPEN_MS {
            self.latest.open
        } else {
            Open::default()
        }
    }

    fn is_current(&self) -> bool {
        !self.steps.is_empty() || !self.errors.is_empty() || self.open().all > 0
    }

    const fn identity(&self) -> Identity {
        Identity::local(
            Some(self.latest.owner.cgroup_id),
            self.latest.owner.net_cookie,
            self.latest.netns,
        )
    }

    fn key(&self) -> Option<Key> {
        let flow = &self.latest;
        let side = Side::ALL[usize::from(flow.is_server != 0)];
        let peer = address(flow.family, flow.address);
        Some((
            self.owner.clone()?,
            side,
            peer,
            flow.port,
            flow.via_proxy != 0,
        ))
    }
}

impl Sum {
    fn add(&mut self, entry: &Entry, onset: Option<Instant>) {
        self.packets_before_loss += onset
            .and_then(|time| entry.packets_before(time))
            .unwrap_or_default();
        if let Some((_, before, _)) = entry.steps.front() {
            self.timeouts += entry.timeouts();
            self.counts.add(&entry.latest.counts.since(before));
        }
        let created = Duration::from_nanos(entry.latest.created_ns);
        self.age = self.age.max(monotonic().saturating_sub(created));
        self.idle_close_ms = self.idle_close_ms.max(entry.latest.idle_close_ms);
        self.gave_up_ms = self.gave_up_ms.max(entry.latest.gave_up_ms);
        for (_, counted) in &entry.errors {
            *self.errors.entry(counted.error).or_default() += counted.count;
        }
        self.protocols.0 |= entry.latest.protocols;
        self.containers
            .extend(entry.container.as_deref().map(str::to_owned));
        let open = entry.open();
        self.open.all += open.all;
        self.open.waiting += open.waiting;
        self.open.longest_ms = self.open.longest_ms.max(open.longest_ms);
        if Some(entry.changed) > self.changed {
            (self.changed, self.round_trip_us) = (Some(entry.changed), entry.latest.round_trip_us);
            self.usual_round_trip = entry.round_trip.before_delay(Instant::now());
        }
    }

    fn traffic(&self) -> Traffic {
        let counts = &self.counts;
        let answer_us = (counts.answer_ms.saturating_mul(1000)).checked_div(counts.answers);
        let lost = counts.endings[Ending::Closed as usize] + counts.endings[Ending::Reset as usize];
        Traffic {
            outcomes: Ending::named(counts.endings)
                .map(|(name, n)| (name.to_owned(), n))
                .collect(),
            ended_by_server: counts.ended_by_server,
            idle_close_seconds: (counts.ended_by_server > 0 && self.idle_close_ms > 0)
                .then(|| f64::from(self.idle_close_ms) / 1e3),
            lost_later: (lost > 0).then_some(counts.lost_later),
            lost_after_seconds: counts.lost_ms.checked_div(lost).map(|ms| ms as f64 / 1e3),
            open: self.open.all.into(),
            waiting: self.open.waiting.into(),
            longest_wait_seconds: f64::from(self.open.longest_ms) / 1e3,
            gave_up_seconds: (counts.endings[Ending::GivenUp as usize] > 0)
                .then(|| f64::from(self.gave_up_ms) / 1e3),
            answers: counts.answers,
            errors: (self.errors.iter())
                .map(|(&error, &count)| ErrorCount { error, count })
                .collect(),
            protocols: self.protocols,
            answer_seconds: answer_us.map(|us| us as f64 / 1e6),
            round_trip_seconds: (self.round_trip_us != 0)
                .then(|| f64::from(self.round_trip_us) / 1e6),
            bytes_sent: counts.sent,
            bytes_received: counts.received,
            packets: counts.packets,
            packets_before_loss: u32::try_from(self.packets_before_loss)
                .ok()
                .filter(|packets| *packets > 0),
            resent: counts.resent,
            timeouts: (counts.resent > 0).then_some(self.timeouts),
            usual_round_trip_seconds: self.usual_round_trip,
            idle_seconds: self.changed.map_or(0, |at| at.elapsed().as_secs()) as f64,
            age_seconds: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_packets_before_a_loss_are_those_of_the_steps_before_the_first_timeout() {
        let start = Instant::now();
        let at = |step: u32| start + INTERVAL * step;
        let counts = |packets| Counts {
            packets,
            ..Counts::default()
        };
        // The second step has the first timeout, and the counter wraps around.
        let steps = [(0, 1000, u16::MAX), (1, 1300, u16::MAX), (2, 1310, 0)];
        let entry = Entry {
            owner: None,
            container: None,
            latest: flow::Flow {
                counts: counts(1320),
                ..flow::Flow::default()
            },
            seen: start,
            steps: steps
                .map(|(step, packets, timeouts)| (at(step), counts(packets), timeouts))
                .into(),
            round_trip: RoundTrip::default(),
            errors: Vec::new(),
            changed: start,
            booked: Booked::default(),
        };
        assert_eq!(entry.first_timeout(), Some(at(1)));
        assert_eq!(
            [0, 1, 3].map(|step| entry.packets_before(at(step))),
            [0, 300, 320].map(Some)
        );
    }

    #[test]
    fn a_pod_with_many_peers_does_not_displace_the_flows_of_others() {
        let flow = |pod: &str, port: u16| Flow {
            pod_replaced: false,
            pod: pod.to_owned(),
            side: Side::Client,
            address: [10, 0, 0, 1].into(),
            port,
            last_owner: None,
            past: None,
            via_proxy: false,
            containers: BTreeSet::new(),
            traffic: Traffic {
                answers: port.into(),
                ..Traffic::default()
            },
        };
        let all = (10..100).map(|port| flow("a/crawler", port));
        let kept = most_important(all.chain([flow("b/cart", 1)]).collect(), 3);
        let ports: Vec<u16> = kept.iter().map(|kept_flow| kept_flow.port).collect();
        assert_eq!(ports, [99, 1, 98]);
    }
}
