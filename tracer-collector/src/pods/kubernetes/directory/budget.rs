//! How often an agent may ask the API server. In an incident all agents of a cluster ask at the same time, so the larger the
//! cluster is, the less each of them asks.

use std::{
    collections::VecDeque,
    hash::{BuildHasher as _, RandomState},
    sync::Arc,
    time::{Duration, Instant},
};

use tracer_model::owner::Owner;

/// Most requests at once, with up to 200 nodes. All agents of a larger cluster together send as many as 200 agents do.
const BURST: f64 = 8.0;
/// An agent may save at least this many requests, however large the cluster is, so that some are left to other owners.
const LEAST: f64 = 3.0;
/// An owner whose failures led to this many of the last questions leaves half of the requests to the others.
const MANY: usize = BURST as usize / 2;
/// Time between two requests after that, with up to 200 nodes.
const INTERVAL: Duration = Duration::from_secs(1);
/// The same for each node of a larger cluster: all agents together send 200 requests a second.
const INTERVAL_PER_NODE: Duration = Duration::from_millis(5);
/// Pause after a failed request. Each further failure doubles it.
const PAUSE: Duration = Duration::from_secs(10);
const LONGEST_PAUSE: Duration = Duration::from_mins(10);
/// A cluster whose size is not known may be this large.
pub(super) const UNKNOWN_SIZE: usize = 1000;

/// Shows that at least one request is left.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offer {
    /// Requests that are kept for urgent questions of owners that seldom ask.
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
        // After a pause, no other owner waits.
        let reserve = if is_drawn { 0.0 } else { most / 2.0 };
        (!is_paused && self.left >= 1.0).then_some(Offer { reserve })
    }

    /// Takes a request because of a failure of this owner. False if those that are left are kept for other questions.
    pub fn take(&mut self, offer: Offer, asker: &Arc<Owner>, is_urgent: bool) -> bool {
        let own = self.askers.iter().filter(|of| *of == asker).count();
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

    /// Corrects the one request that was taken for a question to the number that it has needed.
    pub fn settle(&mut self, requests: u32) {
        self.left += 1.0 - f64::from(requests);
    }

    /// The server does not answer: it is left alone for a while.
    pub fn pause(&mut self, now: Instant) {
        // Not all agents come back at the same time.
        self.paused_until = Some(now + self.pause.mul_f64(0.5 + random()));
        self.pause = (2 * self.pause).min(LONGEST_PAUSE);
    }

    /// The server answers.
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
        // Something fails on each node all the time, for a pod after another.
        let pods: Vec<Arc<Owner>> = (0..9).map(|n| Owner::new("a", &n.to_string())).collect();
        let mut asked = |seconds: u64| {
            let now = now + Duration::from_secs(seconds);
            let pod = &pods[seconds as usize % pods.len()];
            let asked = budgets.iter_mut().map(|of| of.ask(pod, Some(NODES), now));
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
