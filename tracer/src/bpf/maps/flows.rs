//! The connections by pod and peer, and their errors. See [`tracer_common::flow`].

use aya::{
    Pod,
    maps::{Array, MapData},
};
use tracer_common::{flow::Flow, protocol::Tally};

use crate::sys;

/// The maps `FLOWS` and `ERRORS`.
pub struct FlowMap {
    pub(super) flows: Array<MapData, Flow>,
    pub(super) errors: Array<MapData, Tally>,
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

fn each<T: Pod + Default>(array: &Array<MapData, T>, mut see: impl FnMut(u32, T)) {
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
