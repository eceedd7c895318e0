//! Queries that the egress hook never sees: netfilter refused them in OUTPUT or POSTROUTING, which come before it (the
//! application gets EPERM), or they never became a packet.

use core::ffi::c_void;

use aya_ebpf::helpers::{
    bpf_ktime_get_ns,
    generated::{
        bpf_probe_read_kernel as probe_read_kernel, bpf_probe_read_user as probe_read_user,
    },
};
use tracer_common::dns::{Key, LookupKey, QUESTION_LEN, QUESTION_WORDS, Server};

use super::{
    lookups::{self, Query},
    question::{bounded_len, dns_hash},
    socket::Socket,
};
use crate::{
    layout::*,
    maps::{QUESTION, REFUSED_QUERY},
    socket::{cgroup_id, is_datagram},
    util::{net_cookie, read},
};

/// The query is in a dropped packet.
pub const FROM_PACKET: u32 = 0;
/// The query is in the memory of an application that called `udp_sendmsg()`.
pub const FROM_SEND: u32 = 1;
/// The query is in the memory of an application that called `udpv6_sendmsg()`.
pub const FROM_SEND6: u32 = 2;

/// A query that never left.
pub struct Refused {
    /// Address of the socket that sent it.
    pub sk: u64,
    pub id: u16,
    pub server: Server,
    /// True if it has a question.
    pub has_question: bool,
    /// The address at which the question begins.
    pub start: u64,
    /// Bytes from there to the end of the datagram.
    pub len: u32,
}

/// Counts one query, unless it goes to a multicast address, and starts a lookup unless the same one is pending. Returns the
/// lookup's key.
///
/// `PLACE` is where the query is: one of the constants above.
#[inline(always)]
pub fn refused<const PLACE: u32>(refused: &Refused) -> Option<LookupKey> {
    if refused.server.is_multicast() {
        return None;
    }
    let mut key = LookupKey::default();
    (follow::<PLACE>(refused, &mut key) != 0).then_some(key)
}

/// Not inlined: it needs its own stack frame. 0 where there is no lookup.
#[inline(never)]
fn follow<const PLACE: u32>(refused: &Refused, key: &mut LookupKey) -> u64 {
    match try_follow::<PLACE>(refused) {
        Some(followed) => {
            *key = followed;
            1
        }
        None => 0,
    }
}

#[inline(always)]
fn try_follow<const PLACE: u32>(refused: &Refused) -> Option<LookupKey> {
    if !is_datagram(refused.sk) {
        return None;
    }
    let net = read::<u64>(refused.sk, OFF_SOCK_NET.load())?;
    let socket = Socket {
        key: Key {
            cgroup_id: cgroup_id(refused.sk),
            net_cookie: net_cookie(net)?,
        },
        netns: read(net, OFF_NET_NS_INUM.load())?,
        cookie: read(refused.sk, OFF_SOCK_COOKIE.load())?,
        is_new: false,
        sk: refused.sk,
        port: read(refused.sk, OFF_SOCK_NUM.load())?,
    };
    // SAFETY: a per-CPU array's value, and each program has its own. The kernel does not enter a tracing program twice on a
    // CPU.
    let words = unsafe { &mut *QUESTION.get_ptr_mut(PLACE)? };
    *words = [0; QUESTION_WORDS];
    let len = bounded_len(0, refused.len);
    let mut question = 0;
    if refused.has_question && len > 0 {
        let (to, from) = (words.as_mut_ptr().cast(), refused.start as *const c_void);
        // SAFETY: `words` holds QUESTION_LEN bytes, and `len` is no more.
        let read = unsafe {
            if PLACE == FROM_PACKET {
                probe_read_kernel(to, len, from)
            } else {
                probe_read_user(to, len, from)
            }
        };
        if read == 0 {
            question = dns_hash(words, len);
        }
    }
    let query = Query {
        id: refused.id,
        server: refused.server,
        question,
        segments: 1,
        ..Query::default()
    };
    if let Some(last) = REFUSED_QUERY.get_ptr_mut(0) {
        // SAFETY: an array's value; the helper has no precondition.
        unsafe { *last = bpf_ktime_get_ns() };
    }
    lookups::follow::<false>(&socket, &query, 0, |to| {
        // SAFETY: both `to` and `words` hold QUESTION_LEN bytes.
        unsafe {
            probe_read_kernel(
                to.as_mut_ptr().cast(),
                QUESTION_LEN as u32,
                words.as_ptr().cast(),
            )
        };
    })
}
