//! What came before and after a failed connection. It shows whether an application was harmed.

use std::{
    net::{IpAddr, SocketAddr},
    num::NonZeroU16,
    ops::Not,
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::field::lenient;

/// A client that waits at least so many seconds may be polling. Most timeouts of other requests are shorter.
pub const LONG_POLL: f64 = 8.0;

/// Fields of a connection's event. A missing one proves nothing: the agent may not have seen it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a field of an event")]
pub struct Circumstances {
    /// `ip:port` to which the process connected instead, during this attempt or right after it. The port is the same.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub fallback: Option<SocketAddr>,
    /// Of an attempt: others have connected to the server since this client began to fail.
    #[serde(skip_serializing_if = "Not::not", deserialize_with = "lenient")]
    pub others_connect: bool,
    /// The client's failed attempts or unanswered connections in a row at this destination, with this one.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub in_a_row: Option<NonZeroU16>,
    /// How many of the client's connections in a row were answered before the unanswered ones. The first unanswered one adds its
    /// own answers.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub answered_before: Option<NonZeroU16>,
    /// Of an unanswered connection: it was closed because the client's process ended.
    #[serde(skip_serializing_if = "Not::not", deserialize_with = "lenient")]
    pub exited: bool,
    /// Of an unanswered connection: the server's application closed its end as soon as the client had.
    #[serde(skip_serializing_if = "Not::not", deserialize_with = "lenient")]
    pub server_closed: bool,
    /// Of an unanswered connection: the server closed its end without an answer, about 40 ms to 2.6 s after the client.
    #[serde(skip_serializing_if = "Not::not", deserialize_with = "lenient")]
    pub server_closed_late: bool,
    /// Of an unanswered connection: whether a server on this node had read all data.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub request_read: Option<bool>,
    /// Of a request that was not acknowledged: for how long nothing had come from the server before it, or before the server
    /// closed the connection.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub idle_seconds: Option<f64>,
    /// Of a request that was not acknowledged: how long ago the server closed the connection.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub closed_seconds: Option<f64>,
    /// The request was already in flight when the server closed the connection.
    #[serde(skip_serializing_if = "Not::not", deserialize_with = "lenient")]
    pub crossed: bool,
    /// The ICMP error of an attempt. Over IPv6, only `prohibited` is reported.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub icmp: Option<IcmpError>,
    /// The sender of the ICMP error; only over IPv4.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub icmp_from: Option<IpAddr>,
    /// Of an attempt: a BPF program refused it at the socket, so no packet was sent.
    #[serde(skip_serializing_if = "Not::not", deserialize_with = "lenient")]
    pub refused_at_socket: bool,
    /// Of an established connection: a proxy in the client's own pod had accepted it, not the server.
    #[serde(skip_serializing_if = "Not::not", deserialize_with = "lenient")]
    pub via_proxy: bool,
    /// Of a client's established connection: the node's connection tracking had no entry for it when it failed, or only a new one
    /// without replies. Calls to the address of a pod on this node are not checked.
    #[serde(skip_serializing_if = "Not::not", deserialize_with = "lenient")]
    pub untracked: bool,
    /// How long ago a BPF program last connected a socket of this pod to the backend, in place of the address that was called.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub translated_seconds: Option<f32>,
}

/// The codes of ICMP's "destination unreachable" (RFC 1812 5.2.7.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum IcmpError {
    /// A router has no route.
    NetworkUnreachable,
    /// The last router finds no host.
    HostUnreachable,
    /// A host refuses TCP with a reset, so this is a firewall.
    PortUnreachable,
    /// A firewall or a route forbids the packet.
    Prohibited,
    /// Any other code.
    Other,
}

impl IcmpError {
    /// Of a code of ICMP for IPv4.
    pub const fn of(code: u8) -> Self {
        match code {
            0 | 6 => Self::NetworkUnreachable,
            1 | 7 => Self::HostUnreachable,
            3 => Self::PortUnreachable,
            9 | 10 | 13 => Self::Prohibited,
            _ => Self::Other,
        }
    }

    /// For sentences.
    pub const fn label(self) -> &'static str {
        match self {
            Self::NetworkUnreachable => "network unreachable",
            Self::HostUnreachable => "host unreachable",
            Self::PortUnreachable => "port unreachable",
            Self::Prohibited => "administratively prohibited",
            Self::Other => "unreachable",
        }
    }
}

/// Fields of a dropped packet's event: what happened at its destination's port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PortHistory {
    /// Of a TCP packet without a socket: how long ago a listener at its port was closed.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub closed_seconds: Option<f64>,
    /// The listener was closed because its process exited with this code.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub exit_code: Option<u8>,
    /// The listener was closed because this signal ended its process.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub exit_signal: Option<u8>,
    /// Of a datagram at a full socket: that socket has never been read.
    #[serde(skip_serializing_if = "Not::not", deserialize_with = "lenient")]
    pub never_read: bool,
}
