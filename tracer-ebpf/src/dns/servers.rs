//! Counts each lookup that ends at the server that it asked first, in [`crate::peer_sums`].

use tracer_common::{
    dns::{self, Lookup, Outcome, Server},
    peer_sums::{
        Key, Kind,
        index::{ABANDONED, ANSWERED, ERROR_ANSWERS, FAILED},
    },
};

use crate::{peer_sums, util::add};

/// The place of the counters. It must be found before the lookup is removed, because another may then reuse its memory.
#[inline(always)]
pub fn place(lookup: &Lookup) -> u64 {
    let key = Key::new(lookup.key, lookup.netns, Kind::Lookups, &lookup.server);
    peer_sums::place(&key)
}

/// Counts a lookup whose answer was no error.
#[inline(always)]
pub fn count_answered(place: u64, waited_ns: u64) {
    if let Some(sums) = peer_sums::sums(place, 1) {
        add(&mut sums.0[ANSWERED], 1);
        add(&mut sums.0[ANSWERED + 1], waited_ns);
    }
}

/// Counts a lookup that another BPF program has refused at the socket.
#[inline(always)]
pub fn count_refused(client: dns::Key, netns: u32, server: &Server) {
    let place = peer_sums::place(&Key::new(client, netns, Kind::Lookups, server));
    dns_count_at_server(place, Outcome::Unreachable as u64, 0);
}

/// Counts a lookup with any [`Outcome`]. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn dns_count_at_server(place: u64, outcome: u64, waited_ns: u64) -> u64 {
    if outcome <= Outcome::NxDomain as u64 {
        count_answered(place, waited_ns);
    } else if let Some(sums) = peer_sums::sums(place, 1) {
        if outcome == Outcome::Abandoned as u64 {
            add(&mut sums.0[ABANDONED], 1);
        } else {
            add(&mut sums.0[FAILED], 1);
        }
        if Outcome::is_error(outcome as u8) {
            add(&mut sums.0[ERROR_ANSWERS], 1);
            add(&mut sums.0[ANSWERED + 1], waited_ns);
        }
    }
    0
}
