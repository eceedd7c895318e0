//! The connections by pod and peer, and their errors. See [`tracer_common::flow`].

use aya::{
    Pod,
    maps::{Array, MapData},
};
use tracer_common::{flow::Flow, protocol::Tally, slots::Set};

use super::sets::used_places;
use crate::sys;

/// An entry that is read by itself takes about as long as so many in a batch.
const BATCH_GAIN: usize = 4;

/// The maps `FLOWS` and `ERRORS`, each with its tags.
pub struct FlowMap {
    pub(super) flows: (Array<MapData, Set>, Array<MapData, Flow>),
    pub(super) errors: (Array<MapData, Set>, Array<MapData, Tally>),
}

impl FlowMap {
    /// Calls back with each flow and its place.
    pub fn each(&self, mut see: impl FnMut(u32, Flow)) {
        each(&self.flows, |place, flow| {
            if flow.created_ns != 0 {
                see(place, flow);
            }
        });
    }

    /// Calls back with each tally of errors and its place.
    pub fn each_tally(&self, mut see: impl FnMut(u32, Tally)) {
        each(&self.errors, |place, tally| {
            if tally.created_ns != 0 {
                see(place, tally);
            }
        });
    }
}

/// It may leave out free places. Most of them are free on most nodes.
fn each<T: Pod + Default>(
    (sets, array): &(Array<MapData, Set>, Array<MapData, T>),
    mut see: impl FnMut(u32, T),
) {
    if let Ok(used) = used_places(sets, array.len())
        && used.len() * BATCH_GAIN < array.len() as usize
    {
        for (place, _) in used {
            see(place, array.get(&place, 0).unwrap_or_default());
        }
        return;
    }
    let mut place = 0;
    let batches = sys::each_of_array(array, |value| {
        see(place, value);
        place += 1;
    });
    if batches.is_err() {
        for (place, value) in (0..).zip(array.iter()) {
            see(place, value.unwrap_or_default());
        }
    }
}
