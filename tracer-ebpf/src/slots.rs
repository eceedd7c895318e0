//! Access to the lossy arrays of [`tracer_common::slots`].

use aya_ebpf::{helpers::bpf_ktime_get_ns, maps::Array};
use tracer_common::slots::{Note, SLOTS};
pub use tracer_common::slots::{hash, mix};

use crate::maps::NOTES;

/// The slot for a hash. It may hold another key.
#[inline(always)]
#[expect(
    clippy::mut_from_ref,
    reason = "a map's values are shared with other CPUs anyway"
)]
pub fn slot<T>(map: &Array<T>, hash: u64) -> Option<&mut T> {
    // SAFETY: an array's value, in which all bit patterns are valid.
    map.get_ptr_mut(hash as u32 % SLOTS)
        .map(|value| unsafe { &mut *value })
}

/// Writes a note with the current time.
#[inline(always)]
pub fn write_note(tag: u64, value: u64) {
    if let Some(note) = slot(&NOTES, tag) {
        // SAFETY: the helper has no precondition.
        let ktime_ns = unsafe { bpf_ktime_get_ns() };
        *note = Note {
            tag,
            ktime_ns,
            value,
        };
    }
}

/// What a note is about.
#[derive(Clone, Copy)]
pub enum Topic {
    /// A TCP port of a network namespace whose listener was closed.
    ClosedPort = 1,
    /// A UDP port of a network namespace whose socket is full.
    FullPort,
    /// A client's socket whose request was in flight when the server closed.
    Crossed,
    /// A client's socket that has already added to the statistics of its path.
    Sampled,
    /// A UDP socket, with the last ICMP error of its queue that was counted.
    QueuedError,
}

impl Topic {
    #[inline(always)]
    fn tag(self, owner: u64, port: u16) -> u64 {
        mix(mix(self as u64, owner), port as u64)
    }

    /// `owner`: the cookie of a network namespace, or the address of a socket.
    #[inline(always)]
    pub fn write(self, owner: u64, port: u16, value: u64) {
        write_note(self.tag(owner, port), value);
    }

    /// The latest note, unless another has taken its slot.
    #[inline(always)]
    pub fn read(self, owner: u64, port: u16) -> Option<&'static Note> {
        let tag = self.tag(owner, port);
        let note = slot(&NOTES, tag)?;
        (note.tag == tag).then_some(note)
    }
}
