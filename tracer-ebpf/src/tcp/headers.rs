//! Passes the first bytes of messages to [`tracer_common::protocol`]. They exist only on the stack.
//!
//! The functions with C linkage are global: see [`crate::util`].

use aya_ebpf::{bindings::__sk_buff, helpers::generated::bpf_skb_load_bytes};
use tracer_common::protocol::{HEAD, Head};

use super::exchanges;

/// Set in a length if the server has sent the segment.
pub const OF_SERVER: u64 = 1 << 32;

/// Reads the headers in the last `len` bytes of a packet. Returns 0 if their positions are not known.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_read_segment(skb: *mut __sk_buff, place: u64, len: u64, gap: u64) -> u64 {
    let Some(exchange) = exchanges::at(place as u32) else {
        return 0;
    };
    let sizes = (gap as i32, len as u32);
    exchange.read_segment(
        len & OF_SERVER != 0,
        sizes,
        exchanges::now(),
        |exchange, offset| {
            let rest = len - offset as u64;
            let [first, second] = load(skb, rest as u32);
            let skip = tcp_read_message(place, first, second, rest);
            // The compiler must read the exchange again, because that call has changed it.
            core::hint::black_box(exchange);
            skip as u32
        },
    ) as u64
}

/// Reads up to [`HEAD`] bytes from the start of a packet's last `rest` bytes. TCP's payload is rarely in the linear part.
#[inline(always)]
fn load(skb: *mut __sk_buff, rest: u32) -> [u64; 2] {
    let mut words = [0_u64; 2];
    // The verifier must see bounds that LLVM would leave out.
    let len = (core::hint::black_box(rest.min(HEAD as u32) - 1) & (HEAD as u32 - 1)) + 1;
    // SAFETY: the verifier knows the context's fields, and `words` holds at least `len` bytes.
    unsafe { bpf_skb_load_bytes(skb.cast(), (*skb).len - rest, (&raw mut words).cast(), len) };
    words
}

/// It takes only numbers, so that it stays global on all kernels.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_read_message(place: u64, first: u64, second: u64, len: u64) -> u64 {
    let head = Head {
        words: [first, second].map(u64::from_be),
        len: len as u32,
        is_of_server: len & OF_SERVER != 0,
    };
    exchanges::at(place as u32).map_or(len, |exchange| {
        exchange.read_message(&head, exchanges::now()) as u64
    })
}
