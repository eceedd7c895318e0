//! How many events an agent may create. All agents together must not flood the API server when DNS fails in the whole
//! cluster.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// The least time between two events for the same pod and cause.
pub const PAUSE: Duration = tracer_diagnosis::notice::RENEWAL;
/// Events that an agent may create at once.
const BURST: f64 = 10.0;
/// Time after which it may create one more.
const REFILL: Duration = Duration::from_mins(1);

/// A token bucket, and when each pod had its last event.
pub struct Limits {
    /// By the pod's namespace and name, and the cause. Includes refused events.
    last: HashMap<[String; 3], Instant>,
    left: f64,
    refilled: Instant,
}

impl Limits {
    pub fn new(now: Instant) -> Self {
        Self {
            last: HashMap::new(),
            left: BURST,
            refilled: now,
        }
    }

    /// True if the pod may have an event with this cause now.
    pub fn allow(&mut self, namespace: &str, name: &str, cause: &str, now: Instant) -> bool {
        self.last.retain(|_, at| now.duration_since(*at) < PAUSE);
        let new = now.duration_since(self.refilled).as_secs_f64() / REFILL.as_secs_f64();
        self.left = (self.left + new).min(BURST);
        self.refilled = now;
        self.left >= 1.0 && !self.last.contains_key(&key(namespace, name, cause))
    }

    /// Counts an event that the server has accepted.
    pub fn count(&mut self, namespace: &str, name: &str, cause: &str, now: Instant) {
        self.left -= 1.0;
        self.postpone(namespace, name, cause, now);
    }

    /// Ends the pod's pause, because an event that says "over" must not stay when the fault returns.
    pub fn release(&mut self, namespace: &str, name: &str, cause: &str) {
        self.last.remove(&key(namespace, name, cause));
    }

    /// Lets the pod wait as after an event, because the server has refused this one. That takes nothing from the others.
    pub fn postpone(&mut self, namespace: &str, name: &str, cause: &str, now: Instant) {
        self.last.insert(key(namespace, name, cause), now);
    }
}

fn key(namespace: &str, name: &str, cause: &str) -> [String; 3] {
    [namespace, name, cause].map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_has_one_event_for_a_cause_in_ten_minutes() {
        let start = Instant::now();
        let mut limits = Limits::new(start);
        assert!(limits.allow("shop", "cart", "dns", start));
        limits.count("shop", "cart", "dns", start);
        let soon = start + Duration::from_secs(599);
        assert!(!limits.allow("shop", "cart", "dns", soon));
        assert!(limits.allow("shop", "cart", "drops", soon));
        assert!(limits.allow("shop", "db", "dns", soon));
        assert!(limits.allow("shop", "cart", "dns", start + PAUSE));
    }

    #[test]
    fn events_are_rate_limited_per_node() {
        let start = Instant::now();
        let mut limits = Limits::new(start);
        let mut created = 0;
        for second in 0..3600 {
            let now = start + Duration::from_secs(second);
            for pod in 0..250 {
                let name = pod.to_string();
                if limits.allow("shop", &name, "dns", now) {
                    limits.count("shop", &name, "dns", now);
                    created += 1;
                }
            }
        }
        assert!((60..=70).contains(&created), "{created}");
        assert!(limits.last.len() <= 20, "{}", limits.last.len());
    }
}
