//! Follows nodes for as long as a command runs. Each node runs one process for all that time, so a refresh costs the API server
//! no request.

pub mod cluster;
mod follow;
pub mod link;
pub mod one_node;
pub mod ramp;
mod shared;

use crate::{
    agents::Agents,
    ask::FURTHER_NODES,
    question::{Question, unique},
};

/// The nodes to follow, first those of the subject. A small cluster is followed completely, because causes and new pods may be
/// anywhere. `agents` must have all.
pub fn nodes(question: &Question, agents: &Agents) -> Vec<String> {
    let mut all = agents.nodes();
    if !question.subject.is_on_all_nodes() && all.len() > FURTHER_NODES {
        all.clear();
    }
    unique(question.nodes().into_iter().chain(all))
}
