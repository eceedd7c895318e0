//! Error answers and failed handshakes, each as one number.

use super::names::named;

named! {
    /// What went wrong. The code is 0 unless stated.
    Kind {
        /// An HTTP/1 answer. The code is its status: see [`is_error_status`].
        HttpStatus = "http_status",
        /// The server has reset an HTTP/2 stream. The code is that of RFC 9113 7, and not `NO_ERROR`, `CANCEL` or `STREAM_CLOSED`.
        StreamReset = "stream_reset",
        /// The server has sent GOAWAY. The code is that of RFC 9113 7, and not `NO_ERROR`.
        GoAway = "goaway",
        /// PostgreSQL has refused a login. The code is the SQLSTATE as a number in base 36; 0 if it was not found.
        PostgresLogin = "postgresql_login",
        /// MySQL has refused a connection or a login. The code is its error number.
        MysqlLogin = "mysql_login",
        /// Redis has refused a connection or a login. The code is a [`Redis`].
        RedisLogin = "redis_login",
        /// The client has ended a TLS handshake with an alert. The code is the alert, or [`ENCRYPTED`].
        ClientAlert = "tls_client_alert",
        /// The same for the server. After the client's last step, [`NO_CERTIFICATE`] is added if its certificate was empty.
        ServerAlert = "tls_server_alert",
        /// The server has answered a TLS hello with something else. The code is the [`super::Protocol`] of that answer.
        TlsToPlain = "tls_to_plain",
        /// The server expects TLS, and the client does not use it. The code is 0 if the server has answered with a TLS alert,
        /// and 1 if it has closed after reading five bytes, the header of a TLS record. Only the server's end shows that.
        PlainToTls = "plain_to_tls",
        /// The client has closed at once and without an alert, after the server's certificate and before any request.
        HandshakeLeft = "tls_client_left",
        /// The client has closed when PostgreSQL asked for its password.
        LoginLeft = "postgresql_client_left",
        /// The client has closed when MySQL asked for its full password, or for another authentication method.
        MysqlLeft = "mysql_client_left",
        /// An HTTP/2 call was cancelled before its answer, and the server has answered another since.
        StreamCancelled = "stream_cancelled",
    }
}

named! {
    /// Why Redis refuses a client.
    Redis {
        /// The client has sent no password.
        NoPassword = "NOAUTH",
        /// Its user or password is wrong, or the server has none.
        WrongPassword = "WRONGPASS",
        /// The server has reached `maxclients`.
        Limit = "maxclients",
        /// The server is in protected mode.
        Denied = "DENIED",
    }
}

named! {
    /// The errors that the metrics distinguish. New ones come last: the numbers index stored counters.
    Class {
        /// Forbidden.
        Http403 = "http_403",
        /// Too Many Requests.
        Http429 = "http_429",
        /// The other error statuses below 500.
        Http4xx = "http_4xx",
        /// Internal Server Error.
        Http500 = "http_500",
        /// Bad Gateway.
        Http502 = "http_502",
        /// Service Unavailable.
        Http503 = "http_503",
        /// Gateway Timeout.
        Http504 = "http_504",
        /// The other statuses from 500 on.
        Http5xx = "http_5xx",
        /// A reset stream, or GOAWAY with an error.
        Http2 = "http2",
        /// A database has refused a connection or a login.
        Login = "login",
        /// An alert has ended a TLS handshake.
        TlsAlert = "tls_alert",
        /// Only one end uses TLS.
        TlsMismatch = "tls_mismatch",
    }
}

/// How many classes there are.
pub const CLASSES: usize = Class::ALL.len();

/// In place of an alert that TLS 1.3 has encrypted. Only its size and its position show that it is one.
pub const ENCRYPTED: u32 = 1 << 8;
/// See [`Kind::ServerAlert`].
pub const NO_CERTIFICATE: u32 = 1 << 9;

const CODE_BITS: u32 = 26;

/// True for 5xx, and for the statuses with which a server or proxy rejects a caller or its connection.
#[inline(always)]
pub const fn is_error_status(status: u32) -> bool {
    const FROM_400: u32 = 1 | 1 << 3 | 1 << 8 | 1 << 13 | 1 << 21 | 1 << 26 | 1 << 29 | 1 << 31;
    match status {
        400..432 => FROM_400 >> (status - 400) & 1 != 0,
        500..600 => true,
        _ => false,
    }
}

/// A [`Kind`] and its code; 0: none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Error(pub u32);

impl Error {
    /// Cuts the code to 26 bits.
    #[inline(always)]
    pub const fn new(kind: Kind, code: u32) -> Self {
        Self((kind as u32 + 1) << CODE_BITS | Self(code).code())
    }

    /// `None` if there is no error.
    pub fn kind(self) -> Option<Kind> {
        Kind::of(((self.0 >> CODE_BITS) as u8).checked_sub(1)?)
    }

    /// See [`Kind`].
    #[inline(always)]
    pub const fn code(self) -> u32 {
        self.0 & ((1 << CODE_BITS) - 1)
    }

    /// `None` for a client that leaves, because health checks do that too.
    #[inline(always)]
    pub const fn class(self) -> Option<Class> {
        let kind = ((self.0 >> CODE_BITS) as u8).wrapping_sub(1);
        Some(if kind == Kind::HttpStatus as u8 {
            match self.code() {
                403 => Class::Http403,
                429 => Class::Http429,
                ..500 => Class::Http4xx,
                500 => Class::Http500,
                502 => Class::Http502,
                503 => Class::Http503,
                504 => Class::Http504,
                _ => Class::Http5xx,
            }
        } else if kind <= Kind::GoAway as u8 {
            Class::Http2
        } else if kind <= Kind::RedisLogin as u8 {
            Class::Login
        } else if kind <= Kind::ServerAlert as u8 {
            Class::TlsAlert
        } else if kind <= Kind::PlainToTls as u8 {
            Class::TlsMismatch
        } else {
            return None;
        })
    }
}
