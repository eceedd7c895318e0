//! Reads the IP header of a packet (`struct sk_buff`) from kernel memory.

use tracer_common::{AF_INET, AF_INET6};

use crate::{layout::*, util::read_fast};

pub const IPPROTO_TCP: u8 = 6;

/// The address of the packet's network header.
#[inline(always)]
pub fn network_header(skb: u64) -> Option<u64> {
    header_at(skb, OFF_SK_BUFF_NETWORK_HEADER.load())
}

/// The address of the header whose offset is in this field of the packet.
#[inline(always)]
pub fn header_at(skb: u64, field: u32) -> Option<u64> {
    let head = read_fast::<u64>(skb, OFF_SK_BUFF_HEAD.load())?;
    Some(head + read_fast::<u16>(skb, field)? as u64)
}

/// The address after the end of the packet's linear part. Data in page fragments is stored elsewhere.
#[inline(always)]
pub fn linear_end(skb: u64) -> Option<u64> {
    let head = read_fast::<u64>(skb, OFF_SK_BUFF_HEAD.load())?;
    Some(head + read_fast::<u32>(skb, OFF_SK_BUFF_TAIL.load())? as u64)
}

/// A header of IPv4 (RFC 791) or IPv6 (RFC 8200). Each field is read when it is needed, which saves stack.
#[derive(Clone, Copy)]
pub struct Ip {
    /// Its address.
    pub at: u64,
    /// Its first four bytes, host byte order.
    first: u32,
}

/// See [`Ip::fields`].
pub struct Fields {
    /// Bytes of the whole packet.
    pub size: u16,
    pub ttl: u8,
    pub protocol: u8,
    /// Always false for IPv6, which has an extension header for fragments.
    pub has_more_fragments: bool,
    /// Also always false for IPv6.
    pub is_later_fragment: bool,
}

impl Ip {
    /// The IP header of a packet. In a tunnel, the outer header.
    #[inline(always)]
    pub fn of(skb: u64) -> Option<Self> {
        Self::at(network_header(skb)?)
    }

    /// `None` if there is something else at this address.
    #[inline(always)]
    pub fn at(at: u64) -> Option<Self> {
        let first = u32::from_be(read_fast(at, 0)?);
        matches!(first >> 28, 4 | 6).then_some(Self { at, first })
    }

    #[inline(always)]
    pub fn is_v4(self) -> bool {
        self.first >> 28 == 4
    }

    /// `AF_INET` or `AF_INET6`.
    #[inline(always)]
    pub fn family(self) -> u16 {
        if self.is_v4() { AF_INET } else { AF_INET6 }
    }

    /// The protocol of the next header. For IPv6, that may be an extension header.
    #[inline(always)]
    pub fn protocol(self) -> Option<u8> {
        read_fast(self.at, if self.is_v4() { 9 } else { 6 })
    }

    /// The address of the next header.
    #[inline(always)]
    pub fn next(self) -> u64 {
        let len = if self.is_v4() {
            (self.first >> 24 & 0xf) * 4
        } else {
            40
        };
        self.at + len as u64
    }

    /// The address after the end of the packet, as if all of it were linear.
    #[inline(always)]
    pub fn end(self) -> Option<u64> {
        Some(if self.is_v4() {
            self.at + self.first as u16 as u64
        } else {
            self.next() + u16::from_be(read_fast(self.at, 4)?) as u64
        })
    }

    /// True for a fragment of IPv4 other than the first. It has no ports.
    #[inline(always)]
    pub fn is_later_fragment(self) -> Option<bool> {
        Some(self.is_v4() && u16::from_be(read_fast(self.at, 6)?) & 0x1fff != 0)
    }

    /// All fields but the addresses, with one read.
    #[inline(always)]
    pub fn fields(self) -> Option<Fields> {
        let [second, third] = read_fast::<[u32; 2]>(self.at, 4)?.map(u32::from_be);
        Some(if self.is_v4() {
            Fields {
                size: self.first as u16,
                ttl: (third >> 24) as u8,
                protocol: (third >> 16) as u8,
                has_more_fragments: second & 0x2000 != 0,
                is_later_fragment: second & 0x1fff != 0,
            }
        } else {
            Fields {
                size: ((second >> 16) as u16).saturating_add(40),
                ttl: second as u8,
                protocol: (second >> 8) as u8,
                has_more_fragments: false,
                is_later_fragment: false,
            }
        })
    }

    /// Network byte order; IPv4 in the first word.
    #[inline(always)]
    pub fn source(self) -> Option<[u32; 4]> {
        address(self.at, self.is_v4(), false)
    }

    /// As [`Self::source`].
    #[inline(always)]
    pub fn destination(self) -> Option<[u32; 4]> {
        address(self.at, self.is_v4(), true)
    }
}

/// The source or destination of a header whose version is known.
#[inline(always)]
pub fn address(header: u64, is_v4: bool, is_destination: bool) -> Option<[u32; 4]> {
    if is_v4 {
        Some([read_fast(header, 12 + 4 * is_destination as u32)?, 0, 0, 0])
    } else {
        read_fast(header, 8 + 16 * is_destination as u32)
    }
}
