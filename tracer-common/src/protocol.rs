//! The protocols that tracer recognises by their headers, and the errors that they show. Only these numbers leave the kernel.

pub mod error;
mod hello;
mod http;
mod login;
mod message;
mod reader;
mod tls;

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

pub use self::{
    message::{HEAD, Head, Role},
    reader::{Reader, Turn},
};

/// Declares an enum whose variants have a number for the kernel and a name for users.
macro_rules! named {
    ($(#[$doc:meta])* $type:ident { $($(#[$about:meta])* $variant:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum $type { $($(#[$about])* $variant,)* }

        impl $type {
            /// All, by number.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Its name in events and metrics.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// The one with this name.
            pub fn parse(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|one| one.name() == name)
            }

            /// The one with this number.
            pub fn of(number: u8) -> Option<Self> {
                Self::ALL.get(usize::from(number)).copied()
            }
        }
    };
}
use named;

named! {
    /// What a connection carries.
    Protocol {
        /// No header has been read: the connection has carried no data, or reading is off.
        Unknown = "unknown",
        /// None of the others, or a WebSocket.
        Other = "other",
        /// HTTP/1.0 or 1.1 without TLS.
        Http = "http",
        /// HTTP/2 without TLS. Its statuses are compressed, and are not read.
        Http2 = "http2",
        /// TLS, whatever is inside.
        Tls = "tls",
        /// PostgreSQL without TLS.
        Postgres = "postgresql",
        /// MySQL or MariaDB without TLS.
        Mysql = "mysql",
        /// Redis without TLS.
        Redis = "redis",
    }
}

named! {
    /// The last step that a TLS handshake has reached.
    Step {
        /// The client has sent its hello.
        ClientHello = "client_hello",
        /// The server has answered with its hello and its certificate.
        ServerHello = "server_hello",
        /// The client has answered that, with its own certificate if it was asked for one. It has sent no request.
        ClientFinished = "client_finished",
        /// The client has sent data of its application.
        Done = "done",
    }
}

/// Length of the map `ERRORS`.
pub const ERRORS: u32 = 2048;

/// How often a flow has had one error: value of the map `ERRORS`. An entry may be evicted, like its flow.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Tally {
    /// When the entry was made, `CLOCK_MONOTONIC` nanoseconds; 0: it is free.
    pub created_ns: u64,
    /// [`crate::flow::Flow::created_ns`].
    pub flow_created_ns: u64,
    /// Added to atomically.
    pub count: u64,
    /// The flow's index in the map `FLOWS`.
    pub flow: u32,
    /// [`error::Error`].
    pub error: u32,
    /// When it last had an event, as the times of [`crate::exchange`].
    pub reported_at: u32,
    /// `count` at that time, wrapping around.
    pub reported: u32,
}
