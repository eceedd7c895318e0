//! Finds pending lookups by the client's address, port and id. Most are found by their place, which depends on port and id.
//! The others are in a small hash table of sets, because the kernel's own hash maps cost ten times as much. If two CPUs
//! write one set at once, they may mix two lookups, so callers check that the lookup fits the packet.

use tracer_common::dns::{ENDPOINT_SETS, ENDPOINT_WAYS, LookupKey, NotedEndpoint};

use super::slots::{self, WAITING};
use crate::maps::ENDPOINTS;

#[inline(always)]
fn set(endpoint: u64) -> Option<&'static mut [NotedEndpoint; ENDPOINT_WAYS]> {
    let set = ENDPOINTS.get_ptr_mut(endpoint as u32 % ENDPOINT_SETS)?;
    // SAFETY: an array's value.
    Some(unsafe { &mut *set })
}

/// Adds a lookup whose packets have this port, unless it can be found by its place. It takes the way of the set that already
/// has its endpoint. Otherwise it takes a way that is free or whose lookup has ended, or else one chosen by the hash. Not
/// inlined: it needs its own stack frame.
///
/// When a lookup ends, only the entry for its first address is removed.
#[inline(never)]
pub fn note(endpoint: u64, port: u16, lookup: &LookupKey) -> u64 {
    if slots::find_endpoint(endpoint, port, lookup.id).is_some() {
        return 0;
    }
    let (Some(set), Some(noted)) = (set(endpoint), WAITING.find(lookup)) else {
        return 0;
    };
    let mut way = (endpoint >> 32) as usize % ENDPOINT_WAYS;
    let mut i = 0;
    while i < ENDPOINT_WAYS {
        let held = set[i].endpoint;
        if held == endpoint {
            way = i;
            break;
        }
        if held == 0 || WAITING.find(&set[i].lookup).is_none() {
            way = i;
        }
        i += 1;
    }
    let way = &mut set[core::hint::black_box(way) % ENDPOINT_WAYS];
    way.lookup = *lookup;
    way.endpoint = endpoint;
    // SAFETY: a map's value.
    unsafe { (*noted).is_noted = 1 };
    0
}

/// The lookup of an endpoint, whose packets have that port and id.
#[inline(always)]
pub fn find(endpoint: u64, port: u16, id: u16) -> Option<LookupKey> {
    if let Some(lookup) = slots::find_endpoint(endpoint, port, id) {
        return Some(lookup);
    }
    let set = set(endpoint)?;
    let mut i = 0;
    while i < ENDPOINT_WAYS {
        if set[i].endpoint == endpoint {
            return Some(set[i].lookup);
        }
        i += 1;
    }
    None
}

/// Removes a lookup that is over.
#[inline(always)]
pub fn remove(endpoint: u64, lookup: &LookupKey) {
    let Some(set) = set(endpoint) else {
        return;
    };
    let mut i = 0;
    while i < ENDPOINT_WAYS {
        let way = &mut set[i];
        if way.endpoint == endpoint
            && way.lookup.socket == lookup.socket
            && way.lookup.slot == lookup.slot
        {
            way.endpoint = 0;
        }
        i += 1;
    }
}
