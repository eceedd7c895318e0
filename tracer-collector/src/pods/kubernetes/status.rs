//! The status of a pod, and the stage of its life that it shows.

use std::{
    net::IpAddr,
    time::{Duration, SystemTime},
};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{self, ObjectMeta};
use serde::Deserialize;
use tracer_model::time::Time;
use tracer_model::{event::Unready, facts::PodLife};

use super::{
    names::is_plain,
    times::{after, at},
};

/// The kubelet writes a pod's first conditions within this time of its `startTime`.
const FIRST_STATUS: Duration = Duration::from_secs(1);
/// The reasons for which a container waits in a normal start.
const STARTING: [&str; 2] = ["ContainerCreating", "PodInitializing"];

/// Part of PodStatus v1.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PodStatus {
    pub phase: Option<String>,
    #[serde(rename = "podIP")]
    pub pod_ip: Option<String>,
    #[serde(rename = "podIPs")]
    pub pod_ips: Option<Vec<Ip>>,
    #[serde(rename = "hostIP")]
    pub host_ip: Option<String>,
    /// Since Kubernetes 1.28.
    #[serde(rename = "hostIPs")]
    pub host_ips: Option<Vec<Ip>>,
    pub start_time: Option<v1::Time>,
    pub conditions: Option<Vec<Condition>>,
    pub init_container_statuses: Option<Vec<Container>>,
    pub container_statuses: Option<Vec<Container>>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Condition {
    pub r#type: String,
    pub status: String,
    pub reason: Option<String>,
    pub last_transition_time: Option<v1::Time>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Container {
    pub name: Option<String>,
    #[serde(rename = "containerID")]
    pub id: Option<String>,
    pub ready: Option<bool>,
    pub started: Option<bool>,
    #[serde(rename = "restartCount")]
    pub restarts: Option<u32>,
    #[serde(default)]
    pub state: ContainerState,
    #[serde(default, rename = "lastState")]
    pub last_state: ContainerState,
}

impl Container {
    /// The current run, or the last one.
    pub fn run(&self) -> Option<&Run> {
        self.state
            .running
            .as_ref()
            .or(self.state.terminated.as_ref())
    }
}

#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct ContainerState {
    pub running: Option<Run>,
    pub terminated: Option<Run>,
    pub waiting: Option<Waiting>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Waiting {
    pub reason: Option<String>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Run {
    pub started_at: Option<v1::Time>,
    pub finished_at: Option<v1::Time>,
    pub exit_code: Option<i32>,
    pub reason: Option<String>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Ip {
    pub ip: Option<String>,
}

impl PodStatus {
    fn condition(&self, name: &str, status: &str) -> Option<&Condition> {
        self.conditions
            .iter()
            .flatten()
            .find(|condition| condition.r#type == name && condition.status == status)
    }

    fn since(&self, name: &str, status: &str) -> Option<SystemTime> {
        self.condition(name, status)?
            .last_transition_time
            .as_ref()
            .map(after)
    }

    pub fn containers(&self) -> impl Iterator<Item = &Container> {
        self.init_container_statuses
            .iter()
            .chain(&self.container_statuses)
            .flatten()
    }

    fn has_lost_readiness(&self) -> bool {
        let times = self.start_time.as_ref().zip(self.since("Ready", "False"));
        times.is_some_and(|(start, unready)| unready > after(start) + FIRST_STATUS)
    }

    /// True once all containers have exited with success, as those of a Job do.
    fn is_complete(&self) -> bool {
        self.condition("Ready", "False")
            .is_some_and(|condition| condition.reason.as_deref() == Some("PodCompleted"))
    }

    fn is_troubled(&self) -> bool {
        let has_failed = |container: &Container| {
            let waits = container
                .state
                .waiting
                .as_ref()
                .and_then(|waiting| waiting.reason.as_deref());
            container.restarts > Some(0)
                || waits.is_some_and(|reason| !STARTING.contains(&reason))
                || container
                    .state
                    .terminated
                    .as_ref()
                    .is_some_and(|run| run.exit_code != Some(0))
        };
        self.containers().any(has_failed)
            || self.has_lost_readiness() && !self.is_complete()
            || self.condition("PodScheduled", "False").is_some()
    }

    /// What keeps the pod from being ready while its containers run.
    pub fn unready(&self) -> Option<Unready> {
        let condition = self.condition("Ready", "False")?;
        let running = || {
            self.containers()
                .filter(|container| container.state.running.is_some())
        };
        running().next()?;
        Some(if self.condition("Initialized", "False").is_some() {
            Unready::InitContainer
        } else if running().any(|container| container.started == Some(false)) {
            Unready::StartupProbe
        } else if running().any(|container| container.ready == Some(false)) {
            if self.has_lost_readiness() {
                Unready::ProbeFails
            } else {
                Unready::ProbePending
            }
        } else if condition.reason.as_deref() == Some("ReadinessGatesNotReady") {
            Unready::Gate
        } else {
            self.condition("ContainersReady", "True")?;
            Unready::Node
        })
    }
}

/// The stages of a pod's life. `None` for names that no API server accepts.
pub(super) fn life(
    metadata: &ObjectMeta,
    subdomain: Option<&str>,
    status: Option<&PodStatus>,
    addresses: Vec<IpAddr>,
) -> Option<PodLife> {
    let namespace = metadata
        .namespace
        .as_deref()
        .filter(|value| is_plain(value, 63))?;
    let named = |name: &str| is_plain(name, 253).then(|| format!("{namespace}/{name}"));
    // `deletionTimestamp` is the end of the grace period.
    let grace = Duration::from_secs(
        metadata
            .deletion_grace_period_seconds
            .unwrap_or_default()
            .unsigned_abs(),
    );
    let deleted = metadata
        .deletion_timestamp
        .as_ref()
        .and_then(|end| at(end).checked_sub(grace));
    Some(PodLife {
        pod: named(metadata.name.as_deref()?)?,
        addresses,
        service: subdomain.and_then(named),
        created: Time::seconds(at(metadata.creation_timestamp.as_ref()?)),
        ready: status
            .and_then(|of| of.since("Ready", "True"))
            .map(Time::seconds),
        deleted: deleted.map(Time::seconds),
        // The containers of a deleted pod are stopped, and may exit with any code.
        troubled: deleted.is_none() && status.is_some_and(PodStatus::is_troubled),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const START: &str = "2026-01-01T00:00:00Z";
    const LATER: &str = "2026-01-01T00:05:00Z";

    fn status(since: &str, reason: &str, other: (&str, &str), container: &Value) -> PodStatus {
        let ready = json!({"type": "Ready", "status": "False", "reason": reason, "lastTransitionTime": since});
        let conditions = [ready, json!({"type": other.0, "status": other.1})];
        serde_json::from_value(
            json!({"startTime": START, "conditions": conditions, "containerStatuses": [container]}),
        )
        .unwrap()
    }

    #[test]
    fn status_shows_why_a_pod_is_not_ready() {
        let (ready, unready) = (("ContainersReady", "True"), ("ContainersReady", "False"));
        for (since, reason, other, started, expected) in [
            (
                START,
                "",
                ("Initialized", "False"),
                true,
                Unready::InitContainer,
            ),
            (START, "", unready, false, Unready::StartupProbe),
            (START, "", unready, true, Unready::ProbePending),
            (LATER, "", unready, true, Unready::ProbeFails),
            (START, "ReadinessGatesNotReady", ready, true, Unready::Gate),
            (LATER, "", ready, true, Unready::Node),
        ] {
            let container =
                json!({"state": {"running": {}}, "started": started, "ready": other == ready});
            let status = status(since, reason, other, &container);
            assert_eq!(status.unready(), Some(expected));
            assert_eq!(status.is_troubled(), since == LATER);
        }
    }

    #[test]
    fn crashes_and_missing_images_are_no_normal_start() {
        for (container, expected) in [
            (
                json!({"state": {"waiting": {"reason": "ContainerCreating"}}}),
                false,
            ),
            (
                json!({"state": {"waiting": {"reason": "ErrImagePull"}}}),
                true,
            ),
            (json!({"state": {"terminated": {"exitCode": 1}}}), true),
            (json!({"state": {"running": {}}, "restartCount": 1}), true),
        ] {
            assert_eq!(
                status(START, "", ("", ""), &container).is_troubled(),
                expected,
                "{container}"
            );
        }
    }

    #[test]
    fn finished_job_has_no_trouble() {
        let container = json!({"state": {"terminated": {"exitCode": 0}}});
        assert!(!status(LATER, "PodCompleted", ("", ""), &container).is_troubled());
    }

    #[test]
    fn deletion_begins_one_grace_period_before_its_timestamp() {
        for (grace, expected) in [(300, START), (1_i64 << 40, "1970-01-01T00:00:00Z")] {
            let metadata = json!({
                "namespace": "shop", "name": "db-0", "creationTimestamp": START,
                "deletionTimestamp": LATER, "deletionGracePeriodSeconds": grace,
            });
            let life = life(
                &serde_json::from_value(metadata).unwrap(),
                None,
                None,
                Vec::new(),
            );
            assert_eq!(life.unwrap().deleted.unwrap().to_string(), expected);
        }
    }
}
