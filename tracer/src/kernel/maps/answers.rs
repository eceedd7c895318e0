//! The ring of answers to questions for an address. See [`tracer_common::dns::AnswerHead`].

use std::{os::fd::AsFd as _, time::Duration};

use aya::maps::{Array, MapData, PerCpuArray, RingBuf};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tracer_common::dns::Muted;

/// The maps `NAMES`, `NAMES_MISSED` and `MUTED`.
pub struct Answers {
    pub(super) ring: RingBuf<MapData>,
    pub(super) missed: PerCpuArray<MapData, u64>,
    pub(super) muted: Array<MapData, Muted>,
}

impl Answers {
    /// Waits until the programs ask for a reader, or this time has passed.
    pub fn wait(&self, timeout: Duration) {
        let ring = self.ring.as_fd();
        let timeout = Timespec::try_from(timeout).ok();
        // After an error, the ring is only read early.
        let _ = poll(&mut [PollFd::new(&ring, PollFlags::IN)], timeout.as_ref());
    }

    /// Calls back with the next record. False if there is none.
    pub fn next(&mut self, read: impl FnOnce(&[u8])) -> bool {
        self.ring.next().map(|record| read(&record)).is_some()
    }

    /// Leaves the NXDOMAIN for a question out of the ring until then.
    pub fn mute(&mut self, tag: u64, until_ns: u64) {
        // After an error, it is only reported as before.
        let _ = self
            .muted
            .set(Muted::place(tag), Muted { tag, until_ns }, 0);
    }

    /// One counter of `NAMES_MISSED`.
    pub fn missed(&self, index: u32) -> u64 {
        let by_cpu = self.missed.get(&index, 0);
        by_cpu.map_or(0, |counts| counts.iter().sum())
    }
}
