//! What a question is about.

use std::collections::BTreeSet;

use super::{subject::Subject, workload};
use crate::{event::Peer, flow::Side, peer_counts::Datagrams};

/// All that a question is about.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    is_all: bool,
    node: Option<String>,
    namespace: Option<String>,
    /// An Ingress has several.
    services: BTreeSet<String>,
    workload: Option<String>,
    pods: BTreeSet<String>,
}

impl FromIterator<Subject> for Scope {
    fn from_iter<T: IntoIterator<Item = Subject>>(subjects: T) -> Self {
        let mut scope = Self::default();
        for subject in subjects {
            match subject {
                Subject::All => scope.is_all = true,
                Subject::Node(name) => scope.node = Some(name),
                Subject::Namespace(name) => scope.namespace = Some(name),
                Subject::Service(name) => drop(scope.services.insert(name)),
                Subject::Workload(name) => scope.workload = Some(name),
                Subject::Pod(name) => drop(scope.pods.insert(name)),
            }
        }
        scope
    }
}

impl Scope {
    /// True if everything on this node is asked for.
    pub fn has_node(&self, node: &str) -> bool {
        self.is_all || self.node() == Some(node)
    }

    /// True if it is about a pod, a workload or a Service.
    pub fn is_specific(&self) -> bool {
        !self.is_all && self.node.is_none() && self.namespace.is_none()
    }

    /// True if the question goes to every node.
    pub fn asks_all_nodes(&self) -> bool {
        self.is_all || !self.services.is_empty()
    }

    /// True if this pod is asked for.
    pub fn has_pod(&self, pod: &str) -> bool {
        let namespace = pod.split_once('/').map(|(namespace, _)| namespace);
        self.pods.contains(pod)
            || namespace.is_some() && namespace == self.namespace.as_deref()
            || (self.workload.as_ref()).is_some_and(|of| workload::is_named_like_pod_of(of, pod))
    }

    /// True if these calls went to a Service that is asked for.
    pub fn is_called(&self, peer: &Peer) -> bool {
        (peer.service.as_ref()).is_some_and(|of| self.services.contains(of))
    }

    /// True if these calls reached for a pod or the node that is asked for.
    pub fn is_server(&self, peer: &Peer) -> bool {
        peer.pod.as_deref().is_some_and(|pod| self.has_pod(pod))
            || self.node.is_some() && peer.node == self.node
    }

    /// The pods that are asked for by name.
    pub fn pods(&self) -> impl Iterator<Item = &str> {
        self.pods.iter().map(String::as_str)
    }

    /// The node, if one is asked for.
    pub fn node(&self) -> Option<&str> {
        self.node.as_deref()
    }

    /// The namespace, if one is asked for.
    pub fn namespace(&self) -> Option<&str> {
        self.namespace.as_deref()
    }

    /// The Services that are asked for.
    pub const fn services(&self) -> &BTreeSet<String> {
        &self.services
    }

    /// The Service, if exactly one is asked for.
    pub fn service(&self) -> Option<&str> {
        let only = self.services.first().filter(|_| self.services.len() == 1);
        only.map(String::as_str)
    }

    /// The pod, if nothing else is asked for.
    pub fn only_pod(&self) -> Option<&str> {
        let has_more = self.is_all
            || self.pods.len() > 1
            || self.node.is_some()
            || self.namespace.is_some()
            || !self.services.is_empty();
        self.pods.first().filter(|_| !has_more).map(String::as_str)
    }

    /// True if it is about one pod itself, and not about a workload with one pod.
    pub fn is_one_pod(&self) -> bool {
        self.only_pod().is_some() && self.workload.is_none()
    }

    /// `KIND/NS/NAME` of the workload, if one is asked for.
    pub fn workload_name(&self) -> Option<&str> {
        self.workload
            .as_deref()
            .filter(|_| self.services.is_empty())
    }

    /// True if these datagrams are the subject's. A Service has only those that its pods serve.
    pub fn has_datagrams(&self, datagrams: &Datagrams) -> bool {
        match datagrams.side {
            Side::Client => self.has_pod(&datagrams.pod) && self.service().is_none(),
            Side::Server => self.has_pod(&datagrams.pod),
        }
    }

    /// The pods of the workload or the selector that is asked for.
    pub fn workload(&self) -> Option<&BTreeSet<String>> {
        Some(&self.pods).filter(|pods| pods.len() > 1 && self.service().is_none())
    }
}
