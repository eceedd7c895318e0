//! What events name: tables, protocols, and how close a table is to its limit.

use std::{borrow::Cow, fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use tracer_common::AF_INET;

/// Address family of a neighbour table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Family {
    /// ARP.
    Ipv4,
    /// Neighbour discovery.
    Ipv6,
}

impl Family {
    /// Both, in the order in which the agent keeps its tables.
    pub const ALL: [Self; 2] = [Self::Ipv4, Self::Ipv6];

    /// Of a number as the kernel has it.
    pub const fn of(number: u16) -> Self {
        if number == AF_INET {
            Self::Ipv4
        } else {
            Self::Ipv6
        }
    }

    /// As in events and labels.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ipv4 => "ipv4",
            Self::Ipv6 => "ipv6",
        }
    }

    /// For sentences.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Ipv4 => "IPv4",
            Self::Ipv6 => "IPv6",
        }
    }
}

/// Pressure on a table.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum PressureState {
    /// Enough free entries.
    #[default]
    Normal,
    /// 0.7 of the limit, or full in less than 600 s.
    Rising,
    /// 0.9 of the limit, or full in less than 60 s.
    Critical,
}

impl PressureState {
    /// All states, the lowest first.
    pub const ALL: [Self; 3] = [Self::Normal, Self::Rising, Self::Critical];

    /// As in events: `normal`, `rising`, `critical`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Normal => "normal",
            Self::Rising => "rising",
            Self::Critical => "critical",
        }
    }
}

/// What is missing on a connection while later packets have arrived: large packets get lost on such a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Missing {
    /// The beginning of what the other end has sent.
    Received,
    /// The beginning of what this end has sent.
    Sent,
}

impl Missing {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Received, Self::Sent];

    /// As in events.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Received => "received",
            Self::Sent => "sent",
        }
    }
}

/// Why the kernel sent a reset: named as in its include/net/rstreason.h without `SK_RST_REASON_` and in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResetReason(pub Cow<'static, str>);

impl ResetReason {
    /// No socket has this connection, or listens on this port.
    pub const NO_SOCKET: Self = Self(Cow::Borrowed("no_socket"));
}

impl fmt::Display for ResetReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for ResetReason {
    type Err = std::convert::Infallible;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(Self(text.to_owned().into()))
    }
}

/// Protocol of a dropped packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// By its number in the IP header (IANA's protocol numbers).
    Ip(u8),
    /// Its addresses are those of the sender and the target.
    Arp,
    /// None of IPv4, IPv6 and ARP.
    Other,
}

/// Protocols with a name.
const PROTOCOLS: [(u8, &str); 5] = [
    (1, "icmp"),
    (6, "tcp"),
    (17, "udp"),
    (58, "icmpv6"),
    (132, "sctp"),
];

const ARP: &str = "arp";
const OTHER: &str = "other";

impl Protocol {
    /// True for ARP, and for ICMPv6, which neighbour discovery is a part of.
    pub const fn finds_neighbours(self) -> bool {
        matches!(self, Self::Arp | Self::Ip(58))
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Ip(number) = self else {
            return f.write_str(if *self == Self::Arp { ARP } else { OTHER });
        };
        match PROTOCOLS.iter().find(|(known, _)| known == number) {
            Some((_, name)) => f.write_str(name),
            None => number.fmt(f),
        }
    }
}

impl FromStr for Protocol {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            ARP => return Ok(Self::Arp),
            OTHER => return Ok(Self::Other),
            _ => {}
        }
        match PROTOCOLS.iter().find(|(_, name)| *name == text) {
            Some((number, _)) => Ok(Self::Ip(*number)),
            None => text.parse().map(Self::Ip),
        }
    }
}
