//! The Services behind calls that another BPF program has translated at the socket. See `tracer-ebpf/src/calls.rs`.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use aya::maps::{Array, MapData};
use tracer_common::slots::{SLOTS, Translation, hash};

use crate::bpf::address::{address, words};

/// The map `TRANSLATIONS`.
#[derive(Clone)]
pub struct Translations {
    pub(super) map: Arc<Array<MapData, Translation>>,
    /// False while no program translates: the entries are out of date then.
    pub(super) is_used: Arc<AtomicBool>,
}

impl Translations {
    /// The address that a client in this network namespace last called to reach this backend, and when, by
    /// `CLOCK_MONOTONIC`.
    pub fn called(&self, net_cookie: u64, backend: SocketAddr) -> Option<(SocketAddr, Duration)> {
        if !self.is_used.load(Ordering::Relaxed) {
            return None;
        }
        let tag = hash(&words(backend.ip()), backend.port(), net_cookie);
        let found = self.map.get(&(tag as u32 % SLOTS), 0).ok()?;
        let called = address(found.family as u16, found.address);
        (found.tag == tag).then(|| {
            (
                SocketAddr::new(called, found.port as u16),
                Duration::from_nanos(found.ktime_ns),
            )
        })
    }
}
