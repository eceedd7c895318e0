//! The groups of a sample, ready to be compared.

use tracer_model::{
    facts::{QueryGroup, QueryResult, QuerySample},
    flow::Side,
};

use super::class::Class;
use crate::evidence::cluster::Node;
use crate::symptoms::lookups::Property;

/// A sample, and the node of its pod.
pub(super) type Placed<'a> = (Node<'a>, &'a QuerySample);

/// Queries that are alike, in one sample.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    pub node: Node<'a>,
    pub sample: &'a QuerySample,
    pub group: &'a QueryGroup,
    /// True if they fail in the way that is looked at.
    pub fails: bool,
}

impl<'a> Row<'a> {
    /// Those that fail in this way, or could and do not.
    pub fn all((node, sample): Placed<'a>, class: Class) -> impl Iterator<Item = Self> {
        let is_compared = move |of: &&QueryGroup| match (class, Class::of(of.result)) {
            // For other types, these results are not told from usual ones.
            (Class::Empty | Class::Contradicted, _) if of.qtype != "A" => {
                of.result == QueryResult::Answer
            }
            // An answer without records is small.
            (Class::Truncated, _) if of.over_tcp || of.result == QueryResult::Negative => false,
            (_, other @ Some(Class::Errors | Class::Waits)) => other == Some(class),
            _ => true,
        };
        (sample.groups.iter().filter(is_compared)).map(move |group| Self {
            node,
            sample,
            group,
            fails: class.has(group),
        })
    }

    /// The server that gets them. `None` if it has no name here.
    pub fn place(&self) -> Option<Property<'a>> {
        match self.sample.side {
            Side::Server => Some(Property::Replica(&self.sample.pod)),
            Side::Client => self.group.peer.map(Property::Server),
        }
    }
}
