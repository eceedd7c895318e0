//! Where connections are counted: by client, and for the node.

use aya_ebpf::bindings::BPF_NOEXIST;
use tracer_common::{
    ClientMap,
    tcp::{Counts, Key, Value},
};

use crate::{
    maps::{TCP, TCP_NODE, TCP_ZERO},
    ring,
};

/// Inserts only what is not there yet.
const NEW: u64 = BPF_NOEXIST as u64;

/// The counters of a socket's owner. If the map is full, the counters of the rest key.
#[inline(always)]
pub fn client(key: &Key, netns: u32) -> Option<&'static mut Value> {
    if let Some(value) = TCP.get_ptr_mut(key) {
        // SAFETY: entries are removed only long after the end of their client.
        return Some(unsafe { &mut *value });
    }
    new_client(key, netns)
}

/// Not inlined: it needs its own stack frame.
#[inline(never)]
fn new_client(key: &Key, netns: u32) -> Option<&'static mut Value> {
    let zero = TCP_ZERO.get_ptr(0)?;
    // EEXIST is fine: another CPU has inserted the key first.
    // SAFETY: an array's value that nobody writes.
    let _ = TCP.insert(key, unsafe { &*zero }, NEW);
    let value = match TCP.get_ptr_mut(key) {
        Some(value) => {
            // SAFETY: as above.
            unsafe { (*value).netns = netns };
            value
        }
        None => {
            ring::count_full(ClientMap::Tcp);
            TCP.get_ptr_mut(&Key::default())?
        }
    };
    // SAFETY: as above.
    Some(unsafe { &mut *value })
}

/// The node's counters.
#[inline(always)]
pub fn node() -> Option<&'static mut Counts> {
    // SAFETY: a per-CPU array's value, added to atomically.
    TCP_NODE.get_ptr_mut(0).map(|node| unsafe { &mut *node })
}
