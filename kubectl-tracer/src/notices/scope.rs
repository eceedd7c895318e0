//! Decides which Events a question is about. Events outlive their pods, so those of replaced pods count too.

use std::collections::{HashMap, HashSet};

use anyhow::{Context as _, Result};
use serde::Deserialize;
use tracer_diagnosis::notice::Target;
use tracer_model::question::is_named_like_pod_of;

use super::read::{Metadata, Report};
use crate::{
    api::{Api, ApiError, Resource, objects::Object},
    question::{service_pods, workload},
    subject::Subject,
};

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
                let workload = format!("{}/{namespace}/{name}", kind.name);
                is_member || report.is_pod_gone && is_named_like_pod_of(&workload, &report.pod)
            }
            Subject::Service { .. } | Subject::Ingress { .. } => {
                let (hits, namespace) = (
                    &report.notice.hits,
                    self.subject.namespace().unwrap_or_default(),
                );
                is_member && hits.is_empty()
                    || hits.iter().any(|hit| match &hit.to {
                        Target::Service(called) => services(self.subject)
                            .iter()
                            .any(|name| called.as_ref() == format!("{namespace}/{name}")),
                        Target::Pod(called) => self.members.contains(called.as_ref()),
                        Target::ThisPod => is_member,
                        _ => false,
                    })
            }
        }
    }
}

fn services(subject: &Subject) -> &[String] {
    match subject {
        Subject::Service { name, .. } => std::slice::from_ref(name),
        Subject::Ingress { services, .. } => services,
        _ => &[],
    }
}

async fn members(api: &Api, subject: &Subject) -> Result<HashSet<String>, ApiError> {
    let mut members = HashSet::new();
    match subject {
        Subject::Selector {
            selector,
            namespace,
        } => {
            let path = Resource::PODS.all(namespace.as_deref());
            let pods: Vec<Object> = api.list(&path, &[("labelSelector", selector)]).await?;
            members.extend(pods.iter().map(|pod| pod.metadata.full_name()));
        }
        Subject::Workload {
            kind,
            namespace,
            name,
        } => {
            let pods = workload::pods(api, kind, namespace, name).await?;
            members.extend(pods.iter().map(|pod| pod.metadata.full_name()));
        }
        _ => {
            for name in services(subject) {
                // The Events of its callers count even if it was deleted.
                let pods = service_pods(api, subject.namespace().unwrap_or_default(), name).await;
                members.extend(pods.unwrap_or_default().into_iter().filter_map(|of| of.pod));
            }
        }
    }
    Ok(members)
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
