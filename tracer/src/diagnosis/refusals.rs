//! Refused connects that every rollout and restart causes: a server closes its port, and its clients learn of that a moment
//! later.
//!
//! Counters and events never cover exactly the same time. Events come up to 2 s after the counters, and leave the window one
//! by one and earlier than the counts do. So a destination is judged by all of its events, also those before the window,
//! and only [`Refusals::unusual`] compares them with a counter.

use std::collections::{BTreeMap, HashMap, HashSet};

use tracer_common::tcp::Outcome;

use super::failure::{Failure, address};
use super::joined::Drops;
use super::signal::{Signal, Trouble};
use super::words::seconds_between;
use crate::export::snapshot::{DeadEndpoint, Episode, Pod, Snapshot};

/// Fewer refusals than this by one pod may be normal.
const A_FEW: u64 = 20;
/// Seconds in which a pod ends after its server has closed its port: the default `terminationGracePeriodSeconds`.
const ENDING: f64 = 30.0;
/// Seconds after which clients usually have learnt that a pod is gone. One that still calls it then may go on for hours.
const LEARNT: f64 = 3.0;
/// Seconds that a server gets to listen again, and the agent to notice the end of its pod.
pub const GRACE: f64 = 5.0;
/// Seconds without a refusal that end a burst.
const PAUSE: f64 = 2.0;
/// Most seconds between a count and its event, in either direction.
const SKEW: f64 = 5.0;
/// After so many failures in a row, a destination counts as dead until it answers. Fewer do not show whether it has.
pub const IN_A_ROW: usize = 3;

/// Why refusals are no fault, the most certain first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Routine {
    /// The pod ended at that time.
    Ended,
    /// The server accepts connections again.
    Back,
    /// They began less than [`GRACE`] ago, so one of the others may still follow.
    Undecided,
}

/// Recorded refusals of a client.
#[derive(Clone, Copy, Debug, Default)]
struct Recorded {
    /// Those that the counters of the window may include.
    all: u64,
    /// Those in the window that are not routine.
    unusual: u64,
}

impl Recorded {
    fn add(&mut self, other: Self) {
        self.all += other.all;
        self.unusual += other.unusual;
    }
}

/// The refused connects of a window.
#[derive(Debug, Default)]
pub struct Refusals<'a> {
    /// Servers, `ip:port`, towards which nothing else fails.
    routine: BTreeMap<&'a str, Routine>,
    /// By namespace and name of the client.
    of_client: HashMap<(&'a str, &'a str), Recorded>,
    /// Of clients that are counted under another name: above `--max-pods`, or named late.
    of_others: Recorded,
    of_node: Recorded,
    /// Refusals just before the window, by the address that was called.
    earlier: HashMap<&'a str, usize>,
    /// Refused clients of which other connects succeed.
    succeeding: HashSet<(&'a str, &'a str)>,
    /// Destinations that have answered nobody since their last failure.
    dead: HashSet<String>,
    /// True if events were lost or held back.
    has_gaps: bool,
}

impl<'a> Refusals<'a> {
    /// Takes the events of the window and of the minutes before it.
    pub fn of(snapshot: &Snapshot, events: &[&'a Failure], drops: &Drops, has_gaps: bool) -> Self {
        let node = Node::of(snapshot, drops);
        // An address may have several pods in turn.
        let mut servers: BTreeMap<&str, BTreeMap<Option<&str>, Vec<Attempt>>> = BTreeMap::new();
        for &failure in events.iter().filter(|f| f.is_failed_connect()) {
            let age = seconds_between(&failure.time, &snapshot.time);
            if let (Some(server), Some(age)) = (failure.server(), age) {
                let pods = servers.entry(server).or_default();
                let attempts = pods.entry(failure.last_owner.as_deref()).or_default();
                attempts.push(Attempt { age, failure });
            }
        }
        let dead = snapshot
            .pods
            .iter()
            .flat_map(|pod| &pod.figures.dead_endpoints);
        let mut refusals = Self {
            dead: dead.map(|dead| dead.destination.clone()).collect(),
            has_gaps,
            ..Self::default()
        };
        for (server, mut pods) in servers {
            let routine = pods.values_mut().try_fold(Routine::Ended, |worst, of_pod| {
                of_pod.sort_by(|a, b| b.age.total_cmp(&a.age));
                Some(worst.max(node.routine(of_pod)?))
            });
            let attempts = || pods.values().flatten();
            if attempts().any(|attempt| node.may_count(attempt)) {
                refusals.routine.extend(routine.map(|why| (server, why)));
            }
            for attempt in attempts().filter(|attempt| attempt.is_refused()) {
                refusals.record(&node, attempt, routine.is_some());
            }
        }
        refusals
    }

    fn record(&mut self, node: &Node, attempt: &Attempt<'a>, is_routine: bool) {
        let Attempt { age, failure } = *attempt;
        let before_window = age - node.snapshot.window_seconds;
        if let Some(towards) = &failure.towards
            && (0.0..ENDING).contains(&before_window)
        {
            *self.earlier.entry(towards).or_default() += 1;
        }
        let one = Recorded {
            all: node.may_count(attempt).into(),
            unusual: (before_window <= 0.0 && !is_routine).into(),
        };
        self.of_node.add(one);
        let client = (&*failure.namespace, &*failure.pod);
        if node
            .failed_share(failure)
            .is_some_and(|failed| failed < 1.0)
        {
            self.succeeding.insert(client);
        }
        let mut episodes = (node.client(failure).into_iter()).flat_map(|pod| &pod.figures.episodes);
        if episodes.any(|episode| episode.is_of(Trouble::Connect(Outcome::Refused))) {
            self.of_client.entry(client).or_default().add(one);
        } else {
            self.of_others.add(one);
        }
    }

    /// Why this failure is no fault, if it is none.
    pub fn routine(&self, failure: &Failure) -> Option<Routine> {
        let routine = self.routine.get(failure.server()?).copied();
        routine.filter(|_| failure.cause == Outcome::Refused.into())
    }

    /// True if all failed connects to this `ip:port` are routine.
    pub fn are_routine_at(&self, server: &str) -> bool {
        self.routine.contains_key(server)
    }

    /// True if other connects of this refused client succeed.
    pub fn has_successes(&self, refused: &Failure) -> bool {
        self.succeeding
            .contains(&(&*refused.namespace, &*refused.pod))
    }

    /// True if this `ip:port` has answered nobody since its last failure.
    pub fn is_dead(&self, server: &str) -> bool {
        self.dead.contains(server)
    }

    /// A server that has only just begun to refuse connections.
    pub fn undecided(&self) -> Option<&'a str> {
        let mut servers = self.routine.iter();
        servers.find_map(|(server, why)| (*why == Routine::Undecided).then_some(*server))
    }

    /// Refusals at this `ip:port` that have just left the window.
    pub fn earlier(&self, towards: &str) -> usize {
        self.earlier.get(towards).copied().unwrap_or_default()
    }

    /// How many recent failures of this episode, of a pod or the node, are not known to be routine. `now`: the time of the
    /// snapshot.
    pub fn unusual(&self, pod: Option<&Pod>, episode: &Episode, now: &str) -> u64 {
        let counted = episode.recent_failed;
        if !episode.is_of(Trouble::Connect(Outcome::Refused)) {
            return counted;
        }
        let recorded = pod.map_or(self.of_node, |pod| {
            let own = self.of_client.get(&(&*pod.namespace, &*pod.pod));
            let mut own = own.copied().unwrap_or_default();
            if own.all < counted {
                own.add(self.of_others);
            }
            own
        });
        let missing = counted.saturating_sub(recorded.all);
        let are_on_their_way = !self.has_gaps
            && missing < A_FEW
            && seconds_between(&episode.last, now).is_some_and(|age| age < SKEW);
        if recorded.unusual == 0 && are_on_their_way {
            return 0;
        }
        counted.min(recorded.unusual + missing)
    }
}

/// A failed connect.
#[derive(Clone, Copy)]
struct Attempt<'a> {
    /// Seconds before the snapshot.
    age: f64,
    failure: &'a Failure,
}

impl Attempt<'_> {
    fn is_refused(&self) -> bool {
        self.failure.cause == Outcome::Refused.into()
    }
}

/// What attempts are judged by.
struct Node<'s> {
    snapshot: &'s Snapshot,
    drops: &'s Drops<'s>,
    pods: HashMap<(&'s str, &'s str), &'s Pod>,
    dead: HashMap<&'s str, &'s DeadEndpoint>,
}

impl<'s> Node<'s> {
    fn of(snapshot: &'s Snapshot, drops: &'s Drops) -> Self {
        let (pods, dead) = (snapshot.pods.iter(), snapshot.dead_endpoints.iter());
        Self {
            snapshot,
            drops,
            pods: pods
                .map(|pod| ((&*pod.namespace, &*pod.pod), pod))
                .collect(),
            dead: dead.map(|dead| (&*dead.destination, dead)).collect(),
        }
    }

    fn client(&self, failure: &Failure) -> Option<&'s Pod> {
        self.pods
            .get(&(&*failure.namespace, &*failure.pod))
            .copied()
    }

    /// True if the counters of the window may include it.
    fn may_count(&self, attempt: &Attempt) -> bool {
        attempt.age <= self.snapshot.window_seconds + self.snapshot.read_age_seconds + SKEW
    }

    /// Judges the failed connects to one port of one pod, oldest first.
    fn routine(&self, attempts: &[Attempt]) -> Option<Routine> {
        let bursts = attempts.chunk_by(|one, next| one.age - next.age < PAUSE);
        let (mut worst, mut refused) = (Routine::Ended, 0);
        for burst in bursts.filter(|burst| burst.iter().any(|of| self.may_count(of))) {
            refused += burst.len() as u64;
            // A client that gets no answer at all calls an address that was gone before.
            if refused >= A_FEW || !burst.iter().all(Attempt::is_refused) {
                return None;
            }
            match (worst, self.burst(burst)?) {
                // A server that is down again and again is not healthy.
                (Routine::Back, Routine::Back) => return None,
                (_, routine) => worst = worst.max(routine),
            }
        }
        Some(worst)
    }

    fn burst(&self, burst: &[Attempt]) -> Option<Routine> {
        let (first, last) = (burst.first()?, burst.last()?);
        let dead = last.failure.asked().find_map(|asked| self.dead.get(asked));
        // The counter also has the attempts without an event.
        if dead.is_some_and(|dead| dead.attempts >= A_FEW) {
            return None;
        }
        let failures: Vec<&Failure> = burst.iter().map(|attempt| attempt.failure).collect();
        if failures.iter().all(|failure| self.was_ending(failure)) {
            return Some(Routine::Ended);
        }
        if first.failure.owner.is_none()
            || self.drops.of(&failures).is_some()
            || failures.iter().any(|failure| self.only_fails(failure))
        {
            return None;
        }
        let dead_for = |dead: &&DeadEndpoint| {
            seconds_between(&dead.since, &self.snapshot.time).unwrap_or(f64::INFINITY)
        };
        // The figures may still be those of the pod that had the address before.
        let own = dead.filter(|dead| dead.last_owner == first.failure.last_owner);
        let age = first.age.max(own.map_or(0.0, dead_for));
        if age < GRACE + self.snapshot.read_age_seconds {
            return Some(Routine::Undecided);
        }
        let has_answered = dead.is_none_or(|dead| dead_for(dead) < last.age - PAUSE / 2.0);
        (has_answered && burst.len() >= IN_A_ROW && first.age - last.age < GRACE)
            .then_some(Routine::Back)
    }

    /// True if a pod with the address that was called ended at about that time.
    fn was_ending(&self, failure: &Failure) -> bool {
        let ends = failure.asked().filter_map(address).flat_map(|asked| {
            let earlier = self.snapshot.earlier_vacancies.get(&asked);
            let last = self.snapshot.vacant_addresses.get(&asked);
            earlier.into_iter().flatten().chain(last)
        });
        // The event may be newer than the snapshot.
        ends.chain(&failure.gone_since).any(|ended| {
            let seconds = seconds_between(ended, &failure.time);
            seconds.is_some_and(|after| (-ENDING..LEARNT).contains(&after))
        })
    }

    /// True if all connects of this client fail, so that nothing shows that it ever reached the server.
    fn only_fails(&self, failure: &Failure) -> bool {
        self.failed_share(failure)
            .is_some_and(|failed| failed >= 1.0)
    }

    /// The share of this client's connects that failed in the window.
    fn failed_share(&self, failure: &Failure) -> Option<f64> {
        let ratios = &self.client(failure)?.figures.failure_ratio;
        ratios.get(Signal::Connect.name()).copied()
    }
}
