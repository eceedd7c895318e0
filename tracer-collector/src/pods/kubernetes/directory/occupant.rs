//! The pod at an address, and when it is worth another request to see whether that pod is still there.

use std::time::{Duration, Instant, SystemTime};

use tracer_common::tcp::Outcome;
use tracer_model::facts::PodLife;

use super::objects::{self, PodObject};
use crate::pods::kubernetes::times::after;

/// An answer younger than this counts as read for the current failure.
const FRESH: Duration = Duration::from_millis(500);
/// How often a pod that is being deleted is read again.
const ENDING: Duration = Duration::from_secs(5);
/// A pod that still exists this long after its grace period is stuck, as on a node that is down.
const STUCK: Duration = Duration::from_secs(10);
/// Connects that fail in the same way within this time do not cause another request.
const SAME_FAILURE: Duration = Duration::from_secs(30);

/// What the API server has shown at an address.
#[derive(Clone, Debug, Default)]
pub(super) enum Occupant {
    /// The server was not asked for pods.
    #[default]
    Unknown,
    /// No pod has the address, and it is not known to be in a range for pods.
    Nobody,
    /// The address is meant for pods, but no pod has had it since this time.
    Vacant(SystemTime),
    /// A pod, with the end of its grace period if it is being deleted.
    Pod(Box<PodLife>, Option<SystemTime>),
}

impl Occupant {
    /// `is_of_pods`: the address is in a node's range for pods.
    pub fn of(pods: &[PodObject], is_of_pods: bool) -> Self {
        let running = pods.iter().filter(|pod| !objects::is_over(pod));
        match running.max_by_key(|pod| &pod.metadata.creation_timestamp) {
            Some(pod) => objects::life(pod)
                .filter(|life| !life.addresses.is_empty())
                .map_or(Self::Unknown, |life| {
                    Self::Pod(
                        life.into(),
                        pod.metadata.deletion_timestamp.as_ref().map(after),
                    )
                }),
            None if is_of_pods || !pods.is_empty() => Self::Vacant(SystemTime::now()),
            None => Self::Nobody,
        }
    }
}

/// The occupant of one address over time.
#[derive(Default)]
pub(super) struct Occupancy {
    pub occupant: Occupant,
    /// When a connect last timed out or was unreachable, and when one was last refused.
    failed: [Option<Instant>; 2],
    /// True if connects have begun to fail since the last answer.
    is_doubted: bool,
}

impl Occupancy {
    /// Takes a new answer.
    pub fn update(&mut self, found: Occupant) {
        self.is_doubted = false;
        self.occupant = match (&self.occupant, found) {
            (Occupant::Vacant(since), Occupant::Nobody | Occupant::Vacant(_)) => {
                Occupant::Vacant(*since)
            }
            (Occupant::Pod(..), Occupant::Nobody) => Occupant::Vacant(SystemTime::now()),
            (_, found) => found,
        };
    }

    /// Notes how a connect has ended. `age` is the age of the answer when the connect began. A pod that ends first refuses
    /// connects, and later does not answer them.
    pub fn note(&mut self, result: Outcome, age: Duration, now: Instant) {
        let is_refused = match result {
            Outcome::Refused => true,
            Outcome::Timeout | Outcome::Unreachable => false,
            _ => return,
        };
        let last = self.failed[usize::from(is_refused)].replace(now);
        self.is_doubted |= age >= FRESH && last.is_none_or(|last| now >= last + SAME_FAILURE);
    }

    /// True if the pod may have ended since an answer of this age.
    pub fn may_have_ended(&self, age: Duration) -> bool {
        let Occupant::Pod(_, end) = &self.occupant else {
            return false;
        };
        self.is_doubted
            || age >= ENDING && end.is_some_and(|end| SystemTime::now() < end + STUCK + age)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pod_is_read_again_once_for_each_new_kind_of_failure() {
        let mut known = Occupancy::default();
        for (result, expected) in [
            (Outcome::Reset, false),
            (Outcome::Refused, true),
            (Outcome::Refused, false),
            (Outcome::Timeout, true),
            (Outcome::Unreachable, false),
        ] {
            known.update(Occupant::Pod(Box::default(), None));
            known.note(result, ENDING, Instant::now());
            assert_eq!(known.may_have_ended(ENDING), expected, "{result:?}");
        }
        known.update(Occupant::Nobody);
        assert!(matches!(known.occupant, Occupant::Vacant(_)));
    }

    #[test]
    fn terminating_pod_is_read_again_unless_it_is_stuck() {
        let (mut known, now) = (Occupancy::default(), SystemTime::now());
        known.update(Occupant::Pod(Box::default(), Some(now)));
        assert!(known.may_have_ended(ENDING) && !known.may_have_ended(FRESH));
        known.update(Occupant::Pod(Box::default(), Some(now - 2 * STUCK)));
        assert!(!known.may_have_ended(ENDING));
    }
}
