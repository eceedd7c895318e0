//! Where lookups are counted: by client, and for the node.

use core::hint::cold_path;

use aya_ebpf::bindings::BPF_NOEXIST;
use tracer_common::{
    ClientMap,
    dns::{Counts, Key, Value},
};

use crate::{
    maps::{DNS, DNS_NODE, DNS_ZERO},
    ring,
};

/// The counters of a client, if it has some already.
#[inline(always)]
pub fn known_client(key: Key) -> Option<&'static mut Value> {
    // SAFETY: entries are removed only long after the end of their client.
    DNS.get_ptr_mut(&key).map(|value| unsafe { &mut *value })
}

/// The counters of a client. If the map is full, the counters of the rest key.
#[inline(always)]
pub fn client(key: Key, netns: u32) -> Option<&'static mut Value> {
    if let Some(value) = known_client(key) {
        return Some(value);
    }
    cold_path();
    let zero = DNS_ZERO.get_ptr(0)?;
    // EEXIST is fine: another CPU has inserted the key first.
    // SAFETY: an array's value that nobody writes.
    let _ = DNS.insert(&key, unsafe { &*zero }, BPF_NOEXIST as u64);
    let value = match DNS.get_ptr_mut(&key) {
        Some(value) => {
            // SAFETY: as above.
            unsafe { (*value).netns = netns };
            value
        }
        None => {
            ring::count_full(ClientMap::Dns);
            DNS.get_ptr_mut(&Key::default())?
        }
    };
    // SAFETY: as above.
    Some(unsafe { &mut *value })
}

#[inline(always)]
pub fn node() -> Option<&'static mut Counts> {
    // SAFETY: a per-CPU array's value, added to atomically.
    DNS_NODE.get_ptr_mut(0).map(|node| unsafe { &mut *node })
}
