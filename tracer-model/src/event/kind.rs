//! The kinds of events, by their names in the interface.

use std::str::FromStr;

/// Kind of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// A neighbour creation was refused, because the table is full.
    NeighbourOverflow,
    /// The neighbour table's pressure changed.
    NeighbourPressure,
    /// A lookup failed.
    DnsFailure,
    /// A lookup succeeded, but slowly.
    DnsSlow,
    /// An application got no address for a name.
    DnsUnresolved,
    /// A packet was dropped for a reason that means failure.
    Drop,
    /// A TCP connection attempt or an established connection failed.
    ConnectFailure,
    /// A TCP connection attempt succeeded, but slowly.
    ConnectSlow,
    /// A header showed an error answer, a refused login or a failed TLS handshake.
    ProtocolError,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 9] = [
        Self::NeighbourOverflow,
        Self::NeighbourPressure,
        Self::DnsFailure,
        Self::DnsSlow,
        Self::DnsUnresolved,
        Self::Drop,
        Self::ConnectFailure,
        Self::ConnectSlow,
        Self::ProtocolError,
    ];

    /// As in the field `kind`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NeighbourOverflow => "neighbour_overflow",
            Self::NeighbourPressure => "neighbour_pressure",
            Self::DnsFailure => "dns_failure",
            Self::DnsSlow => "dns_slow",
            Self::DnsUnresolved => "dns_unresolved",
            Self::Drop => "drop",
            Self::ConnectFailure => "connect_failure",
            Self::ConnectSlow => "connect_slow",
            Self::ProtocolError => "protocol_error",
        }
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|kind| kind.name() == s);
        found.ok_or_else(|| format!("expected one of {}", Self::ALL.map(Self::name).join(", ")))
    }
}
