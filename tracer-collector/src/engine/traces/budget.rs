//! Limits the traces that the agent starts by itself, so that no workload can keep tracing on.

use std::time::{Duration, Instant};

use tracer_model::trace::Target;

/// At most [`TRACES`] traces start in this time, and only one for the same calls.
const PERIOD: Duration = Duration::from_mins(5);
const TRACES: usize = 3;

/// The traces of the last period.
#[derive(Default)]
pub struct Budget(Vec<(Instant, Vec<Target>)>);

impl Budget {
    /// Notes that a user's trace of `others` has ended the latest automatic trace. The ended trace does not count against
    /// the budget, unless the user traces the same calls.
    pub fn interrupt(&mut self, others: &[Target]) {
        self.0
            .pop_if(|(_, own)| !own.iter().all(|target| others.contains(target)));
    }

    /// If a trace of these targets may start, counts it and returns true.
    pub fn allows(&mut self, targets: &[Target], now: Instant) -> bool {
        self.0
            .retain(|(started, _)| now.duration_since(*started) < PERIOD);
        let is_new = |target| self.0.iter().all(|(_, traced)| !traced.contains(target));
        let allows = self.0.len() < TRACES && targets.iter().any(is_new);
        if allows {
            self.0.push((now, targets.to_vec()));
        }
        allows
    }
}

#[cfg(test)]
mod tests {
    use tracer_model::trace::Kind;

    use super::*;

    /// How many traces start in an hour in which a call to this port is suggested each second.
    fn in_an_hour(port: impl Fn(u16) -> u16) -> usize {
        let (mut budget, start) = (Budget::default(), Instant::now());
        let starts = |second: &u16| {
            let target = Target {
                kind: Kind::Connects,
                client: None,
                pod: None,
                server: ([10, 0, 0, 1], port(*second)).into(),
            };
            budget.allows(&[target], start + Duration::from_secs((*second).into()))
        };
        (0..3600).filter(starts).count()
    }

    #[test]
    fn ever_new_failures_cannot_keep_tracing_on() {
        assert_eq!(in_an_hour(|second| second), 36);
    }

    #[test]
    fn a_lasting_failure_leaves_traces_for_others() {
        assert_eq!(in_an_hour(|_| 80), 12);
    }
}
