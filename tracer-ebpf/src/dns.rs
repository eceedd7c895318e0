//! Hook `dns`: lookups over UDP and TCP, followed from the client's query to the answer or the deadline.
//!
//! The packets come from [`crate::cgroup_skb`]. All counting is done here; user space only runs `dns_age` now and then.

mod age;
mod answers;
pub mod counters;
mod each;
mod end;
pub mod endpoints;
mod lookups;
mod message;
mod names;
pub mod packets;
mod question;
mod refused;
mod samples;
pub mod sends;
mod served;
pub mod servers;
mod short;
pub mod slots;
mod socket;
mod socket_error;
mod stream;
mod unsent;

use core::hint::cold_path;

use aya_ebpf::{EbpfContext as _, programs::SkBuffContext};
use tracer_common::dns::{
    Server,
    sample::{ANSWER, AT_SERVER, OVER_TCP},
};

use self::{
    answers::dns_take,
    lookups::{Query, dns_ask},
    message::{Answer, Header, Message},
    question::question,
    short::{DONE, NOT_SHORT, dns_short_ask, dns_short_receive, dns_short_reply, dns_short_take},
};
pub use self::{
    end::undo_answer,
    message::is_query,
    refused::{FROM_PACKET, Refused, refused},
    socket_error::note as note_socket_error,
};
use crate::{
    conntrack,
    log::log,
    packet::{self, Carrier, RawContext as _},
    util::{has_shortcuts, hide_from_verifier, is_active},
};

/// A packet that may carry a DNS message leaves its socket. Returns false for a datagram that has none.
#[inline(always)]
pub fn leaves(ctx: &SkBuffContext, carrier: &Carrier) -> bool {
    let mut query = Query::default();
    if carrier.over_tcp {
        samples::report(ctx, carrier.message, OVER_TCP);
        stream::on_egress(ctx, carrier, &mut query);
        true
    } else {
        on_egress(ctx, carrier, &mut query).is_some()
    }
}

/// A packet that may carry a DNS message arrives at its socket. Returns false for a datagram that has no DNS port.
#[inline(always)]
pub fn arrives(ctx: &SkBuffContext, carrier: &Carrier) -> bool {
    let mut answer = Answer::default();
    if carrier.over_tcp {
        samples::report(ctx, carrier.message, OVER_TCP | ANSWER);
        stream::on_ingress(ctx, carrier, &mut answer);
        return true;
    }
    // Uses the socket's port: a transparent proxy receives the query at a port of its own, and answers through a raw socket.
    let to_server = packet::is_dns_port(own_port(ctx));
    let from_server = packet::is_dns_port(carrier.source_port);
    if !to_server && !from_server {
        return false;
    }
    let _ = on_ingress(ctx, carrier, (to_server, from_server), &mut answer); // an unreadable packet is not DNS
    true
}

/// Samples a TCP segment of a DNS server. Nothing else tracks these segments. `len` is the size of the packet's payload.
#[inline(always)]
pub fn sample_at_server(ctx: &SkBuffContext, len: u32, flags: u8) {
    if len >= message::HEADER && packet::is_dns_port(own_port(ctx)) {
        let start = ctx.len().wrapping_sub(len);
        samples::report(ctx, start, flags | AT_SERVER | OVER_TCP);
    }
}

#[inline(always)]
fn on_egress(ctx: &SkBuffContext, carrier: &Carrier, query: &mut Query) -> Option<()> {
    // Uses the socket's port: if the server's own namespace redirected the query, the answer already has the original port
    // again.
    let from_server = packet::is_dns_port(own_port(ctx));
    if from_server && is_active() {
        let header = Header::load(ctx, carrier)?;
        if header.is_response() {
            let message = Message::of(carrier, &header);
            if !has_shortcuts() || dns_short_reply(ctx.raw(), &message) == NOT_SHORT {
                let asked_at = served::answered(ctx, &message);
                samples::report_since(ctx, carrier.message, AT_SERVER | ANSWER, asked_at);
            }
            return Some(());
        }
    }
    if !packet::is_dns_port(carrier.destination_port) && is_as_connected(ctx, carrier) {
        return None; // most packets that are not DNS end here
    }
    // The header is checked before the expensive conntrack look-up, because few other packets look like a query.
    let header = Header::load(ctx, carrier)?;
    if !header.is_query() {
        return None;
    }
    // A redirected query may go to any port. Its answer is translated back before the ingress hook, so the lookup uses the
    // port that the client asked for.
    let redirected =
        conntrack::original_destination(ctx.as_ptr() as u64, carrier.family, &mut query.server);
    if !redirected {
        query.server.port = carrier.destination_port;
    }
    if !packet::is_dns_port(query.server.port) || !is_active() {
        return None;
    }
    if !redirected {
        query.server.address = carrier.address(ctx, true)?;
        query.server.family = carrier.family;
    }
    if query.server.is_multicast() {
        return None;
    }
    query.id = header.id;
    query.source_port = carrier.source_port;
    // Merges the verifier's paths. Otherwise the oldest kernels verify the rest again for each path.
    let hide = |number: u32| hide_from_verifier(number as u64, ctx.len() as u64) as u32;
    query.start = hide(carrier.message);
    query.additional = hide(header.additional as u32) as u8;
    query.server.family = hide(query.server.family as u32) as u16;
    query.server.port = hide(query.server.port as u32) as u16;
    query.server.address = query.server.address.map(hide);
    query.question = question(ctx, query.start, hide(header.questions as u32) != 0);
    // SAFETY: the verifier knows the context's fields.
    query.segments = unsafe { (*ctx.raw()).gso_segs } as u16;
    let skb = ctx.raw();
    pass(
        ctx,
        query.start,
        0,
        || dns_short_ask(skb, query),
        || dns_ask(skb, query),
    );
    Some(())
}

/// Gives a message to the short path, or else to the general one, and then to the samples.
#[inline(always)]
fn pass(
    ctx: &SkBuffContext,
    start: u32,
    flags: u8,
    short: impl FnOnce() -> u64,
    general: impl FnOnce() -> u64,
) {
    let result = if has_shortcuts() { short() } else { NOT_SHORT };
    if result == DONE {
        return;
    }
    cold_path();
    if result == NOT_SHORT {
        general();
    }
    samples::report(ctx, start, flags);
}

/// The port that the packet's socket is bound to; 0 without one.
#[inline(always)]
fn own_port(ctx: &SkBuffContext) -> u16 {
    // SAFETY: the verifier knows the context's fields.
    unsafe {
        let common = (*ctx.raw()).__bindgen_anon_2.sk;
        if common.is_null() {
            0
        } else {
            (*common).src_port as u16
        }
    }
}

/// True if the packet goes to the port that its socket is connected to: then it was not translated.
#[inline(always)]
fn is_as_connected(ctx: &SkBuffContext, carrier: &Carrier) -> bool {
    // SAFETY: the verifier knows the context's fields.
    unsafe {
        let common = (*ctx.raw()).__bindgen_anon_2.sk;
        // The field has two bytes. Kernels before 5.18 treat the read as a part of a four-byte field.
        !common.is_null() && u16::from_be((*common).dst_port) == carrier.destination_port
    }
}

#[inline(always)]
fn on_ingress(
    ctx: &SkBuffContext,
    carrier: &Carrier,
    (to_server, from_server): (bool, bool),
    answer: &mut Answer,
) -> Option<()> {
    if !is_active() {
        return None;
    }
    let to = Server {
        address: carrier.address(ctx, true)?,
        port: carrier.destination_port,
        family: carrier.family,
    };
    if to.is_multicast() {
        return None;
    }
    let header = Header::load(ctx, carrier)?;
    if header.is_response() {
        if from_server {
            log!(
                "DNS answer: id {}, outcome {}",
                header.id,
                header.outcome() as u8
            );
            answer.read(ctx, carrier, &header)?;
            answer.question = question(ctx, carrier.message, header.questions != 0);
            let skb = ctx.raw();
            pass(
                ctx,
                answer.start,
                ANSWER,
                || dns_short_take(skb, answer),
                || dns_take(skb, answer),
            );
        }
        return Some(());
    }
    if to_server && header.is_query() {
        let message = Message::of(carrier, &header);
        let short = || dns_short_receive(ctx.raw(), &message);
        pass(ctx, carrier.message, AT_SERVER, short, || {
            served::received(ctx, &message)
        });
    }
    Some(())
}
