//! A server's close that arrives after its acknowledgement of the client's FIN. By then, the kernel has replaced the client's
//! socket by a time-wait entry, which has no tracepoint. The kernel frees each segment for such an entry without a drop reason
//! (net/ipv4/tcp_ipv4.c, `do_time_wait`), so the hook `drops` sees it.

use tracer_common::{AF_INET, AF_INET6, tcp::Ends};

use super::{IPPROTO_TCP, follow_up};
use crate::{layout::*, util::read};

/// Among the flags of a TCP header.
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
    let head = read::<u64>(skb, OFF_SK_BUFF_HEAD.load())?;
    let ip = head + read::<u16>(skb, OFF_SK_BUFF_NETWORK_HEADER.load())? as u64;
    let header = read::<[u8; 10]>(ip, 0)?;
    let number = |at: usize| u16::from_be_bytes([header[at], header[at + 1]]) as u32;
    let mut client = Ends::default();
    let (tcp, end) = match header[0] >> 4 {
        4 if header[9] as u16 == IPPROTO_TCP => {
            (client.family, client.source[0]) = (AF_INET, read(ip, 16)?);
            ((header[0] & 0xf) as u32 * 4, number(2))
        }
        6 if header[6] as u16 == IPPROTO_TCP => {
            (client.family, client.source) = (AF_INET6, read(ip, 24)?);
            (40, 40 + number(4))
        }
        _ => return None,
    };
    let [offset, flags] = read::<[u8; 2]>(ip, tcp + 12)?;
    // Data may be a late answer.
    if flags & FIN == 0 || tcp + (offset >> 4) as u32 * 4 != end {
        return None;
    }
    client.source_port = u16::from_be(read(ip, tcp + 2)?);
    follow_up::note_late_close(&client, u32::from_be(read(ip, tcp + 4)?))
}
