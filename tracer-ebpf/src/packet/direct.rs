//! Ports and addresses of a packet at a cgroup hook.
//!
//! The hooks run for every packet of every socket on the node, so they must return early for packets that are not DNS. They
//! read the ports by direct packet access, from the linear part of the packet.

use core::ptr::NonNull;

use aya_ebpf::{
    EbpfContext as _, bindings::__sk_buff, helpers::generated::bpf_skb_load_bytes,
    programs::SkBuffContext,
};
use tracer_common::{AF_INET, AF_INET6};

use crate::layout::DNS_PORTS;

const IPPROTO_TCP: u8 = 6;
const IPPROTO_UDP: u8 = 17;
/// Flags of a TCP header.
const SYN: u8 = 0x02;
pub const RST: u8 = 0x04;
pub const ACK: u8 = 0x10;
const PSH_FIN: u8 = 0x09;
const UDP_HEADER: u32 = 8;
/// Without options.
const TCP_HEADER: usize = 20;
/// The size of the length field that precedes each DNS message on a TCP connection.
pub const LENGTH_PREFIX: u32 = 2;

/// Converts between aya's context and the kernel's pointer, because a global function can take only the pointer.
pub trait RawContext {
    /// `skb` must be the program's own context.
    fn of(skb: *mut __sk_buff) -> Self;
    fn raw(&self) -> *mut __sk_buff;
}

impl RawContext for SkBuffContext {
    #[inline(always)]
    fn of(skb: *mut __sk_buff) -> Self {
        // SAFETY: the verifier accepts only the program's context for such an argument, and that is never null.
        Self::new(unsafe { NonNull::new_unchecked(skb) })
    }

    #[inline(always)]
    fn raw(&self) -> *mut __sk_buff {
        self.as_ptr().cast()
    }
}

/// The data of a TCP segment.
#[derive(Clone, Copy, Default)]
pub struct Segment {
    /// The sequence number after its last byte.
    pub end: u32,
    pub len: u32,
    /// True if the sender has no more to send, or wants it delivered.
    pub is_pushed: bool,
}

/// A packet that may carry a DNS message: any UDP datagram, or a TCP segment from or to a DNS port.
pub struct Carrier {
    /// `AF_INET` or `AF_INET6`.
    pub family: u16,
    /// Host byte order.
    pub source_port: u16,
    /// Host byte order.
    pub destination_port: u16,
    pub over_tcp: bool,
    /// Offset of the DNS message. For a TCP segment that has not been parsed yet, the offset of its payload.
    pub message: u32,
}

impl Carrier {
    /// The packet's source or destination address, network byte order; IPv4 in the first word.
    #[inline(always)]
    pub fn address(&self, ctx: &SkBuffContext, destination: bool) -> Option<[u32; 4]> {
        address(ctx, self.family, destination)
    }
}

/// The source or destination address of a packet of this family, network byte order; IPv4 in the first word.
#[inline(always)]
pub fn address(ctx: &SkBuffContext, family: u16, destination: bool) -> Option<[u32; 4]> {
    let skb: *mut __sk_buff = ctx.raw();
    // SAFETY: the verifier knows the context's fields.
    let (start, end) = unsafe { ((*skb).data as usize, (*skb).data_end as usize) };
    // `carrier` has already found the header in the linear part, but the verifier needs the check here too.
    if family == AF_INET {
        if start + 20 > end {
            return None;
        }
        let at = start + if destination { 16 } else { 12 };
        // SAFETY: bounds checked above.
        Some([unsafe { *(at as *const u32) }, 0, 0, 0])
    } else {
        if start + 40 > end {
            return None;
        }
        let at = start + if destination { 24 } else { 8 };
        // SAFETY: as above.
        Some(unsafe { *(at as *const [u32; 4]) })
    }
}

/// Reads integers at an offset of the packet, in the linear part or not, in network byte order. It reads words rather than
/// bytes, because LLVM would load bytes one by one and keep each on the stack.
#[inline(always)]
pub fn load<T: Copy + Default>(ctx: &SkBuffContext, offset: u32) -> Option<T> {
    let mut numbers = T::default();
    let (to, len) = ((&raw mut numbers).cast(), size_of::<T>() as u32);
    // SAFETY: `numbers` holds `len` bytes, and any bytes are valid numbers.
    let ret = unsafe { bpf_skb_load_bytes(ctx.raw().cast(), offset, to, len) };
    (ret == 0).then_some(numbers)
}

/// As [`load`], but faster if the bytes are in the linear part, which is the usual case.
#[inline(always)]
pub fn load_linear<T: Copy + Default>(ctx: &SkBuffContext, offset: u32) -> Option<T> {
    let skb: *mut __sk_buff = ctx.raw();
    // SAFETY: the verifier knows the context's fields.
    let (start, end) = unsafe { ((*skb).data as usize, (*skb).data_end as usize) };
    // No header is longer than the mask allows. The verifier needs the mask, and `black_box` keeps LLVM from removing it.
    // The mask comes last, because verifiers before 5.16 forget the bounds of a value that passes through the stack.
    let at = start + (core::hint::black_box(offset) & 0x7f) as usize;
    if at + size_of::<T>() > end {
        return load(ctx, offset);
    }
    // SAFETY: bounds checked above.
    Some(unsafe { *(at as *const T) })
}

/// True for the ports of `--dns-port`.
#[inline(always)]
pub fn is_dns_port(port: u16) -> bool {
    DNS_PORTS.contains(port)
}

/// The packet's ports and the offset of its payload, if it may carry a DNS message. Returns as early as possible for other
/// packets, above all TCP.
///
/// `TO_SERVER` is true if the packet leaves its socket, and false if it arrives. `on_control` gets the flags of a SYN or a
/// reset. `on_segment` gets each TCP segment with data that is not a [`Carrier`].
#[inline(always)]
pub fn carrier<const TO_SERVER: bool>(
    ctx: &SkBuffContext,
    on_control: impl FnOnce(u8),
    on_segment: impl FnOnce(Segment),
) -> Option<Carrier> {
    let skb: *mut __sk_buff = ctx.raw();
    // SAFETY: the verifier knows the context's fields; data begins with the IP header.
    let (start, end) = unsafe { ((*skb).data as usize, (*skb).data_end as usize) };
    // 20 bytes is the shorter of the two IP headers. (With a check for only one byte, LLVM would turn `+ 1 >` into `>=`,
    // from which the verifier learns nothing.)
    if start + 20 > end {
        return None;
    }
    // SAFETY: bounds checked above.
    let first = unsafe { *(start as *const u8) };
    let (family, header, ports) = match first >> 4 {
        4 => {
            // SAFETY: bounds checked above.
            let protocol = unsafe { *((start + 9) as *const u8) };
            if protocol == IPPROTO_TCP && first & 0xf == 5 {
                return segment::<TO_SERVER>(
                    ctx,
                    (on_control, on_segment),
                    AF_INET,
                    start,
                    20,
                    end,
                );
            }
            if protocol != IPPROTO_UDP {
                return None;
            }
            // A later fragment has no UDP header. (In both directions, this hook sees whole packets.)
            // SAFETY: bounds checked above.
            let fragment = u16::from_be(unsafe { *((start + 6) as *const u16) });
            if fragment & 0x1fff != 0 {
                return None;
            }
            let header = ((first & 0xf) as usize) * 4;
            // Packets with IP options are rare, and take the slower path.
            let ports = if header == 20 {
                linear_ports(start + 20, end)
            } else {
                None
            };
            (AF_INET, header, ports)
        }
        6 => {
            if start + 40 > end {
                return None;
            }
            // IPv6 extension headers are not followed.
            // SAFETY: bounds checked above.
            let protocol = unsafe { *((start + 6) as *const u8) };
            if protocol == IPPROTO_TCP {
                return segment::<TO_SERVER>(
                    ctx,
                    (on_control, on_segment),
                    AF_INET6,
                    start,
                    40,
                    end,
                );
            }
            if protocol != IPPROTO_UDP {
                return None;
            }
            (AF_INET6, 40, linear_ports(start + 40, end))
        }
        _ => return None,
    };
    let [source, destination] = match ports {
        Some(ports) => ports,
        None => load(ctx, header as u32)?,
    };
    Some(Carrier {
        family,
        source_port: u16::from_be(source),
        destination_port: u16::from_be(destination),
        over_tcp: false,
        message: header as u32 + UDP_HEADER,
    })
}

/// Parses a TCP segment, and returns it if it is between a client and a DNS port. The kernel keeps the headers in the linear
/// part.
#[inline(always)]
fn segment<const TO_SERVER: bool>(
    ctx: &SkBuffContext,
    (on_control, on_segment): (impl FnOnce(u8), impl FnOnce(Segment)),
    family: u16,
    start: usize,
    ip_header: usize,
    end: usize,
) -> Option<Carrier> {
    let at = start + ip_header;
    if at + TCP_HEADER > end {
        return None;
    }
    // SAFETY: bounds checked above.
    let [source, destination] = unsafe { *(at as *const [u16; 2]) };
    // SAFETY: as above.
    let [header, flags] = unsafe { *((at + 12) as *const [u8; 2]) };
    let message = ip_header as u32 + (header >> 4) as u32 * 4;
    // SAFETY: as above.
    let first = u32::from_be(unsafe { *((at + 4) as *const u32) });
    if flags & (SYN | RST) != 0 {
        on_control(flags);
    }
    if ctx.len() <= message {
        return None; // no data
    }
    let (source_port, destination_port) = (u16::from_be(source), u16::from_be(destination));
    if !is_dns_port(if TO_SERVER {
        destination_port
    } else {
        source_port
    }) {
        let len = ctx.len() - message;
        on_segment(Segment {
            end: first.wrapping_add(len),
            len,
            is_pushed: flags & PSH_FIN != 0,
        });
        return None;
    }
    Some(Carrier {
        family,
        source_port,
        destination_port,
        over_tcp: true,
        message,
    })
}

#[inline(always)]
fn linear_ports(at: usize, end: usize) -> Option<[u16; 2]> {
    if at + 4 > end {
        return None;
    }
    // SAFETY: bounds checked above.
    Some(unsafe { *(at as *const [u16; 2]) })
}
