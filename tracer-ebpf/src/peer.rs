//! Counts failures by the address at the other end, for every hook that knows that address.

use tracer_common::{
    ClientMap,
    peers::{Key, Kind, Value},
    quota::Share,
};

use crate::{maps::PEERS, quota, util::add};

/// As [`count_here`], but not inlined, so that it has its own stack frame.
#[inline(never)]
pub fn count(key: &Key, kind: Kind, n: u64, client: u32) -> u64 {
    count_here(key, kind, n, client);
    0
}

/// Counts failures towards a peer. They count under the rest key of their kind if the map is full or the client has used up
/// its quota. `client` is the client's place in `QUOTAS`.
#[inline(always)]
pub fn count_here(key: &Key, kind: Kind, n: u64, client: u32) {
    let fresh = Value {
        quota: client,
        ..Value::default()
    };
    let peers = (&PEERS, ClientMap::Peers);
    quota::enter(peers, key, &fresh, client, Share::of_peer(kind));
    let value = match PEERS.get_ptr_mut(key) {
        Some(value) => value,
        None => match PEERS.get_ptr_mut(&Key::rest(kind)) {
            Some(value) => value,
            None => return,
        },
    };
    // SAFETY: entries are removed only long after their last failure.
    add(unsafe { &mut (*value).failed }, n);
}
