//! The changes of a story. Each node has chosen them for the cause that it knew, so a better cause rules some of them out,
//! as it does in a verdict.

use std::collections::HashSet;

use tracer_model::history::{PathChange, Ties};

use super::join::Member;
use crate::evidence::hop::Hop;

/// Most changes that a story lists.
const MOST: usize = 5;

/// Those of a fault's findings. The first has the cause.
pub(super) fn of<'a>(
    root: &'a Member,
    others: impl Iterator<Item = &'a Member<'a>>,
) -> Vec<PathChange> {
    let is_observed = root.ties().rank == Ties::EXPLAINED;
    let is_on_way = [Hop::ClientNode, Hop::Network, Hop::ServerNode]
        .into_iter()
        .any(|hop| root.is_at(hop));
    let is_routine = |of: &PathChange| matches!(&*of.kind, "endpoints" | "pod");
    let fits = |of: &PathChange| match &*of.kind {
        "service" | "endpoints" | "pod" => !is_on_way,
        // An older agent has not recorded the kind.
        "" => false,
        _ => !root.is_at(Hop::ServerPod) && !root.is_at(Hop::Name),
    };
    let mut all: Vec<&PathChange> = root.course.changed.iter().collect();
    for member in others.filter(|of| !of.is_effect) {
        let is_informed = !is_observed || member.ties().cause == root.ties().cause;
        all.extend(
            member
                .course
                .changed
                .iter()
                .filter(|of| is_informed || fits(of)),
        );
    }
    all.sort_by_key(|of| is_routine(of));
    if is_observed && all.first().is_some_and(|of| !is_routine(of)) {
        all.retain(|of| !is_routine(of));
    }
    let mut known = HashSet::new();
    all.into_iter()
        .filter(|of| known.insert(&of.what))
        .take(MOST)
        .cloned()
        .collect()
}
