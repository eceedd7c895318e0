//! Notes whose turn it is after each message.

use super::{
    BURST_MS, EARLY, Exchange, PROMPT_MS, RELIABLE,
    flag::{
        ADOPTED, ASKS, BLOCKED, BY_SERVER, CANCELLED, FRAMED, GOODBYE, GREETED, LONE, POLLS, SHORT,
        UNASKED, WAITING,
    },
    judge::STREAM,
    since, sizes,
};
use crate::{
    protocol::{Protocol, Role},
    tcp::REQUEST,
};

/// An answer that takes this long may be that of a long poll.
const POLL_MS: u32 = 5_000;
/// What an answer adds to the streak if its request came after a pause. The steps of a login follow each other at once.
const CALL: u32 = 5;
/// With this streak, an earlier slow answer was no long poll.
const LONGEST_STREAK: u32 = 4 * RELIABLE;

impl Exchange {
    #[inline(always)]
    pub(super) const fn note(&mut self, is_of_server: bool, mut role: Role, len: u32, now: u32) {
        if matches!(role, Role::Opaque | Role::TicketOrAnswer) && len <= sizes::LONGEST_ALERTS {
            role = if is_of_server {
                self.short_reply(role, len)
            } else {
                self.short_request(len, now)
            };
        }
        match role {
            Role::Finished => {
                self.flags &= !(WAITING | ASKS | BLOCKED);
                (self.request, self.requested, self.reply) = (0, 0, 0);
                (self.spoke_at, self.active_at) = (now, now);
            }
            Role::SecondTicket => self.take_back_answer(),
            Role::Cancel if self.has(WAITING) => self.cancel(now),
            Role::Cancel | Role::Control => {}
            Role::Close => {
                if self.closer(now).is_none() {
                    (self.closes, self.closes_at) = (1 + is_of_server as u32, now);
                }
            }
            _ if is_of_server => self.server_sends(role, len, now),
            _ => self.client_sends(role, len, now),
        }
        if is_of_server {
            self.heard_at = now;
        }
    }

    /// A call that is cancelled at once is over, unless that happens again and again: deadlines may be short.
    #[inline(always)]
    const fn cancel(&mut self, now: u32) {
        self.cancels = self.cancels.saturating_add(1);
        if self.cancels < STREAM && since(now, self.asked_at) < PROMPT_MS {
            self.flags &= !(WAITING | ASKS | SHORT);
        } else {
            self.flags = self.flags & !SHORT | CANCELLED | GOODBYE;
        }
    }

    #[inline(always)]
    const fn client_sends(&mut self, role: Role, len: u32, now: u32) {
        if self.flags & (WAITING | SHORT) != WAITING {
            if self.repeats_request(len, now) {
                self.flags |= ASKS;
            }
            // The server's close has woken that thread, so it does not wait for an answer to this data.
            if self.has(BY_SERVER) {
                self.flags &= !BLOCKED;
            }
            (self.request, self.burst, self.bursts) = (0, 0, 1);
            (self.asked_at, self.before_at) = (now, self.active_at);
            let pause = since(now, self.active_at);
            // A busy connection does not touch the cache line of `longest_pause`.
            if pause >= BURST_MS && self.turns != 0 && pause > self.longest_pause as u32 {
                self.longest_pause = if pause > u16::MAX as u32 {
                    u16::MAX
                } else {
                    pause as u16
                };
            }
        } else if since(now, self.spoke_at) >= BURST_MS {
            (self.burst, self.before_at) = (0, self.spoke_at);
            self.bursts = self.bursts.wrapping_add(1);
        }
        self.flags = self.flags & !(GOODBYE | LONE | SHORT) | WAITING;
        let reader = &self.reader;
        if matches!(role, Role::Request | Role::Handshake)
            || reader.is_sql() && !self.has(UNASKED)
            || reader.offers_http() && self.answers == 0
        {
            self.flags |= ASKS;
        }
        self.request = self.request.wrapping_add(len);
        self.requested = self.requested.wrapping_add(len);
        self.burst = self.burst.wrapping_add(len);
        (self.spoke_at, self.active_at) = (now, now);
    }

    /// The role of a short message of the client that cannot be read.
    #[inline(always)]
    const fn short_request(&mut self, len: u32, now: u32) -> Role {
        let is_body = self.reader.is(Protocol::Http)
            || len == sizes::LAST_CHUNK && self.reader.is(Protocol::Tls) && !self.reader.is_sql();
        if self.turns == 0 || is_body && self.has(WAITING) {
            return Role::Data;
        }
        let is_reaction = since(now, self.heard_at) < BURST_MS;
        if self.may_be_framed() {
            if len == sizes::SETTINGS_ACK && self.turns <= EARLY {
                self.begin_frames();
            } else if len == sizes::PING && is_reaction && sizes::is_control(self.last_short as u32)
                || len == sizes::RST_STREAM
                    && self.flags & (ADOPTED | WAITING) == ADOPTED | WAITING
                    && self.reader.is(Protocol::Tls)
                    && since(now, self.spoke_at) >= PROMPT_MS
            {
                self.flags |= FRAMED;
            }
        }
        if self.has(FRAMED)
            && (sizes::is_control(len)
                || self.answers != 0 && is_reaction && sizes::is_client_control(len))
        {
            // This may be the first request. Remember it, so that its answer counts.
            if self.answers == 0 && len > sizes::PING && !self.has(WAITING) {
                (self.may_have_called, self.spoke_at) = (1, now);
            }
            return if is_reaction {
                Role::Control
            } else {
                self.control_or_call(len, now)
            };
        }
        if len < sizes::SHORTEST_REQUEST {
            self.flags |= GOODBYE;
            return Role::Control;
        }
        // Without headers, it may be the end of a handshake or an encrypted control frame.
        let may_be_reply =
            self.has(UNASKED) && len < REQUEST as u32 || self.reader.is(Protocol::Unknown);
        if may_be_reply && is_reaction {
            Role::Control
        } else {
            Role::Data
        }
    }

    /// A repeated request of HTTP/2 may be as short as a control frame. Only its answer shows that.
    #[inline(always)]
    const fn control_or_call(&mut self, len: u32, now: u32) -> Role {
        let is_pending = self.flags & (WAITING | GOODBYE) == WAITING;
        if len == sizes::RST_STREAM && is_pending {
            Role::Cancel
        } else if len == self.short_call as u32
            || len != sizes::PING
                && (self.has(CANCELLED) || self.answers == 0 && len == sizes::RST_STREAM)
        {
            Role::Data
        } else {
            // During a download, more data also follows a WINDOW_UPDATE, and a busy client sends that late.
            let is_in_download =
                self.reply >= sizes::RECORDS[0] && since(now, self.heard_at) < PROMPT_MS;
            let may_be_call = !self.has(WAITING | UNASKED) && !is_in_download;
            self.last_control = if may_be_call { len } else { 0 };
            Role::Control
        }
    }

    /// True if HTTP/2 would not have been seen by its preface.
    #[inline(always)]
    const fn may_be_framed(&self) -> bool {
        !self.has(FRAMED)
            && (self.has(ADOPTED)
                || self.reader.is(Protocol::Tls)
                || self.reader.is(Protocol::Unknown))
    }

    /// An end has acknowledged SETTINGS, so the server's first frames were no answer.
    #[inline(always)]
    const fn begin_frames(&mut self) {
        self.flags |= FRAMED;
        if self.reply <= sizes::SETTINGS {
            self.take_back_answer();
            self.answers = 0;
            if sizes::is_preface(self.requested) {
                self.flags &= !(WAITING | ASKS);
            }
        }
    }

    /// The role of a short message of the server that cannot be read.
    #[inline(always)]
    const fn short_reply(&mut self, role: Role, len: u32) -> Role {
        self.last_short = len as u16;
        // The reply to a PING, which was no call then.
        if len == sizes::PING && self.has(FRAMED) {
            self.last_control = 0;
            if self.request == sizes::PING {
                self.flags &= !WAITING;
            }
        }
        // The headers of an HTTP/1 answer are longer.
        if sizes::has_settings_ack(len)
            && self.reader.offers_http2()
            && !self.has(FRAMED)
            && self.turns <= EARLY
            && self.reply < REQUEST as u32
        {
            self.begin_frames();
            return Role::Control;
        }
        if self.has(FRAMED) && sizes::is_control(len) {
            if self.flags & (WAITING | CANCELLED) == WAITING
                && self.answers != 0
                && !sizes::has_ping(len)
            {
                self.flags |= SHORT;
            }
            Role::Control
        } else {
            role
        }
    }

    #[inline(always)]
    const fn server_sends(&mut self, role: Role, len: u32, now: u32) {
        // The status of a call whose deadline has passed at both ends.
        if self.flags & (CANCELLED | GOODBYE) == CANCELLED | GOODBYE {
            self.flags &= !GOODBYE;
            return;
        }
        if self.has(LONE) {
            self.take_back_answer();
        }
        if self.has(WAITING) || self.answers_hidden_request(len, now) {
            self.flags &= !UNASKED;
            (self.turns, self.reply) = (self.turns.saturating_add(1), 0);
            if self.has(FRAMED) {
                if !self.has(WAITING) {
                    self.short_call = self.last_control as u16;
                }
                (self.last_control, self.may_have_called, self.cancels) = (0, 0, 0);
            }
            if !matches!(role, Role::Handshake) {
                self.note_answer(now);
            }
        } else if self.turns == 0 {
            self.flags |= GREETED;
            self.turns = 1;
        } else if self.has(FRAMED) && self.last_control != 0 {
            (self.short_call, self.last_control) = (self.last_control as u16, 0);
        } else if since(now, self.heard_at) >= 4 * BURST_MS {
            self.flags |= UNASKED;
        }
        self.flags &= !(WAITING | ASKS | CANCELLED | BLOCKED | SHORT);
        if matches!(role, Role::TicketOrAnswer) {
            self.flags |= LONE;
        }
        self.reply = self.reply.wrapping_add(len);
        self.active_at = now;
    }

    /// True if this data of the server shows that what looked like control frames was the first request. Before a request, a
    /// server of HTTP/2 rarely sends more than short control frames, unless it closes an idle connection.
    #[inline(always)]
    const fn answers_hidden_request(&self, len: u32, now: u32) -> bool {
        self.may_have_called != 0
            && len > sizes::LONGEST_CONTROL
            && since(now, self.spoke_at) < POLL_MS
    }

    #[inline(always)]
    const fn note_answer(&mut self, now: u32) {
        let waited = since(now, self.spoke_at);
        if waited >= POLL_MS {
            self.flags |= POLLS;
            self.streak = 0;
        } else if self.bursts > 1 {
            self.streak /= 2;
        } else if self.streak < LONGEST_STREAK {
            let is_call = since(self.asked_at, self.before_at) >= BURST_MS;
            self.streak += if is_call { CALL } else { 1 };
        } else {
            self.flags &= !POLLS;
        }
        self.answers = self.answers.saturating_add(1);
        self.unsaved.answers = self.unsaved.answers.wrapping_add(1);
        self.unsaved.answer_ms = self.unsaved.answer_ms.wrapping_add(waited);
    }

    /// What was taken for the first answer was none.
    #[inline(always)]
    pub(super) const fn take_back_answer(&mut self) {
        if self.answers != 0 {
            self.flags = self.flags & !LONE | WAITING | (self.reader.offers_http() as u32 * ASKS);
            self.answers -= 1;
            self.turns -= (self.turns > 1) as u32;
            self.unsaved.answers = self.unsaved.answers.saturating_sub(1);
        }
        self.reply = 0;
    }
}
