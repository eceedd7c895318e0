//! Decides a connection's protocol once, and then knows where its messages start. It keeps no byte of them.

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

use super::{
    error::{Error, Kind},
    message::{Head, Message, Role},
    names::Protocol,
};

/// Indexes of the arrays with an entry for each end.
pub(super) const CLIENT: usize = 0;
pub(super) const SERVER: usize = 1;

/// Values of [`Reader::expects`].
pub(super) mod expect {
    /// The first message, which decides the protocol.
    pub const FIRST: u8 = 0;
    pub const NOTHING: u8 = 1;
    /// A request on a connection whose beginning was not seen.
    pub const ANY_REQUEST: u8 = 2;
    /// TLS may still begin, as after STARTTLS.
    pub const LATE_HELLO: u8 = 3;
    pub const METHOD: u8 = 4;
    pub const STATUS: u8 = 5;
    pub const FRAME: u8 = 6;
    pub const LOGIN: u8 = 7;
    /// A field of PostgreSQL's error message.
    pub const FIELD: u8 = 8;
    pub const RECORD: u8 = 9;
    pub const GOAWAY_CODE: u8 = 10;
    /// This and the next three are fields of a TLS hello.
    pub const SESSION_ID: u8 = 11;
    pub const SUITES: u8 = 12;
    pub const COMPRESSION: u8 = 13;
    pub const EXTENSION: u8 = 14;
    /// This and the next two are places in the header of an HTTP/1 answer. They end with the segment.
    pub const LINE: u8 = 15;
    pub const REST_OF_LINE: u8 = 16;
    pub const LENGTH: u8 = 17;
    /// The first bytes after a header that has ended with its segment.
    pub const BODY: u8 = 18;
}

/// Bits of [`Reader::marks`].
pub(super) mod mark {
    /// [`super::Reader::error`] is not counted yet.
    pub const NEW_ERROR: u32 = 1;
    /// That error ends the connection.
    pub const FAILED: u32 = 1 << 1;
    /// The last HTTP request asks for a tunnel.
    pub const CONNECT: u32 = 1 << 2;
    /// PostgreSQL or MySQL waits for a password.
    pub const PASSWORD: u32 = 1 << 3;
    /// A part of the TLS handshake was not seen.
    pub const GAP: u32 = 1 << 4;
    /// The version is TLS 1.3, which encrypts the types of its records.
    pub const TLS_13: u32 = 1 << 5;
    /// Its hash has 48 bytes, and not 32.
    pub const SHA_384: u32 = 1 << 6;
    /// The client accepts session tickets.
    pub const RESUMES: u32 = 1 << 7;
    /// The client offers HTTP/1 or HTTP/2 inside TLS.
    pub const OFFERS_HTTP: u32 = 1 << 8;
    /// The client offers HTTP/2.
    pub const OFFERS_HTTP2: u32 = 1 << 9;
    /// The server has sent a certificate, so the session is not resumed.
    pub const SERVER_CERTIFICATE: u32 = 1 << 10;
    /// The server has asked for the client's certificate.
    pub const CLIENT_CERTIFICATE: u32 = 1 << 11;
    /// The client had none.
    pub const NO_CERTIFICATE: u32 = 1 << 12;
    /// The server has sent its ticket with the handshake.
    pub const EARLY_TICKET: u32 = 1 << 13;
    /// The client has sent data since the server's first record, which came after a request.
    pub const INTERLEAVED: u32 = 1 << 14;
    /// The server's first record came after a request.
    pub const REPLIED: u32 = 1 << 15;
    /// The client has sent an alert.
    pub const CLIENT_CLOSES: u32 = 1 << 16;
    /// The client has sent ChangeCipherSpec. The next bit is the server's.
    pub const ENCRYPTS: u32 = 1 << 17;
    /// The client's Finished had a record of its own, which shows its overhead. The next bit is the server's.
    pub const FINISHED: u32 = 1 << 19;
    /// It carries PostgreSQL or MySQL, perhaps inside TLS.
    pub const SQL: u32 = 1 << 21;
    /// The last HTTP request was seen, and is not HEAD.
    pub const WANTS_BODY: u32 = 1 << 22;
    /// Its answer has not reached its end, whose sequence number is [`super::Reader::left`] or more.
    pub const LACKS_BODY: u32 = 1 << 23;
}

/// TLS is looked for in so many messages of a client with another protocol.
const LATE_HELLOS: u8 = 4;

/// What the connection was doing when a message came.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Turn {
    /// The client's last data has no answer.
    pub is_waiting: bool,
    /// It was sent a moment ago.
    pub is_prompt: bool,
    /// The server's last data has only just come.
    pub is_reaction: bool,
    /// The server is known to be in the middle of an answer.
    pub is_answering: bool,
    /// Its last answer had only one segment.
    pub was_one_segment: bool,
    /// The sequence number behind its last segment.
    pub server_end: u32,
}

/// See the module. Each segment needs the first 16 bytes.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Reader {
    /// [`Protocol`].
    pub protocol: u8,
    /// [`super::Step`].
    pub step: u8,
    /// What each end sends next: see [`expect`].
    pub(super) expects: [u8; 2],
    /// See [`mark`].
    pub(super) marks: u32,
    /// The bytes of each end before the next place that is read.
    pub rest: [u32; 2],
    /// The last [`Error`].
    pub error: u32,
    /// How often it has occurred since it was last taken. One segment may reset several streams.
    pub new_errors: u32,
    /// The bytes left of a message that is read in several steps.
    pub(super) left: u32,
    /// The length of the server's first record after the handshake.
    pub(super) first_record: u32,
    /// The length of the extension with which the client offers a ticket.
    pub(super) offered: u32,
    /// The length of the record with the client's certificate.
    pub(super) certificate: u32,
    /// The bytes that TLS adds to a message of each end, beyond the least.
    pub(super) padding: [u8; 2],
    /// The messages of each end; for TLS, since the handshake.
    pub(super) messages: [u8; 2],
}

impl Reader {
    /// True if the connection carries this protocol.
    #[inline(always)]
    pub const fn is(&self, protocol: Protocol) -> bool {
        self.protocol == protocol as u8
    }

    #[inline(always)]
    pub(super) const fn has(&self, marks: u32) -> bool {
        self.marks & marks != 0
    }

    /// True if an error has ended the handshake or the login.
    #[inline(always)]
    pub const fn has_failed(&self) -> bool {
        self.has(mark::FAILED)
    }

    /// True if [`Self::take_error`] has one.
    #[inline(always)]
    pub const fn has_new_error(&self) -> bool {
        self.has(mark::NEW_ERROR)
    }

    /// Each error once.
    #[inline(always)]
    pub const fn take_error(&mut self) -> Option<Error> {
        if !self.has_new_error() {
            return None;
        }
        self.marks &= !mark::NEW_ERROR;
        self.new_errors = 0;
        Some(Error(self.error))
    }

    #[inline(always)]
    pub(super) const fn report(&mut self, kind: Kind, code: u32) {
        self.error = Error::new(kind, code).0;
        self.marks |= mark::NEW_ERROR;
        self.new_errors = self.new_errors.wrapping_add(1);
    }

    /// Reports an error after which nothing more is read.
    #[inline(always)]
    pub(super) const fn fail(&mut self, kind: Kind, code: u32) {
        self.report(kind, code);
        self.marks |= mark::FAILED;
        self.stop();
    }

    #[inline(always)]
    pub(super) const fn stop(&mut self) {
        self.expects = [expect::NOTHING; 2];
    }

    /// The client's first data was not seen, and perhaps the server's too.
    #[inline(always)]
    pub const fn adopt(&mut self, has_server_spoken: bool) {
        self.expects = if has_server_spoken {
            [expect::ANY_REQUEST, expect::NOTHING]
        } else {
            [expect::NOTHING, expect::FIRST]
        };
    }

    /// True if a segment of this size may have a header that matters.
    #[inline(always)]
    pub const fn wants(&self, is_of_server: bool, len: u32, is_waiting: bool) -> bool {
        match self.expects[is_of_server as usize] {
            expect::NOTHING => false,
            expect::METHOD | expect::ANY_REQUEST => !is_waiting,
            expect::STATUS => is_waiting,
            expect::RECORD => !self.is_bulk(is_of_server, len),
            _ => true,
        }
    }

    /// The place of an end's next header is no longer known.
    #[inline(always)]
    pub const fn lose(&mut self, is_of_server: bool) {
        self.rest[is_of_server as usize] = 0;
        if self.is(Protocol::Tls) {
            self.marks |= mark::GAP;
            self.expects[is_of_server as usize] = expect::RECORD;
        } else if self.is(Protocol::Http) {
            self.expects[SERVER] = expect::NOTHING;
        } else {
            self.stop();
        }
    }

    /// Reads one header.
    #[inline(always)]
    pub const fn read(&mut self, head: &Head, turn: Turn) -> Message {
        match self.expects[head.sender()] {
            expect::FIRST if head.is_of_server => self.identify_server(head),
            expect::FIRST | expect::ANY_REQUEST | expect::LATE_HELLO => self.identify_client(head),
            _ => {}
        }
        match self.expects[head.sender()] {
            expect::METHOD => self.request(head, turn),
            expect::STATUS => self.status(head, turn),
            expect::FRAME => self.frame(head),
            expect::GOAWAY_CODE => self.goaway_code(head),
            expect::LOGIN => self.login(head, turn),
            expect::FIELD => self.error_field(head),
            expect::RECORD => self.record(head, turn),
            expect::LINE.. => self.header_line(head, turn),
            expect::SESSION_ID..=expect::EXTENSION => self.hello_field(head),
            _ => head.whole(Role::Opaque),
        }
    }

    #[inline(always)]
    const fn identify_client(&mut self, head: &Head) {
        let expected = self.expects[CLIENT];
        let (protocol, expects) = if head.is_hello() {
            return self.begin_tls();
        } else if expected == expect::LATE_HELLO {
            if self.count(head) >= LATE_HELLOS {
                self.expects[CLIENT] = expect::NOTHING;
            }
            return;
        } else if head.is_method() {
            (Protocol::Http, expect::METHOD)
        } else if expected == expect::ANY_REQUEST {
            if head.is_record() {
                self.marks |= mark::GAP;
                return self.begin_tls();
            }
            (Protocol::Other, expect::NOTHING)
        } else if head.is_preface() {
            (Protocol::Http2, expect::FRAME)
        } else if head.is_postgres_start() {
            (Protocol::Postgres, expect::LOGIN)
        } else if head.is_redis_command() {
            (Protocol::Redis, expect::NOTHING)
        } else if head.starts_with(b"PROXY ") || head.starts_with(b"\r\n\r\n\0") {
            // A load balancer's header comes before the real protocol, which the server's answer shows.
            (Protocol::Unknown, expect::LATE_HELLO)
        } else {
            (Protocol::Other, expect::LATE_HELLO)
        };
        (self.protocol, self.expects[CLIENT]) = (protocol as u8, expects);
    }

    #[inline(always)]
    const fn identify_server(&mut self, head: &Head) {
        let is_unknown = self.protocol <= Protocol::Other as u8;
        if head.is_status() {
            (self.protocol, self.expects) =
                (Protocol::Http as u8, [expect::METHOD, expect::STATUS]);
        } else if head.is_hello() {
            self.begin_tls();
        } else if head.is_plain_alert() && !self.is(Protocol::Unknown) {
            self.fail(Kind::PlainToTls, 0);
        } else if head.is_settings() && (self.is(Protocol::Unknown) || self.is(Protocol::Http2)) {
            (self.protocol, self.expects[SERVER]) = (Protocol::Http2 as u8, expect::FRAME);
        } else if self.is(Protocol::Postgres) || self.is(Protocol::Redis) {
            self.expects[SERVER] = expect::LOGIN;
        } else if is_unknown && head.redis_refusal().is_some() {
            (self.protocol, self.expects) =
                (Protocol::Redis as u8, [expect::NOTHING, expect::LOGIN]);
        } else if self.is(Protocol::Unknown) && head.is_mysql_greeting() {
            (self.protocol, self.expects) = (Protocol::Mysql as u8, [expect::LOGIN; 2]);
        } else {
            self.become_other();
        }
    }

    #[inline(always)]
    pub(super) const fn become_other(&mut self) {
        self.protocol = Protocol::Other as u8;
        self.expects = [expect::LATE_HELLO, expect::NOTHING];
    }

    /// Counts a message, and returns its number from 1 on.
    #[inline(always)]
    pub(super) const fn count(&mut self, head: &Head) -> u8 {
        let messages = &mut self.messages[head.sender()];
        *messages = messages.saturating_add(1);
        *messages
    }

    /// The client has ended the connection. `is_prompt`: a moment after its last step began.
    #[inline(always)]
    pub const fn client_leaves(&mut self, is_prompt: bool) {
        if self.has_failed() {
            return;
        }
        if self.has(mark::PASSWORD) {
            let kind = if self.is(Protocol::Mysql) {
                Kind::MysqlLeft
            } else {
                Kind::LoginLeft
            };
            self.fail(kind, 0);
        } else if self.is(Protocol::Tls) && self.has_left_handshake(is_prompt) {
            self.fail(Kind::HandshakeLeft, 0);
        } else {
            self.confirm_redis_refusal();
        }
    }
}
