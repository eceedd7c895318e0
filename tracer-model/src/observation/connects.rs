//! Chooses the failed and waiting connects of an observation.

use std::{cmp::Reverse, collections::HashMap};

use super::Observation;
use crate::{
    event::{Details, Event},
    peer_counts::Connects,
    question::Scope,
    snapshot::Snapshot,
};

/// Removes the events of waiting connects that a later event of the same socket replaces. Otherwise an event that stands for
/// omitted ones would count a connect several times.
pub(super) fn remove_repeats(events: &mut Vec<Event>) {
    let socket = |event: &Event| match &event.details {
        Details::ConnectFailure(of) | Details::ConnectSlow(of) => {
            let ends = (*of.source.known()?, *of.destination.known()?);
            Some(((event.netns, ends), of.is_connecting()))
        }
        _ => None,
    };
    let mut latest = HashMap::new();
    for (place, event) in events.iter().enumerate() {
        if let Some((socket, is_connecting)) = socket(event)
            && (is_connecting || latest.contains_key(&socket))
        {
            latest.insert(socket, place);
        }
    }
    let mut places = 0..;
    events.retain(|event| {
        let place = places.next();
        socket(event).is_none_or(|(socket, is_connecting)| {
            !is_connecting || latest.get(&socket).copied() == place
        })
    });
}

/// Keeps at most so many, the subject's first. The least important ones become sums without an address. Returns how many are in
/// no sum either.
fn shorten(snapshot: &mut Snapshot, scope: &Scope, most: usize) -> u64 {
    let all = &mut snapshot.connects_by_server;
    if all.len() <= most {
        return 0;
    }
    let is_other = |of: &Connects| !scope.has_pod(&of.pod);
    all.sort_by_cached_key(|of| (of.is_sum(), is_other(of), Reverse(of.importance())));
    Connects::sum_up_after(all, most * 3 / 4);
    all.sort_by_cached_key(|of| (is_other(of), of.is_sum()));
    let omitted = all.len().saturating_sub(most);
    all.truncate(most);
    omitted as u64
}

impl Observation {
    /// The pods' own figures still count the failures of those that are left out, so no fault is lost with them.
    pub(super) fn shorten_connects(&mut self, scope: &Scope, most: usize) {
        self.snapshot.connects_omitted += shorten(&mut self.snapshot, scope, most);
    }
}
