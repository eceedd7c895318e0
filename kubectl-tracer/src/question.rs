//! A subject with its pods and their nodes.

pub mod recorded;
mod selectors;
pub mod workload;

use std::collections::HashSet;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use tracer_model::{directory::Directory, question::Scope, typo};

use crate::{
    api::{
        Api, ApiError, Resource,
        objects::{EndpointSlice, Pod, Service},
    },
    directory,
    output::say,
    subject::{Kind, Subject, similar},
};

/// Above this, a node gets only the names of its own pods, so that the request stays short.
const MANY_PODS: usize = 20;

/// A pod of the subject.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Placed {
    /// `None` until the pod is scheduled.
    pub node: Option<String>,
    /// `NAMESPACE/NAME`. `None` for an endpoint that is not a pod.
    pub pod: Option<String>,
}

#[derive(Debug)]
pub struct Question {
    pub subject: Subject,
    pub pods: Vec<Placed>,
    /// `KIND/NS/NAME` of the workloads behind its Service. Their names show which deleted pods were its own.
    pub workloads: Vec<String>,
    /// What the judge needs to know of these pods.
    pub directory: Directory,
}

impl Question {
    /// Looks up the pods of the subject.
    pub async fn about(subject: Subject, api: &Api) -> Result<Self> {
        let (mut directory, mut workloads) = (Directory::default(), Vec::new());
        let mut selected = |pods: Result<Vec<Pod>, ApiError>| {
            let pods = pods.with_context(|| match &subject {
                Subject::Workload { kind, name, .. } => {
                    format!("cannot get the {} {name} with its pods", kind.name)
                }
                _ => format!("cannot list the pods for {subject}"),
            })?;
            ensure!(!pods.is_empty(), "found no pod for: {subject}");
            ensure!(
                pods.iter().any(|pod| pod.spec.node_name.is_some()),
                "no pod has a node yet for: {subject}"
            );
            directory = directory::of_pods(&pods);
            if matches!(subject, Subject::Namespace(_)) {
                directory.hosts.clear();
            }
            Ok(placed(&pods))
        };
        let pods = match &subject {
            Subject::Cluster => Vec::new(),
            Subject::Node(name) => vec![Placed {
                node: Some(name.clone()),
                pod: None,
            }],
            Subject::Pod {
                namespace,
                name,
                node,
            } => {
                let node = if let Some(node) = node {
                    node.clone()
                } else {
                    let (node, pod) = find_pod(api, namespace, name).await?;
                    directory = directory::of_pods(&[pod]);
                    node
                };
                vec![Placed {
                    node: Some(node),
                    pod: Some(format!("{namespace}/{name}")),
                }]
            }
            Subject::Service { namespace, name } => {
                let service = api
                    .get::<Service>(&Resource::SERVICES.one(Some(namespace), name))
                    .await;
                let service = service.with_context(|| format!("cannot get the Service {name}"))?;
                (directory, workloads) = tokio::join!(
                    directory::of_service(api, &service),
                    Box::pin(selectors::workloads(api, &service))
                );
                service_pods(api, namespace, name)
                    .await
                    .unwrap_or_else(|error| {
                        say(format!("the pods of the {subject} are not known: {error}"));
                        Vec::new()
                    })
            }
            Subject::Ingress {
                namespace,
                services,
                ..
            } => {
                let mut all = Vec::new();
                for name in services {
                    let pods = service_pods(api, namespace, name).await;
                    let pods = pods.with_context(|| {
                        format!("cannot find the pods of the Service {name} of the {subject}")
                    })?;
                    // Only a question about the Service itself finds out why.
                    if pods.is_empty() {
                        say(format!(
                            "the Service {name} of the {subject} has no pods, so this is only about it. All its Services: {}",
                            services.join(", ")
                        ));
                        let (namespace, name) = (namespace.clone(), name.clone());
                        return Box::pin(Self::about(Subject::Service { namespace, name }, api))
                            .await;
                    }
                    all.extend(pods);
                }
                unique(all)
            }
            Subject::Namespace(name) => {
                // The question includes all pods of the namespace, also the deleted ones.
                let pods = selected(list_pods(api, Some(name), "").await)?;
                unique(pods.into_iter().map(|placed| Placed {
                    pod: None,
                    ..placed
                }))
            }
            Subject::Selector {
                selector,
                namespace,
            } => selected(list_pods(api, namespace.as_deref(), selector).await)?,
            Subject::Workload {
                kind,
                namespace,
                name,
            } => {
                let pods = workload::pods(api, kind, namespace, name).await;
                let selections = match &pods {
                    Ok(pods) => selectors::services(api, namespace, pods).await,
                    Err(_) => Vec::new(),
                };
                let pods = selected(pods)?;
                directory.selections = selections;
                pods
            }
        };
        directory.needs_ready_pod =
            matches!(&subject, Subject::Workload { kind, .. } if !kind.name.ends_with("job"));
        Ok(Self {
            subject,
            pods,
            workloads,
            directory,
        })
    }

    /// The same for a timeline, whose subject may have been deleted. It has no pods then.
    pub async fn about_the_past(subject: Subject, api: &Api) -> Result<Self> {
        // The history has the names of pods, but not their labels.
        let has_name = !matches!(subject, Subject::Selector { .. } | Subject::Ingress { .. });
        match Self::about(subject.clone(), api).await {
            Err(error)
                if has_name
                    && matches!(error.downcast_ref(), None | Some(ApiError::NotFound(_))) =>
            {
                let hint = typo::hint(subject.similar(api).await);
                say(format!(
                    "nothing of the {subject} runs now, so the timeline looks for its name{hint}"
                ));
                Ok(Self {
                    subject,
                    pods: Vec::new(),
                    workloads: Vec::new(),
                    directory: Directory::default(),
                })
            }
            question => question,
        }
    }

    /// For the commands that one agent can answer: replaces a workload or a Service by its pod, if it has only one.
    pub async fn about_only_pod(self, api: &Api) -> Result<Self> {
        let pods = unique(self.pods.iter().filter_map(|placed| placed.pod.as_deref()));
        let (Subject::Workload { .. } | Subject::Service { .. }, &[pod]) =
            (&self.subject, &pods[..])
        else {
            return Ok(self);
        };
        let node = self
            .pods
            .iter()
            .find(|placed| placed.pod.as_deref() == Some(pod))
            .and_then(|placed| placed.node.clone());
        let (namespace, name) = pod.split_once('/').unwrap_or_default();
        Self::about(
            Subject::Pod {
                namespace: namespace.to_owned(),
                name: name.to_owned(),
                node,
            },
            api,
        )
        .await
    }

    /// The nodes of its pods.
    pub fn nodes(&self) -> Vec<String> {
        unique(self.pods.iter().filter_map(|placed| placed.node.clone()))
    }

    /// The question as arguments of `tracer report`.
    pub fn words(&self) -> Vec<String> {
        self.words_about(|_| true)
    }

    /// Those of them that one node gets.
    pub fn words_for(&self, node: &str) -> Vec<String> {
        self.words_about(|placed| {
            self.pods.len() <= MANY_PODS || placed.node.as_deref() == Some(node)
        })
    }

    fn words_about(&self, is_wanted: impl Fn(&Placed) -> bool) -> Vec<String> {
        let service = |namespace: &str, name: &str| format!("service={namespace}/{name}");
        let first = match &self.subject {
            Subject::Cluster => vec!["all".to_owned()],
            Subject::Node(name) => vec![format!("node={name}")],
            Subject::Namespace(name) => vec![format!("namespace={name}")],
            Subject::Service { namespace, name } => vec![service(namespace, name)],
            Subject::Ingress {
                namespace,
                services,
                ..
            } => services
                .iter()
                .map(|name| service(namespace, name))
                .collect(),
            Subject::Workload { .. } => Vec::from_iter(self.subject.lasting_word()),
            Subject::Pod { .. } | Subject::Selector { .. } => Vec::new(),
        };
        let workloads = self.workloads.iter().map(|of| format!("workload={of}"));
        let pods = self
            .pods
            .iter()
            .filter(|placed| is_wanted(placed))
            .filter_map(|placed| placed.pod.as_ref());
        unique(
            first
                .into_iter()
                .chain(workloads)
                .chain(pods.map(|pod| format!("pod={pod}"))),
        )
    }

    pub fn scope(&self) -> Scope {
        let words = self.words();
        let scope: Scope = words.iter().flat_map(|word| word.parse()).collect();
        scope.with(&self.directory)
    }
}

/// Each item once, in the order of the input.
pub fn unique<T: Clone + Eq + std::hash::Hash>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut seen = HashSet::new();
    items
        .into_iter()
        .filter(|item| seen.insert(item.clone()))
        .collect()
}

/// The node of a pod, and the pod.
async fn find_pod(api: &Api, namespace: &str, name: &str) -> Result<(String, Pod)> {
    let pod = match api
        .get::<Pod>(&Resource::PODS.one(Some(namespace), name))
        .await
    {
        Err(ApiError::NotFound(_)) => {
            bail!(
                "there is no pod {name} in the namespace {namespace}{} at {}. If the pod was deleted, name the node: --node NODE",
                typo::hint(instead_of_pod(api, namespace, name).await),
                api.name()
            )
        }
        pod => pod.with_context(|| format!("cannot find the node of pod {name}"))?,
    };
    pod.spec.node_name.clone().zip(Some(pod)).ok_or_else(|| {
        anyhow!(
            "pod {namespace}/{name} has no node yet. The reason is at the end of: kubectl describe pod {name} \
             --namespace={namespace}"
        )
    })
}

/// What the user may have meant by a pod that does not exist: another pod, a workload, another namespace, or a type instead of the namespace.
async fn instead_of_pod(api: &Api, namespace: &str, name: &str) -> Option<String> {
    let pods = api
        .first_page(&Resource::PODS.all(Some(namespace)), &[])
        .await;
    let pods: Vec<Pod> = pods.unwrap_or_default();
    if pods.is_empty() {
        let other = similar::namespace(api, namespace).await;
        return other.or_else(|| Kind::similar(namespace).map(|kind| format!("{kind}/{name}")));
    }
    let workloads = || pods.iter().filter_map(Pod::workload);
    let meant = |(_, own): &(&str, &str)| *own == name;
    let workload = workloads().find(meant).or_else(|| {
        let closest = typo::closest(name, workloads().map(|(_, own)| own))?;
        workloads().find(|(_, own)| *own == closest)
    });
    workload
        .map(|(kind, name)| format!("{}/{name}", kind.to_ascii_lowercase()))
        .or_else(|| typo::closest(name, pods.iter().map(|pod| &pod.metadata.name)).cloned())
}

async fn list_pods(
    api: &Api,
    namespace: Option<&str>,
    selector: &str,
) -> Result<Vec<Pod>, ApiError> {
    api.list(
        &Resource::PODS.all(namespace),
        &[("labelSelector", selector)],
    )
    .await
}

fn placed(pods: &[Pod]) -> Vec<Placed> {
    let placed = |pod: &Pod| Placed {
        node: pod.spec.node_name.clone(),
        pod: Some(pod.metadata.full_name()),
    };
    pods.iter().map(placed).collect()
}

/// The pods of a Service, first those that are not ready. Without EndpointSlices, its selector finds them.
pub async fn service_pods(api: &Api, namespace: &str, name: &str) -> Result<Vec<Placed>, ApiError> {
    let (path, label) = (
        Resource::ENDPOINT_SLICES.all(Some(namespace)),
        format!("kubernetes.io/service-name={name}"),
    );
    let slices: Vec<EndpointSlice> = match api.list(&path, &[("labelSelector", &label)]).await {
        Err(ApiError::Forbidden(_)) => Vec::new(),
        slices => slices?,
    };
    let mut endpoints: Vec<_> = slices
        .into_iter()
        .filter_map(|slice| slice.endpoints)
        .flatten()
        .collect();
    if endpoints.is_empty() {
        let selector = api
            .get::<Service>(&Resource::SERVICES.one(Some(namespace), name))
            .await?
            .spec
            .selector();
        return if selector.is_empty() {
            Ok(Vec::new())
        } else {
            Ok(placed(&list_pods(api, Some(namespace), &selector).await?))
        };
    }
    endpoints.sort_by_key(|endpoint| endpoint.conditions.ready != Some(false));
    Ok(unique(endpoints.into_iter().map(|endpoint| Placed {
        pod: endpoint.pod(),
        node: endpoint.node_name,
    })))
}
