//! The connections by pod and peer, their errors, and the failed connects. See [`tracer_common::flow`].

use std::io;

use aya::{
    Pod,
    maps::{Array, MapData},
};
use tracer_common::{connects::Connects, flow::Flow, protocol::Tally, slots::Set};

use super::sets::used_places;
use crate::sys::{self, memory::ArrayView};

/// Maximum number of entries that are mapped at once, because they count as resident memory.
const MAPPED: u32 = 1024;
/// Reading one entry by itself takes about as long as reading this many in a batch.
const BATCH_GAIN: usize = 4;

/// The maps `FLOWS`, `ERRORS` and `CONNECTS`, each with its tags.
pub struct FlowMap {
    pub(super) flows: (Array<MapData, Set>, Array<MapData, Flow>),
    pub(super) errors: (Array<MapData, Set>, Array<MapData, Tally>),
    pub(super) connects: (Array<MapData, Set>, Array<MapData, Connects>),
}

impl FlowMap {
    /// Calls back with each flow and its index. After an error, some flows come twice.
    pub fn each(&self, mut see: impl FnMut(u32, Flow)) {
        each_used(&self.flows, |place, flow| {
            if flow.created_ns != 0 {
                see(place, flow);
            }
        });
    }

    /// The same for the failed and waiting connects.
    pub fn each_connects(&self, mut see: impl FnMut(u32, Connects)) {
        let mut see = |place, connects: Connects| {
            if connects.created_ns != 0 {
                see(place, connects);
            }
        };
        if each_mapped(&self.connects, &mut see).is_err() {
            each(&self.connects, see);
        }
    }

    /// Calls back with each tally of errors and its index.
    pub fn each_tally(&self, mut see: impl FnMut(u32, Tally)) {
        each(&self.errors, |place, tally| {
            if tally.created_ns != 0 {
                see(place, tally);
            }
        });
    }
}

/// Calls back with the used entries of a cache, and perhaps with free ones. After an error, some entries come twice.
pub(super) fn each_used<T: Pod + Default>(
    cache: &(Array<MapData, Set>, Array<MapData, T>),
    mut see: impl FnMut(u32, T),
) {
    if each_mapped(cache, &mut see).is_err() {
        each(cache, see);
    }
}

/// Reads the used entries from mapped memory. That is several times as quick as [`each`], but needs an array
/// that can be mapped.
fn each_mapped<T: Pod>(
    (sets, array): &(Array<MapData, Set>, Array<MapData, T>),
    mut see: impl FnMut(u32, T),
) -> io::Result<()> {
    let used = used_places(sets, array.len())?;
    let mut places: Vec<u32> = used.into_iter().map(|(place, _)| place).collect();
    places.sort_unstable();
    for near in places.chunk_by(|a, b| a / MAPPED == b / MAPPED) {
        let view = ArrayView::new(array, near[0]..near[near.len() - 1] + 1)?;
        for &place in near {
            see(place, view.get(place));
        }
    }
    Ok(())
}

/// Reads the entries with system calls. It may leave out free entries, which are the majority on most nodes.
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
