//! The words of a question, as `tracer report` takes them.

use std::{fmt, str::FromStr};

/// One thing that a question is about. Pods and Services are `NS/NAME`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// `all`: the whole cluster.
    All,
    /// `node=NAME`.
    Node(String),
    /// `namespace=NAME`.
    Namespace(String),
    /// `service=NS/NAME`.
    Service(String),
    /// `pod=NS/NAME`.
    Pod(String),
    /// `workload=KIND/NS/NAME`: all pods that it has had.
    Workload(String),
}

impl FromStr for Subject {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        match word.split_once('=') {
            None if word == "all" => Ok(Self::All),
            Some(("node", name)) => Ok(Self::Node(name.into())),
            Some(("namespace", name)) => Ok(Self::Namespace(name.into())),
            Some(("service", name)) if name.contains('/') => Ok(Self::Service(name.into())),
            Some(("pod", name)) if name.contains('/') => Ok(Self::Pod(name.into())),
            Some(("workload", name)) if name.contains('/') => Ok(Self::Workload(name.into())),
            _ => Err("use all, node=NAME, namespace=NAME, service=NS/NAME or pod=NS/NAME".into()),
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("all"),
            Self::Node(name) => write!(f, "node={name}"),
            Self::Namespace(name) => write!(f, "namespace={name}"),
            Self::Service(name) => write!(f, "service={name}"),
            Self::Pod(name) => write!(f, "pod={name}"),
            Self::Workload(name) => write!(f, "workload={name}"),
        }
    }
}
