//! The nodes without an answer, in words.

use std::collections::BTreeMap;

use tracer_model::nodes::Nodes;

use crate::words::{counted, list};

/// Most reasons that the text lists.
const REASONS: usize = 5;

/// What is not known for lack of their answers, one line for each reason.
pub fn missing(nodes: &Nodes) -> Vec<String> {
    let mut reasons: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for of in &nodes.unanswered {
        let state = if of.not_ready { " (NotReady)" } else { "" };
        reasons
            .entry(format!("{}{state}", of.reason))
            .or_default()
            .push(&of.node);
    }
    let mut reasons = Vec::from_iter(reasons);
    reasons.sort_by_key(|(_, nodes)| std::cmp::Reverse(nodes.len()));
    let others = reasons.split_off(reasons.len().min(REASONS));
    let others: Vec<&str> = others.into_iter().flat_map(|(_, nodes)| nodes).collect();
    reasons
        .extend((!others.is_empty()).then_some(("--output json has each reason".into(), others)));
    let line = |(reason, nodes): (String, Vec<&str>)| {
        format!("what happens on {}: {reason}", list(nodes.iter()))
    };
    let left_out = (!nodes.left_out.is_empty()).then(|| {
        format!(
            "what happens on {} that time or size did not allow to ask ({} were asked): {}",
            counted(nodes.left_out.len() as u64, "node", "nodes"),
            nodes.asked.len(),
            list(nodes.left_out.iter())
        )
    });
    reasons.into_iter().map(line).chain(left_out).collect()
}
