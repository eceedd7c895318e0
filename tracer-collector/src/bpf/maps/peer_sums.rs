//! The datagrams and lookups by container and peer. See [`tracer_common::peer_sums`].

use aya::maps::{Array, MapData};
use tracer_common::{peer_sums::Entry, slots::Set};

use super::flows::each_used;

/// The map `PEER_SUMS` with its tags, and `PEER_SUMS_LOST`.
pub struct PeerSumMap {
    pub(super) entries: (Array<MapData, Set>, Array<MapData, Entry>),
    pub(super) lost: Array<MapData, u64>,
}

impl PeerSumMap {
    /// Calls back with each entry and its index. After an error, some entries come twice.
    pub fn each(&self, mut see: impl FnMut(u32, Entry)) {
        each_used(&self.entries, |place, entry| {
            if entry.is_whole() {
                see(place, entry);
            }
        });
    }

    /// How many datagrams, errors and lookups have found no place.
    pub fn lost(&self) -> Option<u64> {
        self.lost.get(&0, 0).ok()
    }
}
