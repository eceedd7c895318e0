//! All that shows where the calls of a symptom fail, before any cause is looked for.

use super::{lookups::Lookups, next_hops::NextHops, past::Pasts, refusing, route::Routes, traced};
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::trace::{self, Traces};
use crate::symptoms::Symptom;

/// The indexes of all nodes.
pub struct Locator<'a> {
    cluster: Option<&'a Cluster<'a>>,
    routes: Option<Routes<'a>>,
    traces: Traces<'a>,
    lookups: Lookups<'a>,
    next_hops: NextHops<'a>,
    pasts: Pasts<'a>,
}

impl<'a> Locator<'a> {
    /// Builds them.
    pub fn of(nodes: &[Node<'a>], cluster: Option<&'a Cluster<'a>>) -> Self {
        let parts =
            (nodes.iter()).flat_map(|of| trace::Part::all(of.name, of.evidence.counters.snapshot));
        Self {
            cluster,
            routes: cluster.map(Routes::of),
            traces: parts.collect(),
            lookups: Lookups::of(nodes, cluster.map(Cluster::directory)),
            next_hops: NextHops::of(nodes),
            pasts: Pasts::of(nodes),
        }
    }

    /// Adds what they show to a symptom of this node.
    pub fn locate(&self, node: Node<'a>, symptom: &mut Symptom<'a>) {
        if let Some(routes) = &self.routes {
            routes.locate(node, symptom);
        }
        symptom.past = self.pasts.find(node.evidence, symptom);
        traced::locate(&self.traces, node.name, node.evidence, symptom);
        self.lookups.locate(node.name, symptom);
        self.next_hops.locate(node.name, symptom);
        refusing::locate(self.cluster, node, symptom);
    }
}
