//! Decides which Events a question is about. Events outlive their pods, so those of replaced pods count too.

use std::collections::{HashMap, HashSet};

use anyhow::{Context as _, Result};
use serde::Deserialize;
use tracer_diagnosis::notice::Target;

use super::read::{Metadata, Report};
use crate::{
    api::{
        Api, ApiError, Resource,
        objects::{Object, Workload},
    },
    question::service_pods,
    subject::Subject,
};

/// The characters of the random parts in the names of pods.
const GENERATED: &str = "bcdfghjklmnpqrstvwxz2456789";

#[derive(Deserialize)]
struct Pod {
    metadata: Metadata,
}

pub struct Scope<'a> {
    subject: &'a Subject,
    /// The present pods of a workload, a Service or a selector, `NS/NAME`.
    members: HashSet<String>,
    /// The uid of each pod that exists. `None` if that is not known.
    existing: Option<HashMap<String, String>>,
}

impl<'a> Scope<'a> {
    /// Without Events, it needs no request.
    pub async fn of(api: &Api, subject: &'a Subject, has_events: bool) -> Result<Self> {
        let mut scope = Self {
            subject,
            members: HashSet::new(),
            existing: None,
        };
        if has_events {
            scope.members = members(api, subject)
                .await
                .with_context(|| format!("cannot find the pods of {subject}"))?;
            scope.existing = existing(api, subject).await.ok();
        }
        Ok(scope)
    }

    /// True if the question is about this Event. Notes whether its pod is gone.
    pub fn takes(&self, report: &mut Report) -> bool {
        let uid = self.existing.as_ref().map(|all| all.get(&report.pod));
        report.is_pod_gone = uid.is_some_and(|uid| uid != Some(&report.uid));
        let is_member = self.members.contains(&report.pod);
        match self.subject {
            Subject::Pod { .. } | Subject::Namespace(_) | Subject::Cluster => true,
            Subject::Node(node) => report.node.as_ref() == Some(node),
            Subject::Selector { .. } => is_member,
            Subject::Workload {
                kind,
                namespace,
                name,
            } => {
                let suffix = report.pod.strip_prefix(&format!("{namespace}/{name}-"));
                is_member
                    || report.is_pod_gone && suffix.is_some_and(|of| is_generated(kind.name, of))
            }
            Subject::Service { namespace, name } => {
                let hits = &report.notice.hits;
                is_member && hits.is_empty()
                    || hits.iter().any(|hit| match &hit.to {
                        Target::Service(called) => called.as_ref() == format!("{namespace}/{name}"),
                        Target::Pod(called) => self.members.contains(called.as_ref()),
                        Target::ThisPod => is_member,
                        _ => false,
                    })
            }
        }
    }
}

async fn members(api: &Api, subject: &Subject) -> Result<HashSet<String>, ApiError> {
    let selector = match subject {
        Subject::Selector { selector, .. } => selector.clone(),
        Subject::Workload {
            kind,
            namespace,
            name,
        } => {
            let workload: Workload = api.get(&kind.resource.one(Some(namespace), name)).await?;
            workload.spec.selector.text()
        }
        Subject::Service { namespace, name } => {
            // The Events of its callers count even if it was deleted.
            let pods = service_pods(api, namespace, name).await.unwrap_or_default();
            return Ok(pods.into_iter().filter_map(|of| of.pod).collect());
        }
        _ => String::new(),
    };
    if selector.is_empty() {
        return Ok(HashSet::new());
    }
    let path = Resource::PODS.all(subject.namespace());
    let pods: Vec<Object> = api.list(&path, &[("labelSelector", &selector)]).await?;
    Ok(pods.iter().map(|pod| pod.metadata.full_name()).collect())
}

async fn existing(api: &Api, subject: &Subject) -> Result<HashMap<String, String>, ApiError> {
    let fields = match subject {
        Subject::Pod { name, .. } => format!("metadata.name={name}"),
        Subject::Node(name) => format!("spec.nodeName={name}"),
        _ => String::new(),
    };
    let path = Resource::PODS.all(subject.namespace());
    let pods: Vec<Pod> = api.list(&path, &[("fieldSelector", &fields)]).await?;
    let entry = |Pod { metadata: mut of }| {
        // The Events of a static pod have this as their uid.
        let uid = of.annotations.remove("kubernetes.io/config.mirror");
        (
            format!("{}/{}", of.namespace, of.name),
            uid.unwrap_or(of.uid),
        )
    };
    Ok(pods.into_iter().map(entry).collect())
}

/// True if a workload of this kind gives its pods such a suffix.
fn is_generated(kind: &str, suffix: &str) -> bool {
    let is_random = |part: &str| part.chars().all(|c| GENERATED.contains(c));
    let is_last = |part: &str| part.len() == 5 && is_random(part);
    let is_number = |part: &str| part.parse::<u32>().is_ok();
    match (kind, suffix.split_once('-')) {
        ("deployment", Some((hash, last))) => hash.len() > 5 && is_random(hash) && is_last(last),
        ("job", Some((index, last))) => is_number(index) && is_last(last),
        ("statefulset", None) => is_number(suffix),
        ("job" | "daemonset" | "replicaset", None) => is_last(suffix),
        _ => false,
    }
}
