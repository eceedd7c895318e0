//! Lets failures share their equal parts. The events of a pod repeat its name, and all clients of a server repeat the server's.

use std::hash::Hash;
use std::num::NonZeroU16;
use std::sync::Arc;

use arcstr::ArcStr;
use foldhash::{HashMap, HashSet};
use tracer_model::event::{Circumstances, Event, Peer};

use super::failure::{Common, Failure};

/// One copy of each part.
#[derive(Debug, Default)]
pub struct Pool {
    names: HashSet<ArcStr>,
    peers: HashSet<Arc<Peer>>,
    /// Only those of one node. Another node has other pods, so it would share none of them.
    common: HashSet<Arc<Common>>,
    /// Circumstances that have only `in_a_row`, as those of most failed connects.
    runs: HashMap<Option<NonZeroU16>, Arc<Circumstances>>,
}

impl Pool {
    /// Converts the events of one node. Each result is equal to that of [`Failure::of`].
    pub fn failures(&mut self, events: &[Event]) -> Box<[Failure]> {
        let failures = events.iter().map(|event| self.failure(event)).collect();
        self.common = HashSet::default();
        failures
    }

    /// Converts one event.
    pub fn failure(&mut self, event: &Event) -> Failure {
        let mut failure = Failure::of(event);
        self.share_names(Arc::make_mut(&mut failure.common));
        share(&mut self.common, &mut failure.common);
        if let Some(peer) = &mut failure.peer {
            share(&mut self.peers, peer);
        }
        let run = Circumstances {
            in_a_row: failure.circumstances.in_a_row,
            ..Circumstances::default()
        };
        if *failure.circumstances == run {
            let known = self.runs.entry(run.in_a_row);
            failure.circumstances = Arc::clone(known.or_insert(failure.circumstances));
        }
        failure
    }

    fn share_names(&mut self, common: &mut Common) {
        share(&mut self.names, &mut common.pod);
        let names = [
            &mut common.comm,
            &mut common.device,
            &mut common.name,
            &mut common.name_type,
            &mut common.last_owner,
            &mut common.dropped_in,
        ];
        for name in names.into_iter().flatten() {
            share(&mut self.names, name);
        }
    }
}

fn share<T: Clone + Eq + Hash>(known: &mut HashSet<T>, part: &mut T) {
    if let Some(same) = known.get(part) {
        part.clone_from(same);
    } else {
        known.insert(part.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_parts_are_stored_once() {
        let line = r#"{"time":"2026-01-01T00:00:01Z","kind":"connect_failure","in_a_row":3,
            "pod":{"namespace":"shop","name":"cart"},"peer":{"service":"shop/db"}}"#;
        let mut pool = Pool::default();
        let events = [line; 2].map(|of| serde_json::from_str(of).unwrap());
        let (own, of_other_node) = (pool.failures(&events), pool.failures(&events));
        let (one, other) = (own[0].clone(), of_other_node[0].clone());
        assert_eq!(Failure::parse_for_rules(line).as_ref(), Some(&other));
        assert!(Arc::ptr_eq(&one.common, &own[1].common));
        assert!(ArcStr::ptr_eq(&one.pod, &other.pod));
        assert!(Arc::ptr_eq(&one.circumstances, &other.circumstances));
        assert!(Arc::ptr_eq(&one.dialogue, &other.dialogue));
        assert!(Arc::ptr_eq(&one.rare, &other.rare));
        assert!(Arc::ptr_eq(&one.peer.unwrap(), &other.peer.unwrap()));
    }
}
