//! The connections by pod and peer. See [`tracer_common::flow`].

use aya::maps::{Array, MapData};
use tracer_common::flow::Flow;

use crate::sys;

/// The map `FLOWS`.
pub struct FlowMap(pub(super) Array<MapData, Flow>);

impl FlowMap {
    /// Calls back with each flow and its place.
    pub fn each(&self, mut see: impl FnMut(u32, Flow)) {
        let mut see = |place: u32, flow: Flow| {
            if flow.created_ns != 0 {
                see(place, flow);
            }
        };
        let mut place = 0;
        let batches = sys::each_of_array(&self.0, |flow| {
            see(place, flow);
            place += 1;
        });
        if batches.is_err() {
            for (place, flow) in (0..).zip(self.0.iter()) {
                see(place, flow.unwrap_or_default());
            }
        }
    }
}
