//! The last changes of the Services, endpoints and policies that were read because of failures. This needs no request.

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
/// The API server's clock is assumed to be at most this far ahead.
const SKEW: Duration = Duration::from_mins(1);

pub(super) fn all(answers: &Answers) -> Vec<(SystemTime, Object, Action)> {
    let blocked = answers
        .known
        .values()
        .filter_map(|answer| answer.blocked.as_ref());
    let mut changes: Vec<_> = blocked
        .flat_map(|traffic| traffic.changes.clone())
        .collect();
    for Lease { holder, since, .. } in answers
        .known
        .values()
        .filter_map(|answer| answer.leases.latest())
    {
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
        // If the object has no timestamp, `since` is the time at which it was read.
        if spec.since > *since && spec.since != spec.read {
            let object = Object::Service { service: service() };
            changes.push((spec.since - ROUNDING, object, Action::Changed));
        }
        if let Some(backends) = endpoints
            .as_ref()
            .filter(|backends| backends.was_updated && backends.since != backends.read)
        {
            let object = Object::Endpoints {
                service: service(),
                ready: backends.ready,
            };
            changes.push((backends.since - ROUNDING, object, Action::Changed));
        }
    }
    // The writer of an object can choose its timestamps, so those in the future are dropped.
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
    let writes = writes.filter(|entry| {
        entry
            .fields_v1
            .iter()
            .any(|fields| fields.0.get("f:spec").is_some())
    });
    let written = writes
        .filter_map(|entry| entry.time.as_ref().map(times::at))
        .max();
    [
        (created, Action::Created),
        (written.filter(|_| written > created), Action::Changed),
    ]
    .into_iter()
    .filter_map(|(time, action)| Some((time?, object.clone(), action)))
    .collect()
}
