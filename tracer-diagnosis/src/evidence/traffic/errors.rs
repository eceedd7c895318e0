//! The error answers and failed handshakes of a flow, sorted by the problem that they show.

use std::{net::IpAddr, time::SystemTime};

use tracer_common::protocol::{
    Protocol,
    error::{Kind, Redis},
};
use tracer_model::{
    flow::{Flow, Traffic},
    protocol::{ErrorCount, ProtocolError},
};

use crate::evidence::lifecycle::Life;

/// The alerts with which a client leaves without a complaint: `close_notify` and `user_canceled`.
const GOODBYES: [u8; 2] = [0, 90];

/// What errors with the same remedy have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Problem {
    /// HTTP 5xx, unless it blames the request.
    ServerError,
    /// HTTP 429.
    RateLimit,
    /// The other error statuses.
    BadRequest,
    /// A reset stream, or GOAWAY.
    Http2,
    /// HTTP/2 calls are cancelled before their answers.
    Cancelled,
    /// A database refuses this client.
    Login,
    /// A database starts, stops or recovers.
    Unavailable,
    /// A database has too many connections.
    Limit,
    /// The client closes when it is asked for a password.
    LoginLeft,
    /// The client ends a TLS handshake with an alert.
    ClientAlert,
    /// The server does.
    ServerAlert,
    /// The client closes after the server's certificate.
    HandshakeLeft,
    /// Only the client uses TLS.
    TlsToPlain,
    /// Only the server does.
    PlainToTls,
}

impl Problem {
    /// The problem that an error shows by itself.
    pub fn of(error: ProtocolError) -> Self {
        match (error.kind, error.code) {
            (Kind::HttpStatus, 429) => Self::RateLimit,
            (Kind::HttpStatus, ..=499 | 501 | 505) => Self::BadRequest,
            (Kind::HttpStatus, _) => Self::ServerError,
            (Kind::StreamReset | Kind::GoAway, _) => Self::Http2,
            (Kind::StreamCancelled, _) => Self::Cancelled,
            (Kind::PostgresLogin, _) => match error.sqlstate().as_deref() {
                Some("53300") => Self::Limit,
                Some("57P03") => Self::Unavailable,
                _ => Self::Login,
            },
            (Kind::MysqlLogin, 1040 | 1203 | 1226) => Self::Limit,
            (Kind::RedisLogin, _) if error.redis() == Some(Redis::Limit) => Self::Limit,
            (Kind::MysqlLogin | Kind::RedisLogin, _) => Self::Login,
            (Kind::LoginLeft | Kind::MysqlLeft, _) => Self::LoginLeft,
            (Kind::ClientAlert, _) if error.alert().is_none_or(|of| !GOODBYES.contains(&of)) => {
                Self::ClientAlert
            }
            (Kind::ClientAlert | Kind::HandshakeLeft, _) => Self::HandshakeLeft,
            (Kind::ServerAlert, _) => Self::ServerAlert,
            (Kind::TlsToPlain, _) => Self::TlsToPlain,
            (Kind::PlainToTls, _) => Self::PlainToTls,
        }
    }

    /// True if requests fail. Otherwise whole connections do.
    pub const fn is_of_requests(self) -> bool {
        matches!(
            self,
            Self::ServerError | Self::RateLimit | Self::BadRequest | Self::Http2 | Self::Cancelled
        )
    }
}

/// The errors of one flow that show one problem. Pods and Services are `NS/NAME`.
#[derive(Clone, Debug)]
pub struct Errors<'a> {
    /// That problem.
    pub problem: Problem,
    /// That flow.
    pub flow: &'a Flow,
    /// The most frequent first. Not empty.
    pub counts: Vec<ErrorCount>,
    /// The flow's requests or connections, whichever fail.
    pub calls: u64,
    /// The client, if it is a known pod.
    pub client: Option<&'a str>,
    /// True if it is on the node of the flow.
    pub is_client_here: bool,
    /// The Service that was called.
    pub service: Option<&'a str>,
    /// The pods that are known to be the server.
    pub servers: Vec<&'a str>,
    /// The client's address at the server's end, if that end was seen.
    pub seen_as: Option<IpAddr>,
    /// How many such errors the first server has with all its clients; 0 if that is not known.
    pub at_server: u64,
    /// True if the flow is the server's end, and its client is neither a known pod nor a probe of the node.
    pub is_from_outside: bool,
    /// The stages of the servers, each with the time of the last error by its node's clock. Empty unless all are known.
    pub lives: Vec<(Life<'a>, SystemTime)>,
}

impl Errors<'_> {
    /// The most frequent one.
    pub fn main(&self) -> ProtocolError {
        self.counts[0].error
    }

    /// How many there are.
    pub fn failed(&self) -> u64 {
        total(&self.counts)
    }

    /// True for the statuses with which a proxy reports a failure of its own call.
    pub fn are_of_gateway(&self) -> bool {
        self.problem == Problem::ServerError && (502..=504).contains(&self.main().code)
    }
}

/// The sum of these counts.
pub fn total<'a>(counts: impl IntoIterator<Item = &'a ErrorCount>) -> u64 {
    counts
        .into_iter()
        .map(|of| of.count)
        .fold(0, u64::saturating_add)
}

/// The protocols in which the server has answered. A plain answer to a TLS hello is not TLS.
pub fn protocols(traffic: &Traffic) -> impl Iterator<Item = Protocol> {
    let is_plain = traffic
        .errors
        .iter()
        .any(|of| of.error.kind == Kind::TlsToPlain);
    traffic
        .protocols
        .iter()
        .filter(move |of| !is_plain || *of != Protocol::Tls)
}
