//! The protocols and the steps of TLS, by number and by name.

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
pub(super) use named;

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
