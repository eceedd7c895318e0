//! A fault is no older than the object that has it. Counters and the history know objects by name and address, so their start may
//! be that of a deleted one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use tracer_model::change::{Action, Object as Changed};
use tracer_model::directory::Directory;
use tracer_model::owner::workload_by_name;
use tracer_model::question::Scope;

use super::Incident;
use crate::causes::diagnoses::Seen;
use crate::causes::explanation::{Blame, Object};
use crate::evidence::{Evidence, hop::Hop};
use crate::symptoms::Symptom;
use crate::thresholds::AGENT_NOTICES;
use crate::words::seconds_between;

impl Incident<'_> {
    /// When its policy, Service or workload, or the pods that fail, were created, if that was after `start`.
    pub fn recreated(
        &self,
        directory: &Directory,
        scope: &Scope,
        start: SystemTime,
    ) -> Option<SystemTime> {
        let seen = self.counted().into_iter().flat_map(|of| &of.fault.seen);
        // Behind a Service, only the server's node may know the pod.
        let parts = self.parts.iter().chain(&self.unasked);
        let servers: BTreeSet<&str> = parts
            .flat_map(|of| of.fault.symptoms().filter_map(server))
            .collect();
        let servers = servers
            .iter()
            .map(|pod| workload(directory, pod))
            .min()
            .flatten();
        // `None` is the least: one symptom without a new object keeps the start.
        let created = seen.map(|of| created(directory, of, servers)).min()?;
        let created = created.max(self.oldest_pod_created(directory, start));
        let created = created.filter(|at| seconds_between(start, *at) > AGENT_NOTICES);
        created.max(self.asked_pod_created(scope).filter(|at| start < *at))
    }

    /// The creation of the pod that is asked for, if these are its own failures.
    fn asked_pod_created(&self, scope: &Scope) -> Option<SystemTime> {
        let pod = scope.only_pod().filter(|_| scope.is_one_pod())?;
        let (node, _) = self.seen().find(|(_, of)| of.symptom.pod == Some(pod))?;
        node.evidence.lives.created(pod)
    }

    /// The creation of the oldest pod that fails, if all are younger than `start`. The history joins the failures of new pods to a
    /// finding of earlier ones, even after a pause of minutes. Only a pod that replaces another continues its failures.
    fn oldest_pod_created(&self, directory: &Directory, start: SystemTime) -> Option<SystemTime> {
        let mut pods = BTreeMap::new();
        for part in self.counted() {
            let evidence = part.node.evidence;
            for symptom in part.fault.symptoms() {
                let pod = symptom.pod.filter(|_| !symptom.is_pod_replaced)?;
                // The facts lack a ready pod that only serves the failing calls.
                let created =
                    (evidence.lives.created(pod)).or_else(|| evidence.counters.created(pod));
                let created = created.filter(|at| start < *at)?;
                pods.insert(pod, (created, evidence));
            }
        }
        let is_successor = |pod: &str, evidence: &Evidence| {
            let workload = workload_by_name(pod);
            let mut lives = evidence.facts().lifecycle.pods.iter();
            is_of_rollout(directory, pod)
                || workload.is_some()
                    && lives.any(|life| {
                        life.deleted.is_some()
                            && life.pod != pod
                            && workload_by_name(&life.pod) == workload
                    })
        };
        let all = pods.into_iter();
        all.map(|(pod, (created, evidence))| (!is_successor(pod, evidence)).then_some(created))
            .min()?
    }

    /// The first failure from this time on. `None` if its event may be missing.
    pub fn first_after(&self, time: SystemTime) -> Option<SystemTime> {
        let mut firsts = Vec::new();
        for (node, Seen { symptom, .. }) in self.seen() {
            let counters = &node.evidence.counters;
            let earlier = symptom.events.only(|of| of.time < time);
            if counters.age(time) > counters.snapshot.window_seconds
                || earlier.iter().any(|of| of.count > 1)
            {
                return None;
            }
            firsts.extend(
                symptom
                    .events
                    .iter()
                    .map(|of| of.time)
                    .find(|at| *at >= time),
            );
        }
        firsts.into_iter().min()
    }
}

/// Since when all objects exist that the cause of a symptom needs. `servers`: that time for the incident's servers.
fn created(
    directory: &Directory,
    Seen { symptom, cause, .. }: &Seen,
    servers: Option<SystemTime>,
) -> Option<SystemTime> {
    let creation = |is_it: &dyn Fn(&Changed) -> bool| {
        let all = directory.changes.iter();
        let own = all.filter(|of| of.action == Action::Created && is_it(&of.object));
        own.map(|of| *of.time).min()
    };
    let policy = creation(
        &|of| matches!(of, Changed::NetworkPolicy { policy, .. } if cause.objects.contains(&Object::Name(policy))),
    );
    let called = symptom.service();
    let service =
        || creation(&|of| matches!(of, Changed::Service { service } if Some(&**service) == called));
    let of_hop = match cause.hop {
        Some(Hop::Service) => service(),
        Some(Hop::ServerPod) => servers,
        Some(Hop::ClientPod | Hop::Name) => symptom.pod.and_then(|pod| workload(directory, pod)),
        _ => None,
    };
    policy.max(of_hop).filter(|_| cause.blame > Blame::Nobody)
}

fn server<'a>(symptom: &Symptom<'a>) -> Option<&'a str> {
    symptom
        .called_pod()
        .or(symptom.pod.filter(|_| symptom.is_server_end))
}

/// The creation of the oldest known pod of this one's workload. `None` after a rollout, which continues the same workload.
fn workload(directory: &Directory, pod: &str) -> Option<SystemTime> {
    let own = directory.pod(pod)?;
    let pods = directory.pods.iter();
    let replicas = pods.filter(|of| {
        of.pod == pod
            || of.deleted.is_none() && of.workload.is_some() && of.workload == own.workload
    });
    replicas
        .map(|of| *of.created)
        .min()
        .filter(|_| !is_of_rollout(directory, pod))
}

fn is_of_rollout(directory: &Directory, pod: &str) -> bool {
    directory.changes.iter().any(|change| {
        matches!(change.object, Changed::Workload { .. })
            && change.pods.iter().any(|new| new == pod)
    })
}
