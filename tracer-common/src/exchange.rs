//! Follows the requests and answers of one connection.
//!
//! Data of the client is a request, and the server's next data is its answer, unless a header shows otherwise
//! ([`crate::protocol`]). Where none can be read, the exceptions are in [`sizes`]. Both ends apply the same rules. Times are
//! milliseconds of the kernel's tick, and wrap around.

pub mod judge;
pub mod segment;
mod sizes;
#[cfg(test)]
mod tests;
mod turns;

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

use crate::protocol::Reader;

/// Connections that are followed at a time. Above that, some lose their history: see [`Exchange::eviction_rank`].
pub const EXCHANGES: u32 = 16_384;

/// Segments within this time belong together, and one that follows the other end's so soon is a reaction to it.
const BURST_MS: u32 = 40;
/// A program that does not wait for anything reacts within this time, even if it has just started.
const PROMPT_MS: u32 = 500;
/// [`Exchange::streak`] from which the server is expected to answer every request.
pub const RELIABLE: u32 = 16;
/// Handshakes are over after so many answers.
const EARLY: u32 = 4;
/// A connection that waits is evicted last for so long. That is more than usual timeouts, and more than the time between two
/// reports of a stall. It is limited because a connection whose last message needs no answer waits forever.
const PROTECTED_MS: u32 = 120_000;

/// Bits of [`Exchange::flags`].
pub mod flag {
    /// This is the server's socket.
    pub const SERVER: u32 = 1;
    /// The last request has no answer.
    pub const WAITING: u32 = 1 << 1;
    /// The server has spoken first.
    pub const GREETED: u32 = 1 << 2;
    /// The server's last data came after a pause, and without a request.
    pub const UNASKED: u32 = 1 << 3;
    /// The server's last segment was large and lacked the flag PSH, so it had more to send.
    pub const MORE: u32 = 1 << 4;
    /// It carries HTTP/2. Inside TLS, only the sizes show that.
    pub const FRAMED: u32 = 1 << 5;
    /// The client has cancelled a stream since the last answer.
    pub const CANCELLED: u32 = 1 << 6;
    /// The client's last segment was too short for a request, or has cancelled one.
    pub const GOODBYE: u32 = 1 << 7;
    /// An answer has taken as long as that of a long poll.
    pub const POLLS: u32 = 1 << 8;
    /// A thread of the client was seen to sleep on this socket, since the server's last data.
    pub const BLOCKED: u32 = 1 << 9;
    /// The only answer so far is one record, which may be a session ticket of TLS 1.3.
    pub const LONE: u32 = 1 << 10;
    /// One end has closed, and what follows decides the outcome.
    pub const CLOSING: u32 = 1 << 11;
    /// The server has ended it first.
    pub const BY_SERVER: u32 = 1 << 12;
    /// Its outcome is counted.
    pub const ENDED: u32 = 1 << 13;
    /// The server has sent something since then.
    pub const REACTED: u32 = 1 << 14;
    /// Its end has an event.
    pub const REPORTED: u32 = 1 << 15;
    /// Data is missing before later data or acknowledgements.
    pub const HOLE: u32 = 1 << 16;
    /// The answer has stopped halfway.
    pub const HALFWAY: u32 = 1 << 17;
    /// The server's application had not accepted it.
    pub const UNACCEPTED: u32 = 1 << 18;
    /// The server usually answers, or greets, this client at once.
    pub const EXPECTED: u32 = 1 << 19;
    /// The client has sent a request after the outcome was counted.
    pub const LATE: u32 = 1 << 20;
    /// Its beginning was not seen.
    pub const ADOPTED: u32 = 1 << 21;
    /// It has ended right after its answer, and nothing is left to note.
    pub const SETTLED: u32 = 1 << 22;
    /// The request is sent again and again.
    pub const UNACKNOWLEDGED: u32 = 1 << 23;
    /// The client's last data needs an answer: a header shows that, or it repeats a request after the server's close.
    pub const ASKS: u32 = 1 << 24;
    /// The only reply to the first request was taken for a session ticket of TLS, and may have been the answer.
    pub const UNSURE: u32 = 1 << 25;
    /// It was reset after an end had closed it, and no request was lost.
    pub const AFTER_CLOSE: u32 = 1 << 26;
    /// Inside TLS, the last request has a reply that may be a control frame of HTTP/2, or a very short answer.
    pub const SHORT: u32 = 1 << 27;
    /// The client has announced its close, as with `close_notify` of TLS.
    pub const ANNOUNCED: u32 = 1 << 28;
    /// It has taken the place of another connection in a full set.
    pub const CROWDED: u32 = 1 << 29;
    /// Data of the client has got a reset from something that does not know the connection.
    pub const STATELESS_RESET: u32 = 1 << 30;
    /// The other end's socket has sent a reset. Data that crosses it gets a stateless one too, which then shows nothing.
    pub const ABORTED: u32 = 1 << 31;
    /// Any of these may turn into a stall.
    pub const SUSPECT: u32 = WAITING | BLOCKED | HOLE | MORE | UNACCEPTED;
}
use flag::{ADOPTED, ASKS, BLOCKED, CANCELLED, FRAMED, POLLS, WAITING};

/// What a connection has not added to its flow yet.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Unsaved {
    /// Bytes that this end has sent.
    pub sent: u64,
    /// Bytes that it has received.
    pub received: u64,
    /// Its packets with new data.
    pub packets: u32,
    /// Those that it has sent again.
    pub resent: u32,
    /// Requests that got an answer.
    pub answers: u32,
    /// The sum of their waits.
    pub answer_ms: u32,
}

/// One end of a connection: value of the map `EXCHANGES`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Exchange {
    /// The address of its `struct sock`; 0: the entry is free.
    pub socket: u64,
    /// See [`flag`].
    pub flags: u32,
    /// The last new data of either end, or else the connection's start.
    pub active_at: u32,
    /// The sequence number behind the highest segment that was sent; 0: none.
    pub next_sent: u32,
    /// The same for received segments.
    pub next_received: u32,
    /// The first data of the request.
    pub asked_at: u32,
    /// Its last data.
    pub spoke_at: u32,
    /// The end of the burst before the request's last one.
    pub before_at: u32,
    /// The server's last data.
    pub heard_at: u32,
    /// Bytes of the last request.
    pub request: u32,
    /// Bytes of its last burst.
    pub burst: u32,
    /// How many bursts it has.
    pub bursts: u32,
    /// Bytes of the last answer.
    pub reply: u32,
    /// Bytes of its last segment.
    pub last_reply: u32,
    /// Answers so far. A greeting is one.
    pub turns: u32,
    /// Grows while each request gets its own answer.
    pub streak: u32,
    /// Answers to requests, without greetings and handshakes.
    pub answers: u32,
    /// See there.
    pub unsaved: Unsaved,
    /// [`crate::ending::Ending`], once it has ended.
    pub ending: u16,
    /// 1 if the last look has counted it as open, 2 if as waiting too.
    pub listed: u16,
    /// Bytes of all requests since the handshake of TLS.
    pub requested: u32,
    /// Its start ends the second cache line. Plain HTTP/1 and unknown protocols rarely need the third.
    pub reader: Reader,
    /// When it was last reported as stalled; 0: never.
    pub reported_at: u32,
    /// 1 if the client has announced its close first, 2 if the server has.
    closes: u32,
    /// When that was.
    closes_at: u32,
    /// The size of the server's last short message.
    last_short: u16,
    /// The longest pause between an answer and the next request, at most 65,535 ms. Released programs take it for the upper half
    /// of `last_short`, which does no harm after a rollback.
    pub longest_pause: u16,
    /// The size of a message of the client that was taken for a control frame, unless the server has sent data since.
    last_control: u32,
    /// The size of such a message that got an answer.
    short_call: u16,
    /// 1 if such a message may have been the first request, until the first answer. Released programs take it for the upper half
    /// of `short_call`, which then matches no size.
    may_have_called: u16,
    /// Calls that the client has cancelled since the last answer.
    cancels: u32,
    /// The tag of its flow; 0: not looked up yet.
    pub flow: u64,
}

const _: () = assert!(size_of::<Exchange>() == 192);

/// The time since then. Another CPU may have noted a later tick than `now`.
#[inline(always)]
pub const fn since(now: u32, then: u32) -> u32 {
    let age = now.wrapping_sub(then);
    age & !(((age as i32) >> 31) as u32)
}

impl Exchange {
    /// True if it has any of these flags.
    #[inline(always)]
    pub const fn has(&self, flags: u32) -> bool {
        self.flags & flags != 0
    }

    /// True if it may be hanging now.
    #[inline(always)]
    pub const fn is_protected(&self, now: u32) -> bool {
        let is_recent = since(now, self.active_at) < PROTECTED_MS
            || self.reported_at != 0 && since(now, self.reported_at) < PROTECTED_MS;
        self.has(flag::SUSPECT) && !self.has(flag::ENDED) && is_recent
    }

    /// Of the connections in a full set, the one with the highest rank is evicted. A hung connection is idle, so its age alone
    /// would make it the first.
    #[inline(always)]
    pub const fn eviction_rank(&self, now: u32) -> u32 {
        if self.is_protected(now) {
            // A stall is known to hang, and the header of a request shows that it needs an answer.
            (self.reported_at == 0) as u32 * (1 + !self.has(ASKS) as u32)
        } else {
            since(now, self.active_at) + 3
        }
    }

    /// Takes over a connection on which client and server have sent so many bytes unseen.
    #[inline(always)]
    pub const fn adopt(&mut self, of_client: u64, of_server: u64) {
        if of_client | of_server != 0 {
            self.reader.adopt(of_server != 0);
        }
        if of_server != 0 {
            self.flags |= ADOPTED;
            (self.turns, self.answers, self.heard_at) = (EARLY + 1, 1, self.active_at);
        } else if of_client != 0 {
            self.flags |= WAITING;
            (self.request, self.burst, self.bursts) = (of_client as u32, of_client as u32, 1);
            (self.asked_at, self.spoke_at) = (self.active_at, self.active_at);
        }
    }

    /// If an end has just announced that it closes: true for the server. The other end may send its FIN first.
    #[inline(always)]
    pub const fn closer(&self, now: u32) -> Option<bool> {
        if self.closes != 0 && since(now, self.closes_at) < PROMPT_MS {
            Some(self.closes == 2)
        } else {
            None
        }
    }

    /// True if the server has answered each request at once so far, or the client has cancelled a call.
    #[inline(always)]
    pub const fn expects_answer(&self) -> bool {
        // Inside TLS, a cancellation may share its record with the next request. Both together are still short.
        let retries = self.flags & (FRAMED | BLOCKED | ASKS) == FRAMED | BLOCKED | ASKS
            && self.bursts >= judge::STREAM
            && self.burst < crate::tcp::REQUEST as u32;
        !self.has(POLLS) && (self.streak >= RELIABLE || self.has(CANCELLED) || retries)
    }
}
