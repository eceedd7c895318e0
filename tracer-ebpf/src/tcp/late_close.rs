//! Detects a server's close that arrives after its acknowledgement of the client's FIN. By then, the kernel has replaced the
//! client's socket by a time-wait entry, which has no tracepoint. The kernel frees each segment for such an entry without a
//! drop reason (net/ipv4/tcp_ipv4.c, `do_time_wait`), so the hook `drops` sees it.

use tracer_common::tcp::Ends;

use super::follow_up;
use crate::{
    packet::kernel::{IPPROTO_TCP, Ip},
    util::read_fast,
};

/// FIN among the flags of a TCP header.
const FIN: u8 = 0x01;

/// Looks at a packet that was freed without a reason. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_late_close(skb: u64) -> u64 {
    let _ = try_late_close(skb); // most such packets are something else
    0
}

#[inline(always)]
fn try_late_close(skb: u64) -> Option<()> {
    let ip = Ip::of(skb).filter(|ip| ip.protocol() == Some(IPPROTO_TCP))?;
    let tcp = ip.next();
    let [offset, flags] = read_fast::<[u8; 2]>(tcp, 12)?;
    // A segment with data may be a late answer.
    if flags & FIN == 0 || tcp + (offset >> 4) as u64 * 4 != ip.end()? {
        return None;
    }
    let client = Ends {
        family: ip.family(),
        source: ip.destination()?,
        source_port: u16::from_be(read_fast(tcp, 2)?),
        ..Ends::default()
    };
    follow_up::note_late_close(&client, u32::from_be(read_fast(tcp, 4)?))
}
