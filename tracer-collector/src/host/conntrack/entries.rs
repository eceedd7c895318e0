//! Single entries of the connection tracking table, of the network namespace that the thread is in.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    ops::ControlFlow,
};

use netlink_packet_core::DefaultNla;
use netlink_sys::Socket;
use tracer_common::{AF_INET, AF_INET6};

use crate::host::netlink::{self, Question, nested, value};

/// `NFNL_SUBSYS_CTNETLINK` of include/uapi/linux/netfilter/nfnetlink.h.
pub(super) const SUBSYSTEM: u16 = 1;

/// Numbers of include/uapi/linux/netfilter/nfnetlink_conntrack.h.
const IPCTNL_MSG_CT_GET: u16 = 1;
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_TUPLE_REPLY: u16 = 2;
const CTA_STATUS: u16 = 3;
const CTA_PROTOINFO: u16 = 4;
const CTA_TIMEOUT: u16 = 7;
const CTA_PROTOINFO_TCP: u16 = 1;
const CTA_PROTOINFO_TCP_STATE: u16 = 1;
const CTA_FILTER: u16 = 25;
const CTA_FILTER_ORIG_FLAGS: u16 = 1;
/// The protocol and both ports (`CTA_FILTER_F_*` in net/netfilter/nf_internals.h). Not the addresses, because many kernels
/// compare those of IPv6 wrongly.
const FILTER_TUPLE: u32 = 0b11_1000;
/// Only the protocol and the destination port.
const FILTER_DESTINATION_PORT: u32 = 0b10_1000;
/// The destination address. It is only used for IPv4.
const FILTER_DESTINATION: u32 = 0b10;
/// Most entries with one destination that are read.
const MOST_AT_DESTINATION: usize = 32_768;
/// Most entries with the same ports that are read.
const MOST_ZONES: usize = 64;
const IPS_SEEN_REPLY: u32 = 2;
const CTA_TUPLE_IP: u16 = 1;
const CTA_TUPLE_PROTO: u16 = 2;
/// The attributes of the source address. The destination's attribute has the next number.
const CTA_IP_V4_SRC: u16 = 1;
const CTA_IP_V6_SRC: u16 = 3;
const CTA_PROTO_NUM: u16 = 1;
const CTA_PROTO_SRC_PORT: u16 = 2;
const CTA_PROTO_DST_PORT: u16 = 3;

/// The packets of a connection in one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tuple {
    /// Number of the IP protocol.
    pub protocol: u8,
    /// The port is 0 if the protocol has none.
    pub source: SocketAddr,
    /// As `source`.
    pub destination: SocketAddr,
}

/// The state of a TCP connection (`enum tcp_conntrack`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TcpState {
    /// Both ends may send.
    Established,
    /// Only one end has sent its FIN.
    HalfClosed,
    /// Both ends have sent their FIN.
    TimeWait,
}

/// A connection that the kernel tracks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// What the client sends, before any translation.
    pub original: Tuple,
    /// What the server answers.
    pub reply: Tuple,
    /// True if the server has answered.
    pub is_answered: bool,
    /// `None` for other states and protocols.
    pub state: Option<TcpState>,
    /// The seconds until the kernel forgets it, unless another packet comes.
    pub timeout: u32,
}

/// The connection with this reply tuple, if there is one.
pub fn with_reply(reply: Tuple) -> io::Result<Option<Entry>> {
    let entry = Table::default().find(CTA_TUPLE_REPLY, reply)?;
    Ok(entry.filter(|entry| entry.reply == reply))
}

/// Like [`Table::with_original`], but in any conntrack zone. Of several entries, it prefers one that is translated. The
/// kernel walks the whole table for this.
pub fn in_any_zone(original: Tuple) -> io::Result<Option<Entry>> {
    let (own, _) = filtered(
        original,
        FILTER_TUPLE | by_address(original),
        MOST_ZONES,
        |own| own == original,
    )?;
    let own = own.into_iter();
    Ok(own.max_by_key(|entry| entry.reply.source != original.destination))
}

/// Some of the connections that clients have opened to these addresses, which have the same family and port. The kernel walks
/// the whole table for this. Also returns true if these are all.
pub fn to(protocol: u8, destinations: &[SocketAddr]) -> io::Result<(Vec<Entry>, bool)> {
    let Some((&destination, others)) = destinations.split_first() else {
        return Ok((Vec::new(), true));
    };
    let original = Tuple {
        protocol,
        source: destination,
        destination,
    };
    let address = if others.is_empty() {
        by_address(original)
    } else {
        0
    };
    let is_wanted = |own: Tuple| destinations.contains(&own.destination);
    filtered(
        original,
        FILTER_DESTINATION_PORT | address,
        MOST_AT_DESTINATION,
        is_wanted,
    )
}

/// The flag that lets the kernel compare the destination's address, if it can.
const fn by_address(original: Tuple) -> u32 {
    if original.source.is_ipv4() {
        FILTER_DESTINATION
    } else {
        0
    }
}

/// The first entries with a wanted original tuple, and true if these are all. The kernel sends only those that agree with
/// `original` in the fields that `flags` selects.
fn filtered(
    original: Tuple,
    flags: u32,
    most: usize,
    is_wanted: impl Fn(Tuple) -> bool,
) -> io::Result<(Vec<Entry>, bool)> {
    let family = if original.source.is_ipv4() {
        AF_INET
    } else {
        AF_INET6
    };
    let flags = DefaultNla::new(CTA_FILTER_ORIG_FLAGS, flags.to_ne_bytes().to_vec());
    let asked = vec![
        original.attribute(CTA_TUPLE_ORIG),
        nested(CTA_FILTER, &[flags]),
    ];
    let question = Question::netfilter(SUBSYSTEM, IPCTNL_MSG_CT_GET, family as u8, asked);
    question.search(most, |_, entry| {
        Entry::parse(entry).filter(|entry| is_wanted(entry.original))
    })
}

/// Looks up many connections on one socket, because opening a socket costs more than a request.
#[derive(Default)]
pub struct Table(Option<Socket>);

impl Table {
    /// The connection that a client has opened with these packets, if there is one.
    pub fn with_original(&mut self, original: Tuple) -> io::Result<Option<Entry>> {
        let entry = self.find(CTA_TUPLE_ORIG, original)?;
        Ok(entry.filter(|entry| entry.original == original))
    }

    /// The connection that has such packets in either direction: the kernel compares the tuple with both.
    fn find(&mut self, kind: u16, tuple: Tuple) -> io::Result<Option<Entry>> {
        let family = if tuple.source.is_ipv4() {
            AF_INET
        } else {
            AF_INET6
        };
        let asked = vec![tuple.attribute(kind)];
        let question = Question::netfilter(SUBSYSTEM, IPCTNL_MSG_CT_GET, family as u8, asked);
        let socket = (self.0.take()).map_or_else(|| netlink::connect(question.protocol), Ok)?;
        let mut found = None;
        let answer = question.ask_on(&socket, |_, entry| {
            found = Entry::parse(entry);
            ControlFlow::Break(())
        })?;
        // The answer is one message, and it has been read.
        self.0 = Some(socket);
        match answer {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(found),
        }
    }
}

/// The table's first entries. They are a fair sample, because the table is in hash order.
pub fn sample(size: usize) -> io::Result<Vec<Entry>> {
    let question = Question::netfilter(SUBSYSTEM, IPCTNL_MSG_CT_GET, 0, Vec::new());
    Ok(question.all(size, |_, entry| Entry::parse(entry))?.0)
}

/// The clients' addresses of such a sample.
pub fn sample_clients(size: usize) -> io::Result<Vec<IpAddr>> {
    let entries = sample(size)?.into_iter();
    Ok(entries.map(|entry| entry.original.source.ip()).collect())
}

impl Entry {
    fn parse(bytes: &[u8]) -> Option<Self> {
        let tuple = |kind| Tuple::parse(value(bytes, kind)?);
        Some(Self {
            original: tuple(CTA_TUPLE_ORIG)?,
            reply: tuple(CTA_TUPLE_REPLY)?,
            is_answered: netlink::bytes(bytes, CTA_STATUS)
                .is_some_and(|status| u32::from_be_bytes(status) & IPS_SEEN_REPLY != 0),
            state: value(bytes, CTA_PROTOINFO).and_then(|info| {
                let tcp = value(info, CTA_PROTOINFO_TCP)?;
                match netlink::bytes(tcp, CTA_PROTOINFO_TCP_STATE)? {
                    [3] => Some(TcpState::Established),
                    [4 | 5] => Some(TcpState::HalfClosed),
                    [7] => Some(TcpState::TimeWait),
                    _ => None,
                }
            }),
            timeout: netlink::bytes(bytes, CTA_TIMEOUT).map_or(0, u32::from_be_bytes),
        })
    }
}

impl Tuple {
    fn parse(bytes: &[u8]) -> Option<Self> {
        let addresses = value(bytes, CTA_TUPLE_IP)?;
        let protocol = value(bytes, CTA_TUPLE_PROTO)?;
        let address = |end| {
            let v4 = || <[u8; 4]>::try_from(value(addresses, CTA_IP_V4_SRC + end)?).ok();
            let v6 = || <[u8; 16]>::try_from(value(addresses, CTA_IP_V6_SRC + end)?).ok();
            v4().map(IpAddr::from).or_else(|| v6().map(IpAddr::from))
        };
        let port = |kind| {
            let port = value(protocol, kind).and_then(|port| port.try_into().ok());
            port.map_or(0, u16::from_be_bytes)
        };
        Some(Self {
            protocol: *value(protocol, CTA_PROTO_NUM)?.first()?,
            source: (address(0)?, port(CTA_PROTO_SRC_PORT)).into(),
            destination: (address(1)?, port(CTA_PROTO_DST_PORT)).into(),
        })
    }

    fn attribute(&self, kind: u16) -> DefaultNla {
        let address = |end, address| match address {
            IpAddr::V4(v4) => DefaultNla::new(CTA_IP_V4_SRC + end, v4.octets().to_vec()),
            IpAddr::V6(v6) => DefaultNla::new(CTA_IP_V6_SRC + end, v6.octets().to_vec()),
        };
        let port = |kind, port: u16| DefaultNla::new(kind, port.to_be_bytes().to_vec());
        let addresses = [
            address(0, self.source.ip()),
            address(1, self.destination.ip()),
        ];
        let protocol = [
            DefaultNla::new(CTA_PROTO_NUM, vec![self.protocol]),
            port(CTA_PROTO_SRC_PORT, self.source.port()),
            port(CTA_PROTO_DST_PORT, self.destination.port()),
        ];
        let parts = [
            nested(CTA_TUPLE_IP, &addresses),
            nested(CTA_TUPLE_PROTO, &protocol),
        ];
        nested(kind, &parts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The attributes of an entry as Linux 6.18 wrote them: 10.244.0.6:40130 called 192.168.0.9:5432, and was masqueraded as
    /// 192.168.0.1:40052.
    #[cfg(target_endian = "little")]
    const RECORDED: &str = "\
        3400018014000180080001000af4000608000200c0a800091c0002800500010006000000060002009cc20000\
        0600030015380000340002801400018008000100c0a8000908000200c0a800011c0002800500010006000000\
        0600020015380000060003009c740000080003000000000e080008000000000008000c00b7f5940f08000b00\
        00000002080007000000003b300004802c000180050001000300000005000200000000000500030000000000\
        060004000000000006000500000000001c001880080001000000000008000200000000000800030000000000";

    #[cfg(target_endian = "little")]
    fn recorded() -> Vec<u8> {
        let digits = RECORDED.as_bytes().chunks(2);
        digits
            .map(|two| u8::from_str_radix(str::from_utf8(two).unwrap(), 16).unwrap())
            .collect()
    }

    fn tuple(source: &str, destination: &str) -> Tuple {
        Tuple {
            protocol: 6,
            source: source.parse().unwrap(),
            destination: destination.parse().unwrap(),
        }
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn an_entry_of_the_kernel_is_understood() {
        let entry = Entry {
            original: tuple("10.244.0.6:40130", "192.168.0.9:5432"),
            reply: tuple("192.168.0.9:5432", "192.168.0.1:40052"),
            is_answered: true,
            state: Some(TcpState::Established),
            timeout: 59,
        };
        let bytes = recorded();
        assert_eq!(Entry::parse(&bytes), Some(entry));
        // The question has the same form as the answer.
        let asked = netlink::emit(&[entry.reply.attribute(CTA_TUPLE_REPLY)]);
        assert!(bytes.windows(asked.len()).any(|part| part == asked));
        // A truncated entry never gives a wrong tuple.
        for end in 0..bytes.len() {
            let cut = Entry::parse(&bytes[..end]);
            assert!(cut.is_none_or(|cut| cut.reply == entry.reply), "{end}");
        }
    }

    #[test]
    fn a_tuple_is_read_as_it_was_written() {
        for tuple in [
            tuple("10.0.0.1:1", "10.0.0.2:65535"),
            tuple("[fd00::1]:5353", "[fd00::2]:53"),
        ] {
            let bytes = netlink::emit(&[tuple.attribute(CTA_TUPLE_ORIG)]);
            let written = value(&bytes, CTA_TUPLE_ORIG).unwrap();
            assert_eq!(Tuple::parse(written), Some(tuple));
        }
    }

    #[test]
    fn an_entry_without_ports_has_a_client_too() {
        let ping = [
            nested(
                CTA_TUPLE_IP,
                &[
                    DefaultNla::new(CTA_IP_V4_SRC, vec![10, 0, 0, 1]),
                    DefaultNla::new(CTA_IP_V4_SRC + 1, vec![10, 0, 0, 2]),
                ],
            ),
            nested(CTA_TUPLE_PROTO, &[DefaultNla::new(CTA_PROTO_NUM, vec![1])]),
        ];
        let parsed = Tuple::parse(&netlink::emit(&ping)).unwrap();
        assert_eq!(parsed.source, "10.0.0.1:0".parse().unwrap());
    }
}
