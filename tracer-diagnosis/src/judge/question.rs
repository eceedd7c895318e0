//! What the judge is asked.

use tracer_model::question::Scope;

use crate::evidence::cluster::Node;
use crate::symptoms::Symptom;

/// A question, in the terms of the nodes that answered.
pub struct Question<'a> {
    /// What it is about.
    pub scope: &'a Scope,
    /// The node that it is about, or that has the only pod that it is about.
    pub home: Option<Node<'a>>,
}

impl Question<'_> {
    /// True if this is that node.
    pub fn is_home(&self, node: Node) -> bool {
        self.home.is_some_and(|home| home.name == node.name)
    }

    /// True if a symptom of this node belongs to an earlier pod with the name that was asked for.
    pub(super) fn is_of_earlier_pod(&self, node: Node, symptom: &Symptom) -> bool {
        let Some(pod) = self.scope.only_pod().filter(|_| self.scope.is_one_pod()) else {
            return false;
        };
        // Ages are compared, because the clocks of the nodes may differ.
        let lifetime = self.home.and_then(|home| {
            let created = home.evidence.lives.recreated(pod)?;
            Some(home.evidence.counters.age(created)).filter(|age| *age > 0.0)
        });
        let is_own = symptom.pod == Some(pod);
        let is_older = lifetime
            .zip(symptom.last())
            .is_some_and(|(lifetime, last)| node.evidence.counters.age(last) > lifetime);
        is_own && (symptom.is_pod_replaced || self.home.is_some() && !self.is_home(node))
            || is_older && (is_own || symptom.called_pod() == Some(pod))
    }
}
