//! All that shows where the calls of a symptom fail, before any cause is looked for.

use tracer_model::directory::Directory;

use super::{lookups::Lookups, next_hops::NextHops, traced};
use crate::evidence::cluster::Node;
use crate::evidence::trace::{self, Traces};
use crate::symptoms::Symptom;

/// The indexes of all nodes.
pub struct Locator<'a> {
    traces: Traces<'a>,
    lookups: Lookups<'a>,
    next_hops: NextHops<'a>,
}

impl<'a> Locator<'a> {
    /// Builds them.
    pub fn of(nodes: &[Node<'a>], directory: Option<&'a Directory>) -> Self {
        let parts =
            (nodes.iter()).flat_map(|of| trace::Part::all(of.name, of.evidence.counters.snapshot));
        Self {
            traces: parts.collect(),
            lookups: Lookups::of(nodes, directory),
            next_hops: NextHops::of(nodes),
        }
    }

    /// Adds what they show to a symptom of this node.
    pub fn locate(&self, node: Node<'a>, symptom: &mut Symptom<'a>) {
        traced::locate(&self.traces, node.name, node.evidence, symptom);
        self.lookups.locate(node.name, symptom);
        self.next_hops.locate(node.name, symptom);
    }
}
