//! DNS over TCP: messages in the segments of a connection to a DNS port, each preceded by its length (RFC 1035 4.2.2).
//! Clients send a query in one segment, but the length may be in a separate one. Only the first segment of a long answer
//! counts.

use aya_ebpf::{bindings::__sk_buff, programs::SkBuffContext};

use super::{
    answers::dns_take,
    lookups::{Query, dns_ask},
    message::{Answer, HEADER, Header},
    question::question,
};
use crate::{
    conntrack,
    layout::STREAM_MESSAGES,
    packet::{self, Carrier, LENGTH_PREFIX, RawContext as _},
    util::is_active,
};

/// A segment leaves a client's socket.
#[inline(always)]
pub fn on_egress(ctx: &SkBuffContext, carrier: &Carrier, query: &mut Query) {
    if !has_message(ctx, carrier) {
        return;
    }
    let mut at = carrier.message;
    let mut messages = 0;
    while messages < STREAM_MESSAGES.load() && at != 0 {
        query.over_tcp = 0;
        at = dns_read_query(ctx.raw(), at, query) as u32;
        if query.over_tcp != 0 {
            // Not in `dns_read_query`, which needs stack of its own.
            query.question = question(ctx, query.start, query.question != 0);
            dns_ask(ctx.raw(), query);
        }
        messages += 1;
    }
}

/// A segment reaches a client's socket.
#[inline(always)]
pub fn on_ingress(ctx: &SkBuffContext, carrier: &Carrier, answer: &mut Answer) {
    if !has_message(ctx, carrier) {
        return;
    }
    let mut at = carrier.message;
    let mut messages = 0;
    while messages < STREAM_MESSAGES.load() && at != 0 {
        answer.over_tcp = 0;
        at = dns_read_answer(ctx.raw(), at, answer) as u32;
        if answer.over_tcp != 0 {
            answer.question = question(ctx, answer.start, answer.has_question != 0);
            dns_take(ctx.raw(), answer);
        }
        messages += 1;
    }
}

/// False for segments that only acknowledge, or carry nothing but a length.
#[inline(always)]
fn has_message(ctx: &SkBuffContext, carrier: &Carrier) -> bool {
    ctx.len() >= carrier.message + HEADER && is_active()
}

/// Reads the query at this offset, if there is one. Returns the offset of the next message, or 0.
/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_read_query(skb: *mut __sk_buff, at: u32, query: *mut Query) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    let Some(query) = (unsafe { query.as_mut() }) else {
        return 0;
    };
    try_query(&SkBuffContext::of(skb), at, query).unwrap_or_default()
}

#[inline(always)]
fn try_query(ctx: &SkBuffContext, at: u32, query: &mut Query) -> Option<u64> {
    let mut carrier = packet::carrier::<true>(ctx, |_| (), |_| ())?;
    let (header, next) = message(ctx, &mut carrier, at, Header::is_query)?;
    if !conntrack::original_destination(ctx.raw() as u64, carrier.family, &mut query.server) {
        query.server.port = carrier.destination_port;
        query.server.address = carrier.address(ctx, true)?;
        query.server.family = carrier.family;
    }
    query.id = header.id;
    query.source_port = carrier.source_port;
    query.start = carrier.message;
    query.question = header.questions as u64;
    query.additional = header.additional as u8;
    query.over_tcp = 1;
    Some(next)
}

/// As [`dns_read_query`], for an answer. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_read_answer(skb: *mut __sk_buff, at: u32, answer: *mut Answer) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    let Some(answer) = (unsafe { answer.as_mut() }) else {
        return 0;
    };
    try_answer(&SkBuffContext::of(skb), at, answer).unwrap_or_default()
}

#[inline(always)]
fn try_answer(ctx: &SkBuffContext, at: u32, answer: &mut Answer) -> Option<u64> {
    let mut carrier = packet::carrier::<false>(ctx, |_| (), |_| ())?;
    let (header, next) = message(ctx, &mut carrier, at, Header::is_answer)?;
    answer.read(ctx, &carrier, &header)?;
    Some(next)
}

/// The header of the message at this offset, and where the next one begins; 0 where that is not known.
#[inline(always)]
fn message(
    ctx: &SkBuffContext,
    carrier: &mut Carrier,
    at: u32,
    is_wanted: impl Fn(&Header) -> bool,
) -> Option<(Header, u64)> {
    let len = u16::from_be(packet::load(ctx, at)?) as u32;
    carrier.message = at + LENGTH_PREFIX;
    if len >= HEADER
        && let Some(header) = Header::load(ctx, carrier)
        && is_wanted(&header)
    {
        let next = carrier.message + len;
        let has_more = next + LENGTH_PREFIX + HEADER <= ctx.len();
        return Some((header, if has_more { next as u64 } else { 0 }));
    }
    // The length came in a segment before this one.
    carrier.message = at;
    let header = Header::load(ctx, carrier)?;
    is_wanted(&header).then_some((header, 0))
}
