//! Follows the requests and answers of one connection by the sizes and times of its segments. No payload is read.
//!
//! Data of the client is a request, and the server's next data is its answer. The exceptions are in [`sizes`]. Both ends
//! apply the same rules. Times are milliseconds of the kernel's tick, and wrap around.

pub mod judge;
mod sizes;
#[cfg(test)]
mod tests;

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

/// Connections that are followed at a time. Above that, those that have been idle longest lose their history.
pub const EXCHANGES: u32 = 16_384;

/// Segments within this time belong together, and one that follows the other end's so soon is a reaction to it.
const BURST_MS: u32 = 40;
/// An answer that takes this long may be that of a long poll.
const POLL_MS: u32 = 5_000;
/// [`Exchange::streak`] from which the server is expected to answer every request.
const RELIABLE: u32 = 16;
/// What an answer adds to the streak if its request came after a pause. The steps of a login follow each other at once.
const CALL: u32 = 5;
/// Handshakes are over after so many answers.
const EARLY: u32 = 4;
/// A segment that ends less than so many bytes before the highest one was sent again.
const WINDOW: u32 = 1 << 26;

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
    /// The sizes look like HTTP/2.
    pub const FRAMED: u32 = 1 << 5;
    /// The client has cancelled a stream since the last answer.
    pub const CANCELLED: u32 = 1 << 6;
    /// The client's last segment was too short for a request, or has cancelled one.
    pub const GOODBYE: u32 = 1 << 7;
    /// An answer has taken as long as that of a long poll.
    pub const POLLS: u32 = 1 << 8;
    /// A thread of the client was seen to sleep on this socket, since the server's last data.
    pub const BLOCKED: u32 = 1 << 9;
    /// The session tickets of TLS 1.3 may still come.
    pub const TICKETS: u32 = 1 << 10;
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
    /// The server's greeting was too long for HTTP/2.
    pub const UNFRAMED: u32 = 1 << 20;
    /// Its beginning was not seen.
    pub const ADOPTED: u32 = 1 << 21;
    /// It has ended right after its answer, and nothing is left to note.
    pub const SETTLED: u32 = 1 << 22;
    /// The request is sent again and again.
    pub const UNACKNOWLEDGED: u32 = 1 << 23;
    /// A header shows that the client's last data needs an answer.
    pub const ASKS: u32 = 1 << 24;
    /// The only reply to the first request was taken for a session ticket of TLS, and may have been the answer.
    pub const UNSURE: u32 = 1 << 25;
    /// It was reset after an end had closed it, and no request was lost.
    pub const AFTER_CLOSE: u32 = 1 << 26;
}
use flag::{
    ADOPTED, BLOCKED, CANCELLED, FRAMED, GOODBYE, GREETED, MORE, POLLS, TICKETS, UNASKED, UNFRAMED,
    WAITING,
};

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
    /// Bytes that TLS adds to a message; 0 if no handshake was recognised.
    pub overhead: u32,
    /// See there.
    pub unsaved: Unsaved,
    /// The tag of its flow; 0: not looked up yet.
    pub flow: u64,
    /// When it was last reported as stalled; 0: never.
    pub reported_at: u32,
    /// [`crate::ending::Ending`], once it has ended.
    pub ending: u16,
    /// 1 if the last look has counted it as open, 2 if as waiting too.
    pub listed: u16,
    /// Bytes of all requests since the handshake of TLS.
    pub requested: u32,
    /// Makes it two cache lines.
    pub _pad: [u32; 3],
}

/// True if a segment that ends at this sequence number has new data. Notes it then.
#[inline(always)]
pub const fn advance(next: &mut u32, end: u32) -> bool {
    if *next != 0 && next.wrapping_sub(end) < WINDOW {
        return false;
    }
    *next = end;
    true
}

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

    /// Takes over a connection on which client and server have sent so many bytes unseen.
    #[inline(always)]
    pub const fn adopt(&mut self, of_client: u64, of_server: u64) {
        if of_server != 0 {
            self.flags |= ADOPTED;
            (self.turns, self.heard_at) = (EARLY + 1, self.active_at);
        } else if of_client != 0 {
            self.flags |= WAITING;
            (self.request, self.burst, self.bursts) = (of_client as u32, of_client as u32, 1);
            (self.asked_at, self.spoke_at) = (self.active_at, self.active_at);
        }
    }

    /// Notes new data of the client.
    #[inline(always)]
    pub const fn client_sends(&mut self, len: u32, now: u32) {
        if self.turns != 0 && len <= sizes::LONGEST_SPECIAL && self.needs_no_answer(len, now) {
            return;
        }
        if !self.has(WAITING) {
            (self.request, self.burst, self.bursts) = (0, 0, 1);
            (self.asked_at, self.before_at) = (now, self.active_at);
        } else if since(now, self.spoke_at) >= BURST_MS {
            (self.burst, self.before_at) = (0, self.spoke_at);
            self.bursts = self.bursts.wrapping_add(1);
        }
        self.flags = self.flags & !GOODBYE | WAITING;
        self.request = self.request.wrapping_add(len);
        self.requested = self.requested.wrapping_add(len);
        self.burst = self.burst.wrapping_add(len);
        (self.spoke_at, self.active_at) = (now, now);
    }

    /// True for the end of a handshake, an acknowledgement or a goodbye. Learns from them.
    #[inline(always)]
    const fn needs_no_answer(&mut self, len: u32, now: u32) -> bool {
        if self.overhead == 0
            && self.turns < EARLY
            && !self.has(WAITING)
            && self.request >= sizes::SHORTEST_HELLO
        {
            self.overhead = sizes::tls_overhead(len);
            if self.overhead == sizes::TLS_12 {
                // This segment gets an answer, and is added like a request.
                self.requested = len.wrapping_neg();
            } else if self.overhead == sizes::TLS_13 {
                self.requested = 0;
                self.flags |= TICKETS;
                (self.request, self.reply, self.last_reply) = (0, 0, 0);
                self.take_back_answer();
                return true;
            }
        }
        let len = len.wrapping_sub(self.overhead);
        let is_reaction = since(now, self.heard_at) < BURST_MS;
        if !self.has(FRAMED | UNFRAMED)
            && (self.turns <= EARLY || self.has(ADOPTED) && len >= sizes::SHORTEST_REQUEST)
            && sizes::is_acknowledgement(len, self.last_reply.wrapping_sub(self.overhead))
        {
            self.flags |= FRAMED;
            // What it acknowledges was no answer.
            if !self.has(WAITING)
                && self.reply.wrapping_sub(self.overhead) <= sizes::SETTINGS
                && self.requested > sizes::PREFACE + self.overhead
            {
                self.flags |= WAITING;
                self.take_back_answer();
            }
        }
        if self.has(FRAMED) && (sizes::is_control(len) || sizes::has_two_pings(len)) {
            if len == sizes::RST_STREAM && self.has(WAITING) && !is_reaction {
                self.flags |= CANCELLED | GOODBYE;
            }
            return true;
        }
        if len < sizes::SHORTEST_REQUEST {
            self.flags |= GOODBYE;
            return true;
        }
        self.has(UNASKED) && is_reaction && len < crate::tcp::REQUEST as u32
    }

    /// Notes new data of the server. `is_pushed`: the segment has the flag PSH or FIN.
    #[inline(always)]
    pub const fn server_sends(&mut self, len: u32, is_pushed: bool, now: u32) {
        let pause = since(now, self.heard_at);
        self.heard_at = now;
        if self.is_no_answer(len) {
            return;
        }
        if self.has(WAITING) {
            self.note_answer(now);
        } else if self.turns == 0 {
            self.flags |= GREETED;
            if len > sizes::SETTINGS_ALONE {
                self.flags |= UNFRAMED;
            }
            self.turns = 1;
        } else if pause >= 4 * BURST_MS {
            self.flags |= UNASKED;
        }
        self.flags &= !(WAITING | CANCELLED | BLOCKED | MORE);
        if !is_pushed && len >= sizes::LARGE {
            self.flags |= MORE;
        }
        self.reply = self.reply.wrapping_add(len);
        (self.last_reply, self.active_at) = (len, now);
    }

    /// True for session tickets, control frames and the goodbye of TLS.
    #[inline(always)]
    const fn is_no_answer(&mut self, len: u32) -> bool {
        // The status of a call whose deadline has passed at both ends.
        if self.flags & (CANCELLED | GOODBYE) == CANCELLED | GOODBYE {
            self.flags &= !GOODBYE;
            return true;
        }
        if self.has(TICKETS) {
            let is_second = self.last_reply != 0;
            let are_both = !is_second && sizes::are_two_tickets(len);
            if is_second || are_both {
                self.flags &= !TICKETS;
            }
            if are_both {
                return true;
            }
            if len == self.last_reply && sizes::is_ticket(len) {
                if self.request != 0 && !self.has(WAITING) {
                    self.flags |= WAITING;
                    self.take_back_answer();
                }
                self.reply = 0;
                return true;
            }
        }
        let len = len.wrapping_sub(self.overhead);
        if len == sizes::SETTINGS_ACK
            && self.turns == 1
            && self.flags & (GREETED | UNFRAMED) == GREETED
        {
            self.flags |= FRAMED;
            // It answers the preface, but no request.
            return self.requested > sizes::PREFACE;
        }
        self.overhead != 0 && len == sizes::ALERT || self.has(FRAMED) && sizes::is_control(len)
    }

    #[inline(always)]
    const fn note_answer(&mut self, now: u32) {
        let waited = since(now, self.spoke_at);
        if waited >= POLL_MS {
            self.flags |= POLLS;
        }
        if self.bursts > 1 {
            self.streak /= 2;
        } else if self.streak < 4 * RELIABLE {
            let is_call = since(self.asked_at, self.before_at) >= BURST_MS;
            self.streak += if is_call { CALL } else { 1 };
        }
        self.flags &= !UNASKED;
        (self.turns, self.reply) = (self.turns.saturating_add(1), 0);
        self.unsaved.answers = self.unsaved.answers.wrapping_add(1);
        self.unsaved.answer_ms = self.unsaved.answer_ms.wrapping_add(waited);
    }

    #[inline(always)]
    const fn take_back_answer(&mut self) {
        self.unsaved.answers = self.unsaved.answers.saturating_sub(1);
    }

    /// True if the server has answered each request at once so far, or the client has cancelled a call.
    #[inline(always)]
    pub const fn expects_answer(&self) -> bool {
        !self.has(POLLS) && (self.streak >= RELIABLE || self.has(CANCELLED))
    }
}
