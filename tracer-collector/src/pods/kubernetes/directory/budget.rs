//! How often an agent may ask the API server. In an incident all agents of a cluster ask at the same time, so the larger the
//! cluster is, the less each of them asks.

use std::{
    collections::VecDeque,
    hash::{BuildHasher as _, RandomState},
    sync::Arc,
    time::{Duration, Instant},
};

use tracer_model::owner::Owner;

/// The most requests in a burst, in a cluster of up to 200 nodes. In a larger cluster, all agents together send as many as
/// 200 agents would.
const BURST: f64 = 8.0;
/// An agent may save up at least this many requests, however large the cluster is, so that one owner's failures cannot use
/// all of them.
const LEAST: f64 = 3.0;
/// If an owner's failures caused this many of the last questions, half of the requests are reserved for other owners.
const MANY: usize = BURST as usize / 2;
/// Time between two requests after the burst, in a cluster of up to 200 nodes.
const INTERVAL: Duration = Duration::from_secs(1);
/// In a larger cluster, the time between two requests is this much per node. All agents together then send 200 requests a
/// second.
const INTERVAL_PER_NODE: Duration = Duration::from_millis(5);
/// Pause after a failed request. Each further failure doubles it.
const PAUSE: Duration = Duration::from_secs(10);
const LONGEST_PAUSE: Duration = Duration::from_mins(10);
/// The number of nodes that is assumed if the cluster's size is not known.
pub(super) const UNKNOWN_SIZE: usize = 1000;

/// Shows that at least one request is left.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offer {
    /// Requests that are reserved for urgent questions of owners that seldom ask.
    reserve: f64,
}

/// The requests that are left.
#[derive(Debug)]
pub(super) struct Budget {
    left: f64,
    at: Instant,
    /// When a request was last wanted, whether or not one was left.
    wanted: Option<Instant>,
    /// The owners whose failures led to the last questions.
    askers: VecDeque<Arc<Owner>>,
    paused_until: Option<Instant>,
    pause: Duration,
}

impl Budget {
    pub fn new(now: Instant) -> Self {
        Self {
            left: BURST,
            at: now,
            wanted: None,
            askers: VecDeque::with_capacity(BURST as usize),
            paused_until: None,
            pause: PAUSE,
        }
    }

    /// Notes that a request is wanted. `None` if there is none left.
    pub fn offer(&mut self, nodes: Option<usize>, now: Instant) -> Option<Offer> {
        let nodes = nodes.unwrap_or(UNKNOWN_SIZE) as u32;
        let interval = INTERVAL.max(INTERVAL_PER_NODE * nodes);
        let elapsed = now.saturating_duration_since(self.at);
        // The share of this agent may be less than one request.
        let burst = BURST * INTERVAL.as_secs_f64() / interval.as_secs_f64();
        let most = burst.max(LEAST);
        self.left = (self.left + elapsed.as_secs_f64() / interval.as_secs_f64()).min(most);
        self.at = now;
        let wanted = self.wanted.replace(now);
        let was_idle = wanted.is_none_or(|at| now.saturating_duration_since(at) >= interval);
        let is_drawn = was_idle && burst < most;
        if is_drawn {
            // Chance decides which agents ask at once. The others follow one after another.
            self.left = self.left.min(burst + random());
        }
        let is_paused = self.paused_until.is_some_and(|until| now < until);
        // After an idle time, no other owner is waiting, so nothing is reserved.
        let reserve = if is_drawn { 0.0 } else { most / 2.0 };
        (!is_paused && self.left >= 1.0).then_some(Offer { reserve })
    }

    /// Takes a request for a failure of this owner. Returns false if the remaining requests are reserved for other
    /// questions.
    pub fn take(&mut self, offer: Offer, asker: &Arc<Owner>, is_urgent: bool) -> bool {
        let own = self.askers.iter().filter(|owner| *owner == asker).count();
        let reserved = if own >= MANY || !is_urgent {
            offer.reserve
        } else {
            0.0
        };
        if self.left < 1.0 + reserved {
            return false;
        }
        self.left -= 1.0;
        if self.askers.len() == BURST as usize {
            self.askers.pop_front();
        }
        self.askers.push_back(asker.clone());
        true
    }

    /// Charges the number of requests that a question really needed. `take` has charged only one.
    pub fn settle(&mut self, requests: u32) {
        self.left += 1.0 - f64::from(requests);
    }

    /// Stops requests for a while, because the server does not answer.
    pub fn pause(&mut self, now: Instant) {
        // The pause is random, so that not all agents resume at the same time.
        self.paused_until = Some(now + self.pause.mul_f64(0.5 + random()));
        self.pause = (2 * self.pause).min(LONGEST_PAUSE);
    }

    /// Ends the pause, because the server answers.
    pub fn resume(&mut self) {
        self.paused_until = None;
        self.pause = PAUSE;
    }
}

/// A random number from 0 to 1.
pub(super) fn random() -> f64 {
    RandomState::new().hash_one(0) as f64 / u64::MAX as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Budget {
        fn ask(&mut self, asker: &Arc<Owner>, nodes: Option<usize>, now: Instant) -> bool {
            let offer = self.offer(nodes, now);
            offer.is_some_and(|offer| self.take(offer, asker, true))
        }
    }

    fn taken(budget: &mut Budget, asker: &Arc<Owner>, nodes: usize, now: Instant) -> usize {
        let mut all = 0..1000;
        all.position(|_| !budget.ask(asker, Some(nodes), now))
            .unwrap()
    }

    #[test]
    fn api_budget_allows_a_burst_then_one_request_per_second() {
        let now = Instant::now();
        let mut budget = Budget::new(now);
        let pods: Vec<Arc<Owner>> = (0..3).map(|n| Owner::new("a", &n.to_string())).collect();
        // One pod leaves half to the others.
        assert_eq!(taken(&mut budget, &pods[0], 10, now), 4);
        assert_eq!(taken(&mut budget, &pods[1], 10, now), 4);
        let later = now + Duration::from_secs(3);
        assert_eq!(taken(&mut budget, &pods[2], 10, later), 3);
        budget.settle(3);
        let later = later + Duration::from_secs(3);
        assert_eq!(taken(&mut budget, &pods[2], 10, later), 1);
    }

    #[test]
    fn agents_of_a_large_cluster_ask_less() {
        const NODES: usize = 10_000;
        let now = Instant::now();
        let mut budgets: Vec<Budget> = (0..NODES).map(|_| Budget::new(now)).collect();
        // Something fails on each node all the time, each second for another pod.
        let pods: Vec<Arc<Owner>> = (0..9).map(|n| Owner::new("a", &n.to_string())).collect();
        let mut asked = |seconds: u64| {
            let now = now + Duration::from_secs(seconds);
            let pod = &pods[seconds as usize % pods.len()];
            let asked = budgets
                .iter_mut()
                .map(|budget| budget.ask(pod, Some(NODES), now));
            asked.map(usize::from).sum::<usize>()
        };
        let at_once = asked(0);
        assert!((1400..1800).contains(&at_once), "{at_once}");
        let in_a_minute: usize = (1..=60).map(asked).sum();
        assert!((11_000..13_000).contains(&in_a_minute), "{in_a_minute}");
    }

    #[test]
    fn one_pod_may_ask_in_a_cluster_of_any_size() {
        for nodes in [1, 500, 1000, 10_000] {
            let now = Instant::now();
            let mut budget = Budget::new(now);
            let pod = Owner::new("a", "b");
            let hour = (0..3600).map(|second| now + Duration::from_secs(second));
            let asked = hour.filter(|at| budget.ask(&pod, Some(nodes), *at));
            let (asked, expected) = (asked.count(), 3600 * 200 / nodes.max(200));
            assert!(asked.abs_diff(expected) <= 10, "{nodes}: {asked}");
        }
    }

    #[test]
    fn rarely_failing_pod_gets_api_budget_in_a_large_cluster() {
        let now = Instant::now();
        let mut budget = Budget::new(now);
        let pod = Owner::new("a", "b");
        let minutes = (0..1000).map(|minute| now + Duration::from_secs(60 * minute));
        let asked = minutes.filter(|at| budget.ask(&pod, Some(10_000), *at));
        // By chance, about 160.
        let asked = asked.count();
        assert!((80..260).contains(&asked), "{asked}");
    }

    #[test]
    fn requests_pause_after_a_server_failure() {
        let now = Instant::now();
        let mut budget = Budget::new(now);
        let pod = Owner::new("a", "b");
        budget.pause(now);
        assert!(!budget.ask(&pod, Some(10), now + PAUSE / 3));
        assert!(budget.ask(&pod, Some(10), now + 2 * PAUSE));
        budget.pause(now);
        assert!(!budget.ask(&pod, Some(10), now + PAUSE));
        budget.resume();
        assert!(budget.ask(&pod, Some(10), now));
    }
}
