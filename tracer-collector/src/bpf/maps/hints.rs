//! The lossy arrays that show what still works. See [`tracer_common::slots`].

use std::{net::SocketAddr, time::Duration};

use aya::maps::{Array, MapData};
use tracer_common::{
    follow_up::Reached,
    slots::{Note, SLOTS, hash, slow_dns_server},
};

use crate::{bpf::address::words, host::clock::monotonic};

/// The maps `REACHED` and `NOTES`.
pub struct Hints {
    pub(super) reached: Array<MapData, Reached>,
    pub(super) notes: Array<MapData, Note>,
}

impl Hints {
    /// How long ago a client of this node last connected to the address.
    pub fn last_connect(&self, to: SocketAddr) -> Option<Duration> {
        let at = self.reached_ns(to).filter(|at| *at != 0)?;
        Some(monotonic().saturating_sub(Duration::from_nanos(at)))
    }

    /// True if a client has connected there, even if it has failed since. Another address may have replaced the note.
    pub fn has_connected(&self, to: SocketAddr) -> bool {
        self.reached_ns(to).is_some()
    }

    /// The time of the last connect. 0 if a client that had connected has failed since.
    fn reached_ns(&self, to: SocketAddr) -> Option<u64> {
        let tag = hash(&words(to.ip()), to.port(), 0);
        let reached = self.reached.get(&(tag as u32 % SLOTS), 0).ok()?;
        (reached.tag == tag).then_some(reached.ktime_ns)
    }

    /// False if no DNS server in this network namespace has given a slow answer within this time. Any note in its slot
    /// counts, because it may have replaced the server's.
    pub fn may_have_answered_slowly(&self, netns: u32, within: Duration) -> bool {
        let note = self
            .notes
            .get(&(slow_dns_server(netns) as u32 % SLOTS), 0)
            .ok();
        note.is_none_or(|note| {
            note.ktime_ns != 0 && monotonic() < Duration::from_nanos(note.ktime_ns) + within
        })
    }
}
