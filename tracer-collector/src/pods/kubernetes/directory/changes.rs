//! When the Services, endpoints and policies that failures have led to last changed. This takes no request.

use std::time::{Duration, SystemTime};

use k8s_openapi::api::networking::v1::NetworkPolicy;
use tracer_model::change::{Action, Object};

use super::{
    answers::Answers,
    lease::{Holder, Lease},
    objects,
    policy::{Direction, concerns},
};
use crate::pods::kubernetes::times;

/// The times of leases are rounded up by this much.
const ROUNDING: Duration = Duration::from_secs(1);
/// The API server's clock is at most so much ahead.
const SKEW: Duration = Duration::from_mins(1);

pub(super) fn all(answers: &Answers) -> Vec<(SystemTime, Object, Action)> {
    let blocked = answers.known.values().filter_map(|of| of.blocked.as_ref());
    let mut changes: Vec<_> = blocked.flat_map(|of| of.changes.clone()).collect();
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
        changes.push((
            *since - ROUNDING,
            Object::Service { service: service() },
            Action::Created,
        ));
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

/// The creation of a policy, and the last write of its `spec`.
pub(super) fn of_policy(
    NetworkPolicy { metadata, spec }: &NetworkPolicy,
) -> Vec<(SystemTime, Object, Action)> {
    let (Some(policy), Some(spec)) = (objects::full_name(metadata), spec) else {
        return Vec::new();
    };
    let object = Object::NetworkPolicy {
        policy,
        ingress: concerns(spec, Direction::Ingress),
        egress: concerns(spec, Direction::Egress),
    };
    let created = metadata.creation_timestamp.as_ref().map(times::at);
    let writes = metadata.managed_fields.iter().flatten();
    let writes = writes.filter(|of| of.fields_v1.iter().any(|of| of.0.get("f:spec").is_some()));
    let written = writes
        .filter_map(|of| of.time.as_ref().map(times::at))
        .max();
    [
        (created, Action::Created),
        (written.filter(|_| written > created), Action::Changed),
    ]
    .into_iter()
    .filter_map(|(time, action)| Some((time?, object.clone(), action)))
    .collect()
}
