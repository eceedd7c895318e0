//! The counters of dropped packets, by owner.

use aya_ebpf::bindings::BPF_NOEXIST;
use tracer_common::{
    ClientMap,
    drops::{Key, Value},
};

use crate::{maps::DROPS, ring};

/// The counters for a packet with this key, made if they are missing and `may_add` allows it.
#[inline(always)]
pub fn counters(
    key: &Key,
    netns: u32,
    may_add: impl FnOnce() -> bool,
) -> Option<&'static mut Value> {
    if DROPS.get_ptr(key).is_none() && may_add() {
        let fresh = Value {
            netns,
            ..Value::default()
        };
        // EEXIST is fine: another CPU has inserted the key first.
        let _ = DROPS.insert(key, &fresh, BPF_NOEXIST as u64);
    }
    existing(key).or_else(|| fallback_counters(key, netns))
}

#[inline(always)]
fn existing(key: &Key) -> Option<&'static mut Value> {
    // SAFETY: entries are removed only long after the end of their owner.
    DROPS.get_ptr_mut(key).map(|value| unsafe { &mut *value })
}

/// The counters for a packet whose own key does not fit into the map: those of the namespace that it came from, else of
/// the rest key. Not inlined: it needs its own stack frame.
#[inline(never)]
fn fallback_counters(key: &Key, netns: u32) -> Option<&'static mut Value> {
    let mut fallback = Key {
        reason: key.reason,
        net_cookie: key.sender,
        ..Key::default()
    };
    if key.sender != 0 {
        let fresh = Value {
            netns,
            ..Value::default()
        };
        // EEXIST is fine: the namespace already has counters.
        let _ = DROPS.insert(&fallback, &fresh, BPF_NOEXIST as u64);
        if let Some(value) = existing(&fallback) {
            return Some(value);
        }
        fallback.net_cookie = 0;
    }
    ring::count_full(ClientMap::Drops);
    existing(&fallback)
}
