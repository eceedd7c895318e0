//! What the command line asks about, named as with kubectl.

mod kind;
pub mod names;
pub mod similar;
mod syntax;

use std::fmt;

use anyhow::{Context as _, Result, bail};
use tracer_model::typo;

use self::names::Named;
pub use self::{
    kind::{KINDS, Kind},
    syntax::is_name,
};
use crate::{
    api::{Api, ApiError, Resource, objects::Ingress},
    args::Args,
    error::refuse,
};

#[derive(Clone, Debug, PartialEq)]
pub enum Subject {
    /// `node` is that of `--node`, for a pod that was deleted.
    Pod {
        namespace: String,
        name: String,
        node: Option<String>,
    },
    Node(String),
    Service {
        namespace: String,
        name: String,
    },
    /// One with several Services. It stands for their pods.
    Ingress {
        namespace: String,
        name: String,
        services: Vec<String>,
    },
    Workload {
        kind: &'static Kind,
        namespace: String,
        name: String,
    },
    /// Without a namespace: in all of them.
    Selector {
        selector: String,
        namespace: Option<String>,
    },
    Namespace(String),
    Cluster,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Pod {
                namespace, name, ..
            } => write!(f, "pod {namespace}/{name}"),
            Self::Node(name) => write!(f, "node {name}"),
            Self::Service { namespace, name } => write!(f, "Service {namespace}/{name}"),
            Self::Ingress {
                namespace, name, ..
            } => write!(f, "Ingress {namespace}/{name}"),
            Self::Workload {
                kind,
                namespace,
                name,
            } => write!(f, "{} {namespace}/{name}", kind.name),
            Self::Selector {
                selector,
                namespace: Some(name),
            } => write!(f, "pods with {selector} in namespace {name}"),
            Self::Selector {
                selector,
                namespace: None,
            } => write!(f, "pods with {selector} in all namespaces"),
            Self::Namespace(name) => write!(f, "namespace {name}"),
            Self::Cluster => f.write_str("the cluster"),
        }
    }
}

impl Subject {
    /// `None` if the command line has no subject.
    pub async fn read(args: &Args, api: &Api) -> Result<Option<Self>> {
        match Self::named(args, names::read(args, api).await?, api.namespace())? {
            Some(Self::Ingress {
                namespace, name, ..
            }) => Self::of_ingress(api, namespace, name).await.map(Some),
            subject => Ok(subject),
        }
    }

    /// Combines a name with the flags. It needs no cluster, so an Ingress has no Services yet.
    pub fn named(args: &Args, named: Named, default_namespace: &str) -> Result<Option<Self>> {
        let (node, selector) = (args.value("--node"), args.value("--selector"));
        let mut namespace = args.value("--namespace");
        let mut named = match named {
            Named::Nothing => None,
            Named::One(kind, name) => Some((kind, name)),
            Named::All(kind) => match kind.resource {
                Resource::NODES | Resource::NAMESPACES => return Ok(Some(Self::Cluster)),
                Resource::PODS => {
                    namespace = namespace.or(Some(default_namespace));
                    None
                }
                _ => refuse!("which {0}? Name one, as in {0}/NAME", kind.name),
            },
        };
        if let Some((kind, name)) = &mut named {
            if let Some((prefix, rest)) = name.split_once('/') {
                if prefix.is_empty() || rest.is_empty() || rest.contains('/') {
                    refuse!("{name} is no {}: use NAME or NAMESPACE/NAME", kind.name);
                }
                if let Some(other) = namespace.filter(|other| *other != prefix) {
                    let meant = Kind::similar(prefix).map(|kind| format!("{kind}/{rest}"));
                    refuse!(
                        "{name} is not in the namespace {other}, and {prefix} is no type{}",
                        typo::hint(meant)
                    );
                }
                (namespace, *name) = (Some(prefix), rest);
            }
            check_name(kind.name, name)?;
        }
        namespace.map_or(Ok(()), |name| check_name("namespace", name))?;
        node.map_or(Ok(()), |name| check_name("node", name))?;
        let or_default = namespace.unwrap_or(default_namespace).to_owned();

        let is_everywhere = args.is_on("--all-namespaces");
        if selector.is_some() || is_everywhere {
            if named.is_some() || node.is_some() {
                refuse!("-A and -l cannot be combined with a name or with --node");
            }
            return Ok(Some(selector.map_or(Self::Cluster, |selector| {
                Self::Selector {
                    selector: selector.to_owned(),
                    namespace: (!is_everywhere).then_some(or_default),
                }
            })));
        }
        let Some((kind, name)) = named else {
            let whole = namespace.map(|name| Self::Namespace(name.to_owned()));
            return Ok(node.map(|name| Self::Node(name.to_owned())).or(whole));
        };
        let (namespace, name) = (or_default, name.to_owned());
        Ok(Some(match (kind.resource, node) {
            (Resource::PODS, node) => Self::Pod {
                namespace,
                name,
                node: node.map(str::to_owned),
            },
            (Resource::NODES, Some(node)) if node != name => {
                refuse!("{name} and {node} are two nodes")
            }
            (Resource::NODES, _) => Self::Node(name),
            (_, Some(_)) => refuse!(
                "--node cannot be combined with a {}. For a deleted pod: --pod NAMESPACE/NAME",
                kind.name
            ),
            (Resource::NAMESPACES, None) => Self::Namespace(name),
            (Resource::SERVICES, None) => Self::Service { namespace, name },
            (Resource::INGRESSES, None) => Self::Ingress {
                namespace,
                name,
                services: Vec::new(),
            },
            (_, None) => Self::Workload {
                kind,
                namespace,
                name,
            },
        }))
    }

    async fn of_ingress(api: &Api, namespace: String, name: String) -> Result<Self> {
        let ingress = api
            .get::<Ingress>(&Resource::INGRESSES.one(Some(&namespace), &name))
            .await;
        if let Err(error @ ApiError::NotFound(_)) = &ingress {
            let meant = similar::object(api, Resource::INGRESSES, &namespace, &name).await;
            bail!(
                "cannot get the Ingress {name}: {error}{}",
                typo::hint(meant)
            );
        }
        let mut services = ingress
            .with_context(|| format!("cannot get the Ingress {name}"))?
            .services();
        services.retain(|name| is_name(name));
        Ok(match &services[..] {
            [] => bail!("the Ingress {namespace}/{name} leads to no Service"),
            [only] => Self::Service {
                namespace,
                name: only.clone(),
            },
            _ => Self::Ingress {
                namespace,
                name,
                services,
            },
        })
    }

    /// What the user may have meant, if its pods were not found.
    pub async fn similar(&self, api: &Api) -> Option<String> {
        let (resource, name) = match self {
            Self::Pod { name, .. } => (Resource::PODS, name),
            Self::Service { name, .. } => (Resource::SERVICES, name),
            Self::Workload { kind, name, .. } => (kind.resource, name),
            _ => return similar::namespace(api, self.namespace()?).await,
        };
        similar::object(api, resource, self.namespace()?, name).await
    }

    /// The word by which the pod or the workload is recognised after its pods were deleted, or replaced.
    pub fn lasting_word(&self) -> Option<String> {
        match self {
            Self::Pod {
                namespace, name, ..
            } => Some(format!("pod={namespace}/{name}")),
            Self::Workload {
                kind,
                namespace,
                name,
            } => Some(format!("workload={}/{namespace}/{name}", kind.name)),
            _ => None,
        }
    }

    /// `None` for all namespaces.
    pub fn namespace(&self) -> Option<&str> {
        match self {
            Self::Pod { namespace, .. }
            | Self::Service { namespace, .. }
            | Self::Ingress { namespace, .. }
            | Self::Workload { namespace, .. }
            | Self::Namespace(namespace) => Some(namespace),
            Self::Selector { namespace, .. } => namespace.as_deref(),
            Self::Node(_) | Self::Cluster => None,
        }
    }

    pub fn is_on_one_node(&self) -> bool {
        matches!(self, Self::Pod { .. } | Self::Node(_))
    }

    /// True for the cluster, and for Services, because their callers can be anywhere.
    pub fn is_on_all_nodes(&self) -> bool {
        matches!(
            self,
            Self::Cluster | Self::Service { .. } | Self::Ingress { .. }
        )
    }
}

fn check_name(kind: &str, name: &str) -> Result<()> {
    if !is_name(name) {
        refuse!("\"{name}\" is no name of a {kind}");
    }
    Ok(())
}
