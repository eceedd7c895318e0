//! Steps through the hellos of TLS by their length fields (RFC 8446 4.1). Names and keys are skipped.

use super::{
    message::{Head, Message, Role},
    reader::{Reader, expect, mark},
};

/// The bytes of a hello's record before its session ID.
const FIXED_PART: u32 = 43;

const ALPN: u32 = 16;
const PRE_SHARED_KEY: u32 = 41;
const PSK_MODES: u32 = 45;
/// The lengths of ALPN with `h2`, with `http/1.1`, and with both.
const ONLY_HTTP2: u32 = 5;
const ONLY_HTTP1: u32 = 11;
const BOTH_HTTP: u32 = 14;

impl Reader {
    /// `len`: that of the record with its header.
    #[inline(always)]
    pub(super) const fn begin_hello(&mut self, head: &Head, len: u32) -> Message {
        let mut message = Message::new(Role::Handshake, len);
        if len > FIXED_PART {
            (message.skip, self.left) = (FIXED_PART, len - FIXED_PART);
            self.expects[head.sender()] = expect::SESSION_ID;
        }
        message
    }

    #[inline(always)]
    pub(super) const fn hello_field(&mut self, head: &Head) -> Message {
        let (byte, first, second) = (
            head.number::<0, 1>(),
            head.number::<0, 2>(),
            head.number::<2, 2>(),
        );
        let (mut skip, mut next) = match self.expects[head.sender()] {
            _ if head.len < 4 => (self.left, expect::RECORD),
            expect::SESSION_ID => (1 + byte, expect::SUITES),
            expect::SUITES if head.is_of_server => {
                self.marks |= match first {
                    0x1302 => mark::TLS_13 | mark::SHA_384,
                    0x1300..0x1400 => mark::TLS_13,
                    _ => 0,
                };
                (self.left, expect::RECORD)
            }
            expect::SUITES => (2 + first, expect::COMPRESSION),
            // With the length of all extensions.
            expect::COMPRESSION => (1 + byte + 2, expect::EXTENSION),
            _ => {
                if first == PRE_SHARED_KEY {
                    self.offered = second;
                }
                self.marks |= match (first, second) {
                    (PSK_MODES, _) => mark::RESUMES,
                    (ALPN, ONLY_HTTP2 | BOTH_HTTP) => mark::OFFERS_HTTP | mark::OFFERS_HTTP2,
                    (ALPN, ONLY_HTTP1) => mark::OFFERS_HTTP,
                    _ => 0,
                };
                (4 + second, expect::EXTENSION)
            }
        };
        if skip >= self.left {
            (skip, next) = (self.left, expect::RECORD);
        }
        (self.left, self.expects[head.sender()]) = (self.left - skip, next);
        Message::new(Role::Control, skip)
    }

    /// True if the client has offered HTTP inside TLS, so that its first data is a request.
    #[inline(always)]
    pub const fn offers_http(&self) -> bool {
        self.has(mark::OFFERS_HTTP)
    }

    /// True if the client has offered HTTP/2. TLS 1.3 hides the server's choice.
    #[inline(always)]
    pub const fn offers_http2(&self) -> bool {
        self.has(mark::OFFERS_HTTP2)
    }
}
