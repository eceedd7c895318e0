//! The two programs that see the packets of all sockets. They pass DNS messages to [`dns`], other TCP segments to
//! [`segments`], other datagrams to [`udp`], and SYNs to the check of the accept queue.
//!
//! cgroup_skb at the root of cgroup2 sees each packet once at the sending socket and once at the receiving socket. On egress
//! it runs before the neighbour is resolved. So it sees a query that is dropped because the neighbour table is full, which
//! no capture on a device does.
//!
//! The programs belong to the hook `dns`. Do not rename them: their links in the state directory have these names.

use aya_ebpf::{macros::cgroup_skb, programs::SkBuffContext};
use tracer_common::dns::sample::ANSWER;

use crate::{
    dns,
    drops::accept_queue::drops_unaccepted,
    layout::FOLLOWS_CALLS,
    packet::{self, ACK, RST, RawContext as _, Segment},
    tcp::segments,
    udp,
};

/// Lets the packet pass.
const PASS: i32 = 1;

#[cgroup_skb(egress)]
pub fn dns_egress(ctx: SkBuffContext) -> i32 {
    let mut segment = Segment::default();
    if let Some(carrier) = packet::carrier::<true>(&ctx, |_| (), |parsed| segment = parsed) {
        if !dns::leaves(&ctx, &carrier) {
            udp::udp_leaves(ctx.raw());
        }
    } else {
        segments::note::<true>(ctx.raw(), segment);
        dns::sample_at_server(&ctx, segment.len, ANSWER);
    }
    PASS
}

#[cgroup_skb(ingress)]
pub fn dns_ingress(ctx: SkBuffContext) -> i32 {
    let on_control = |flags: u8| {
        if FOLLOWS_CALLS.load() == 0 {
            return;
        }
        if flags & RST != 0 {
            segments::tcp_note_reset(ctx.raw(), (flags & ACK) as u64);
        } else if flags & ACK == 0 {
            drops_unaccepted(ctx.raw());
        }
    };
    let mut segment = Segment::default();
    if let Some(carrier) = packet::carrier::<false>(&ctx, on_control, |parsed| segment = parsed) {
        if !dns::arrives(&ctx, &carrier) {
            udp::udp_arrives(ctx.raw());
        }
    } else {
        segments::note::<false>(ctx.raw(), segment);
        dns::sample_at_server(&ctx, segment.len, 0);
    }
    PASS
}
