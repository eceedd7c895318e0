//! Which traces an observation has. Each is whole or absent: a part of one would make the other packets look lost.

use crate::{question::Scope, trace::Trace};

/// Keeps those that fit, first those of the question. Returns how many it has removed that the question may need.
pub(super) fn shorten(traces: &mut Vec<Trace>, scope: &Scope, mut capacity: usize) -> u64 {
    let mut ranked: Vec<(usize, Trace)> = traces.drain(..).enumerate().collect();
    ranked.sort_by_cached_key(|(_, trace)| (!is_asked(trace, scope), trace.automatic));
    let mut removed = 0;
    ranked.retain(|(_, trace)| {
        let sightings: usize = trace.ways.iter().map(|way| way.sightings.len()).sum();
        let rest = capacity.checked_sub(trace.packets() + trace.watches.len() + sightings);
        removed += u64::from(rest.is_none() && is_asked(trace, scope));
        rest.map(|rest| capacity = rest).is_some()
    });
    ranked.sort_by_key(|(place, _)| *place);
    traces.extend(ranked.into_iter().map(|(_, trace)| trace));
    removed
}

/// Only the client's node knows the client, so a trace without one may belong to any question.
fn is_asked(trace: &Trace, scope: &Scope) -> bool {
    let mut clients = (trace
        .watches
        .iter()
        .filter_map(|of| of.target.pod.as_deref()))
    .peekable();
    clients.peek().is_none() || clients.any(|pod| scope.has_pod(pod))
}
