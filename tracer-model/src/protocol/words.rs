//! The names of statuses, alerts and error numbers.

use std::fmt;

use tracer_common::protocol::{
    Protocol,
    error::{ENCRYPTED, Kind, NO_CERTIFICATE, Redis},
};

use super::ProtocolError;

impl ProtocolError {
    /// The number of a TLS alert, unless it is encrypted.
    pub fn alert(self) -> Option<u8> {
        let is_alert = matches!(self.kind, Kind::ClientAlert | Kind::ServerAlert);
        (is_alert && self.code & ENCRYPTED == 0).then_some(self.code as u8)
    }

    /// True if the server has ended a handshake after the client's empty certificate.
    pub fn lacks_certificate(self) -> bool {
        self.kind == Kind::ServerAlert && self.code & NO_CERTIFICATE != 0
    }

    /// The five characters of PostgreSQL's error.
    pub fn sqlstate(self) -> Option<String> {
        let digit = |place| char::from_digit(self.code / 36_u32.pow(place) % 36, 36);
        let text: String = (0..5).rev().filter_map(digit).collect();
        (self.kind == Kind::PostgresLogin && self.code != 0).then(|| text.to_uppercase())
    }

    /// Why Redis has refused the client.
    pub fn redis(self) -> Option<Redis> {
        Redis::of(self.code.try_into().ok()?).filter(|_| self.kind == Kind::RedisLogin)
    }

    /// What the code means, in at most four words.
    pub fn meaning(self) -> Option<&'static str> {
        match self.kind {
            Kind::HttpStatus => status(self.code),
            Kind::StreamReset | Kind::GoAway => HTTP2.get(self.code as usize).copied(),
            Kind::PostgresLogin => postgres(&self.sqlstate()?),
            Kind::MysqlLogin => mysql(self.code),
            Kind::RedisLogin => Some(match self.redis()? {
                Redis::NoPassword => "no password sent",
                Redis::WrongPassword => "wrong user or password",
                Redis::Limit => "too many connections",
                Redis::Denied => "protected mode",
            }),
            Kind::ClientAlert | Kind::ServerAlert => alert(self.alert()?),
            Kind::TlsToPlain
            | Kind::PlainToTls
            | Kind::HandshakeLeft
            | Kind::LoginLeft
            | Kind::MysqlLeft
            | Kind::StreamCancelled => None,
        }
    }
}

impl fmt::Display for ProtocolError {
    /// `the server answered with HTTP 503 (Service Unavailable)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let code = self.code;
        let alert = || {
            (self.alert()).map_or_else(
                || "an encrypted alert".to_owned(),
                |of| format!("alert {of}"),
            )
        };
        match self.kind {
            Kind::HttpStatus => write!(f, "the server answered with HTTP {code}"),
            Kind::StreamReset => write!(f, "the server reset an HTTP/2 stream with error {code}"),
            Kind::StreamCancelled => write!(f, "an HTTP/2 call was cancelled before its answer"),
            Kind::GoAway => write!(f, "the server sent an HTTP/2 GOAWAY with error {code}"),
            Kind::PostgresLogin => match self.sqlstate() {
                Some(state) => write!(f, "PostgreSQL refused the login with SQLSTATE {state}"),
                None => write!(f, "PostgreSQL refused the login"),
            },
            Kind::MysqlLogin => write!(f, "MySQL refused the login with error {code}"),
            Kind::RedisLogin => {
                let name = self.redis().map_or("an error", Redis::name);
                write!(f, "Redis refused the client with {name}")
            }
            Kind::ClientAlert => write!(f, "the client ended the TLS handshake with {}", alert()),
            Kind::ServerAlert => write!(f, "the server ended the TLS handshake with {}", alert()),
            Kind::TlsToPlain if code == Protocol::Http as u32 => {
                write!(f, "the server answered a TLS hello in plain HTTP")
            }
            Kind::TlsToPlain => write!(f, "the server answered a TLS hello without TLS"),
            Kind::PlainToTls if code == 0 => {
                write!(f, "the server answered a plain request with a TLS alert")
            }
            Kind::PlainToTls => write!(
                f,
                "the server closed after reading five bytes of a plain request, the size of a TLS header"
            ),
            Kind::HandshakeLeft => write!(
                f,
                "the client closed after the server's TLS certificate, without an alert or a request"
            ),
            Kind::LoginLeft => write!(
                f,
                "the client closed when PostgreSQL asked for its password"
            ),
            Kind::MysqlLeft => write!(f, "the client closed when MySQL asked for its password"),
        }?;
        if let Some(meaning) = self.meaning() {
            write!(f, " ({meaning})")?;
        }
        if self.lacks_certificate() {
            write!(f, " after an empty client certificate")?;
        }
        Ok(())
    }
}

/// RFC 9113 7.
const HTTP2: [&str; 14] = [
    "NO_ERROR",
    "PROTOCOL_ERROR",
    "INTERNAL_ERROR",
    "FLOW_CONTROL_ERROR",
    "SETTINGS_TIMEOUT",
    "STREAM_CLOSED",
    "FRAME_SIZE_ERROR",
    "REFUSED_STREAM",
    "CANCEL",
    "COMPRESSION_ERROR",
    "CONNECT_ERROR",
    "ENHANCE_YOUR_CALM",
    "INADEQUATE_SECURITY",
    "HTTP_1_1_REQUIRED",
];

const fn status(code: u32) -> Option<&'static str> {
    Some(match code {
        400 => "Bad Request",
        403 => "Forbidden",
        408 => "Request Timeout",
        413 => "Content Too Large",
        421 => "Misdirected Request",
        426 => "Upgrade Required",
        429 => "Too Many Requests",
        431 => "Header Fields Too Large",
        500 => "Internal Server Error",
        501 => "Not Implemented",
        502 => "Bad Gateway",
        503 => "Service Unavailable",
        504 => "Gateway Timeout",
        505 => "HTTP Version Not Supported",
        _ => return None,
    })
}

fn postgres(code: &str) -> Option<&'static str> {
    Some(match code {
        "08P01" => "protocol violation",
        "28000" => "no role or permission",
        "28P01" => "wrong user or password",
        "3D000" => "no such database",
        "42501" => "no permission to connect",
        "53300" => "too many connections",
        "57P03" => "starting, stopping or recovering",
        _ => return None,
    })
}

const fn mysql(code: u32) -> Option<&'static str> {
    Some(match code {
        1040 | 1203 => "too many connections",
        1044 => "database access denied",
        1045 | 1698 => "wrong user or password",
        1049 => "no such database",
        1129 => "host blocked after errors",
        1130 => "host not allowed",
        1226 => "user limit reached",
        1251 => "authentication method not supported",
        3159 => "TLS required",
        _ => return None,
    })
}

/// RFC 8446 6.
const fn alert(code: u8) -> Option<&'static str> {
    Some(match code {
        0 => "close notify",
        10 => "unexpected message",
        20 => "bad record MAC",
        40 => "handshake failure",
        42 => "bad certificate",
        43 => "unsupported certificate",
        44 => "certificate revoked",
        45 => "certificate expired",
        46 => "certificate unknown",
        47 => "illegal parameter",
        48 => "unknown CA",
        49 => "access denied",
        50 => "decode error",
        51 => "decrypt error",
        70 => "no common version",
        71 => "insufficient security",
        80 => "internal error",
        90 => "user canceled",
        109 => "missing extension",
        112 => "unrecognized name",
        116 => "certificate required",
        120 => "no common application protocol",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_shown_with_their_meaning() {
        let state = u32::from_str_radix("08P01", 36).unwrap();
        for (kind, code, end) in [
            (Kind::HttpStatus, 599, "HTTP 599"),
            (Kind::PostgresLogin, state, "08P01 (protocol violation)"),
            (Kind::ClientAlert, ENCRYPTED, "an encrypted alert"),
            (
                Kind::ServerAlert,
                NO_CERTIFICATE + 40,
                "40 (handshake failure) after an empty client certificate",
            ),
            (Kind::RedisLogin, u32::MAX, "an error"),
        ] {
            let text = ProtocolError { kind, code }.to_string();
            assert!(text.ends_with(end), "{text}");
        }
    }
}
