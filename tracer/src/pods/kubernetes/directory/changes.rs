//! When the Services that failures have led to, and their endpoints, last changed. This takes no request.

use std::time::{Duration, SystemTime};

use tracer_model::change::{Action, Object};

use super::{
    answers::Answers,
    lease::{Holder, Lease},
};

/// The times of leases are rounded up by this much.
const ROUNDING: Duration = Duration::from_secs(1);
/// The API server's clock is at most so much ahead.
const SKEW: Duration = Duration::from_mins(1);

pub(super) fn all(answers: &Answers) -> Vec<(SystemTime, Object, Action)> {
    let mut changes = Vec::new();
    for Lease { holder, since, .. } in answers.known.values().filter_map(|of| of.leases.latest()) {
        let Holder::Service {
            name,
            endpoints,
            spec,
        } = holder
        else {
            continue;
        };
        let service = || name.clone();
        // Without a time in the object, `since` is that of the reading.
        if spec.since > *since && spec.since != spec.read {
            let object = Object::Service { service: service() };
            changes.push((spec.since - ROUNDING, object, Action::Changed));
        }
        if let Some(of) = endpoints
            .as_ref()
            .filter(|of| of.was_updated && of.since != of.read)
        {
            let object = Object::Endpoints {
                service: service(),
                ready: of.ready,
            };
            changes.push((of.since - ROUNDING, object, Action::Changed));
        }
    }
    // Whoever writes an object can choose its times.
    let latest = SystemTime::now() + SKEW;
    changes.retain(|(time, ..)| *time <= latest);
    changes
}
