//! What came before and after a failed connection. It shows whether an application was harmed.

use std::{net::SocketAddr, num::NonZeroU16, ops::Not};

use serde::{Deserialize, Serialize};

use super::field::lenient;

/// Fields of a connection's event. A missing one proves nothing: the agent may not have seen it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Circumstances {
    /// Of an attempt: the other address, with the same port, to which the process then connected.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub fallback: Option<SocketAddr>,
    /// Of an attempt: others have connected to the server since this client began to fail.
    #[serde(skip_serializing_if = "Not::not", deserialize_with = "lenient")]
    pub others_connect: bool,
    /// The client's failed attempts or unanswered connections in a row at this destination, with this one.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub in_a_row: Option<NonZeroU16>,
    /// Of an unanswered connection: how many of the client's connections in a row were answered before those.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub answered_before: Option<NonZeroU16>,
    /// Of an unanswered connection: it was closed because the client's process ended.
    #[serde(skip_serializing_if = "Not::not", deserialize_with = "lenient")]
    pub exited: bool,
    /// Of an unanswered connection: the server's application closed its end as soon as the client had.
    #[serde(skip_serializing_if = "Not::not", deserialize_with = "lenient")]
    pub server_closed: bool,
    /// Of an unanswered connection to a server on this node: whether that had read all data.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub request_read: Option<bool>,
}
