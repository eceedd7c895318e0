//! Where connection tracking shows that the node has sent its TCP connections and UDP flows.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// Most receivers of a TCP [`Destination`]. With so many, others may be missing.
pub const MOST_RECEIVERS: usize = 8;

/// An address that the node translates, or one of its own with open connections.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    /// What the clients called.
    pub called: SocketAddr,
    /// True for UDP flows, which count as open connections whether they were answered or not.
    #[serde(default, rename = "udp", skip_serializing_if = "std::ops::Not::not")]
    pub is_udp: bool,
    /// Those with most connections first.
    pub receivers: Vec<Receiver>,
}

/// The answered connections to a [`Destination`] that went to one address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    /// The address that was called, if the node has not translated it.
    pub address: SocketAddr,
    /// Those that are open.
    #[serde(default)]
    pub open: u64,
    /// How many seconds ago others were closed without a reset, each value once and the latest first. The kernel forgets them after about 2 minutes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closed_seconds: Vec<u64>,
    /// For UDP: the last datagram came at most so many seconds ago.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_seconds: Option<u64>,
}
