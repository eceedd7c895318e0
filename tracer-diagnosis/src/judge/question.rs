//! What the judge is asked.

use tracer_model::question::Scope;

use crate::evidence::cluster::Node;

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
}
