//! What the command line asks about, named as with kubectl.

use std::fmt;

use anyhow::Result;

use crate::{
    api::{Api, Resource, objects::Object},
    args::Args,
    error::refuse,
};

/// A type of object that can be a subject.
#[derive(Debug, PartialEq)]
pub struct Kind {
    pub name: &'static str,
    short: &'static str,
    pub resource: Resource,
}

pub const KINDS: [Kind; 8] = [
    Kind::new("pod", "po", Resource::PODS),
    Kind::new("node", "no", Resource::NODES),
    Kind::new("service", "svc", Resource::SERVICES),
    Kind::new(
        "deployment",
        "deploy",
        Resource("/apis/apps/v1", "deployments"),
    ),
    Kind::new(
        "statefulset",
        "sts",
        Resource("/apis/apps/v1", "statefulsets"),
    ),
    Kind::new("daemonset", "ds", Resource::DAEMONSETS),
    Kind::new("replicaset", "rs", Resource("/apis/apps/v1", "replicasets")),
    Kind::new("job", "job", Resource("/apis/batch/v1", "jobs")),
];
const POD: &Kind = &KINDS[0];

impl Kind {
    const fn new(name: &'static str, short: &'static str, resource: Resource) -> Self {
        Self {
            name,
            short,
            resource,
        }
    }

    /// The kind that kubectl calls so.
    pub fn named(word: &str) -> Option<&'static Self> {
        let word = word.to_ascii_lowercase().replace(".v1.", ".");
        let word = word
            .strip_suffix(".apps")
            .or(word.strip_suffix(".batch"))
            .unwrap_or(&word);
        KINDS
            .iter()
            .find(|kind| [kind.name, kind.short, kind.resource.1].contains(&word))
    }
}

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
        let (node, selector) = (args.value("--node"), args.value("--selector"));
        let mut namespace = args.value("--namespace");
        let mut named = read_names(args, api).await?;
        if let Some((kind, name)) = &mut named {
            if let Some((prefix, rest)) = name.split_once('/') {
                if prefix.is_empty() || rest.is_empty() || rest.contains('/') {
                    refuse!("{name} is no {}: use NAME or NAMESPACE/NAME", kind.name);
                }
                if let Some(other) = namespace.filter(|other| *other != prefix) {
                    refuse!("{name} is not in the namespace {other}");
                }
                (namespace, *name) = (Some(prefix), rest);
            }
            check_name(kind.name, name)?;
        }
        namespace.map_or(Ok(()), |name| check_name("namespace", name))?;
        node.map_or(Ok(()), |name| check_name("node", name))?;
        let or_default = namespace.unwrap_or(api.namespace()).to_owned();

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
            (Resource::SERVICES, None) => Self::Service { namespace, name },
            (_, None) => Self::Workload {
                kind,
                namespace,
                name,
            },
        }))
    }

    /// `None` for all namespaces.
    pub fn namespace(&self) -> Option<&str> {
        match self {
            Self::Pod { namespace, .. }
            | Self::Service { namespace, .. }
            | Self::Workload { namespace, .. }
            | Self::Namespace(namespace) => Some(namespace),
            Self::Selector { namespace, .. } => namespace.as_deref(),
            Self::Node(_) | Self::Cluster => None,
        }
    }

    pub fn is_on_one_node(&self) -> bool {
        matches!(self, Self::Pod { .. } | Self::Node(_))
    }

    /// True for the cluster, and for a Service, because its callers can be anywhere.
    pub fn is_on_all_nodes(&self) -> bool {
        matches!(self, Self::Cluster | Self::Service { .. })
    }
}

/// The kind of the subject, and its name, which may begin with a namespace.
async fn read_names<'a>(args: &'a Args, api: &Api) -> Result<Option<(&'static Kind, &'a str)>> {
    Ok(match (args.value("--pod"), &args.names[..]) {
        (Some(pod), []) => Some((POD, pod.strip_prefix("pod/").unwrap_or(pod))),
        (Some(pod), [other, ..]) => refuse!("{pod} and {other} are two pods"),
        (None, []) => None,
        (None, [first, second, ..]) => match Kind::named(first) {
            Some(kind) => Some((kind, second)),
            None => refuse!("{first} and {second} are two pods"),
        },
        // As in `kubectl get pods -l app=cart`.
        (None, [only]) if args.value("--selector").is_some() && Kind::named(only) == Some(POD) => {
            None
        }
        (None, [only]) => {
            let (prefix, name) = only.split_once('/').unwrap_or_default();
            match Kind::named(prefix) {
                Some(kind) if !is_existing_pod(args, api, prefix, name).await => Some((kind, name)),
                _ => Some((POD, only)),
            }
        }
    })
}

/// True if what reads as TYPE/NAME is also NAMESPACE/POD of a pod that exists.
async fn is_existing_pod(args: &Args, api: &Api, namespace: &str, name: &str) -> bool {
    namespace != "pod"
        && namespace.bytes().all(|byte| byte.is_ascii_lowercase())
        && is_name(name)
        && args
            .value("--namespace")
            .is_none_or(|named| named == namespace)
        && api
            .get::<Object>(&Resource::PODS.one(Some(namespace), name))
            .await
            .is_ok()
}

/// True for a Kubernetes name. Names become parts of URLs, words of commands and lines of recordings.
pub fn is_name(name: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    name.len() <= 253
        && name.starts_with(is_alphanumeric)
        && name
            .chars()
            .all(|c| is_alphanumeric(c) || c == '.' || c == '-')
}

fn check_name(kind: &str, name: &str) -> Result<()> {
    if !is_name(name) {
        refuse!("\"{name}\" is no name of a {kind}");
    }
    Ok(())
}
