//! Divides a segment into messages. The kernel and the tests call these functions in the same order.

use super::{
    BURST_MS, Exchange, PROMPT_MS,
    flag::{BLOCKED, FRAMED, MORE, WAITING},
    since, sizes,
};
use crate::protocol::{HEAD, Head, Protocol, Role, Turn, error::Error};

/// The most headers that are read in one segment. A TLS hello takes one for each extension.
pub const MOST_HEADERS: u32 = 32;
/// A segment that ends less than so many bytes before the highest one was sent again.
const WINDOW: u32 = 1 << 26;

/// If a segment that ends at this sequence number has new data, notes it, and returns the bytes that are missing before it.
/// Their number is negative if it begins with old data.
#[inline(always)]
pub const fn advance(next: &mut u32, end: u32, len: u32) -> Option<i32> {
    let expected = *next;
    if expected != 0 && expected.wrapping_sub(end) < WINDOW {
        return None;
    }
    *next = end;
    Some(if expected == 0 {
        0
    } else {
        end.wrapping_sub(len).wrapping_sub(expected).cast_signed()
    })
}

impl Exchange {
    /// True if this segment is for [`Self::read_segment`], and not for [`Self::skip_segment`].
    #[inline(always)]
    pub const fn wants_headers(&self, is_of_server: bool, len: u32) -> bool {
        self.reader.wants(is_of_server, len, self.has(WAITING))
    }

    /// Notes a segment by its size alone.
    #[inline(always)]
    pub const fn skip_segment(&mut self, is_of_server: bool, len: u32, now: u32) {
        self.reader.rest[is_of_server as usize] = 0;
        self.note(is_of_server, Role::Opaque, len, now);
    }

    /// Calls `read` with the offset of each header. That passes the bytes to [`Self::read_message`], and returns its result.
    /// `gap`: see [`advance`]. False if the segment is for [`Self::skip_segment`] after all.
    #[inline(always)]
    pub fn read_segment(
        &mut self,
        is_of_server: bool,
        (gap, len): (i32, u32),
        now: u32,
        mut read: impl FnMut(&mut Self, u32) -> u32,
    ) -> bool {
        let first = self.reader.rest[usize::from(is_of_server)]
            .cast_signed()
            .wrapping_sub(gap);
        if first >= 0 {
            let mut offset = first.cast_unsigned();
            if offset != 0 {
                self.continue_message(is_of_server, now);
            }
            for _ in 0..MOST_HEADERS {
                if offset >= len {
                    self.reader.rest[usize::from(is_of_server)] = offset - len;
                    return true;
                }
                offset = offset.wrapping_add(read(self, offset));
            }
        }
        self.reader.lose(is_of_server);
        false
    }

    #[inline(always)]
    const fn continue_message(&mut self, is_of_server: bool, now: u32) {
        self.active_at = now;
        if is_of_server {
            self.flags &= !BLOCKED;
            self.heard_at = now;
        } else {
            self.spoke_at = now;
        }
    }

    /// Notes the message that starts with these bytes, and returns the distance to the next header.
    #[inline(always)]
    pub const fn read_message(&mut self, head: &Head, now: u32) -> u32 {
        let turn = Turn {
            is_waiting: self.has(WAITING),
            is_prompt: since(now, self.spoke_at) < PROMPT_MS,
            is_reaction: since(now, self.heard_at) < BURST_MS,
            is_answering: self.has(MORE),
            was_one_segment: self.answers != 0 && self.reply == self.last_reply,
            server_end: *self.server_end(),
        };
        let message = self.reader.read(head, turn);
        if self.reader.is(Protocol::Http2) {
            self.flags |= FRAMED;
        }
        self.note(head.is_of_server, message.role, message.len, now);
        message.skip
    }

    /// All steps for a segment in memory, as the kernel takes them.
    pub fn replay(
        &mut self,
        is_of_server: bool,
        (gap, payload, is_pushed): (i32, &[u8], bool),
        now: u32,
        on_error: impl FnOnce(Error),
    ) {
        let len = payload.len() as u32;
        if is_of_server {
            let end = self.server_end();
            *end = end.wrapping_add(len).wrapping_add_signed(gap);
        }
        let read = |exchange: &mut Self, offset: u32| {
            let (rest, mut bytes) = (&payload[offset as usize..], [0; HEAD]);
            let known = rest.len().min(HEAD);
            bytes[..known].copy_from_slice(&rest[..known]);
            let both = u128::from_be_bytes(bytes);
            let head = Head {
                words: [(both >> 64) as u64, both as u64],
                len: len - offset,
                is_of_server,
            };
            exchange.read_message(&head, now)
        };
        if !(self.wants_headers(is_of_server, len)
            && self.read_segment(is_of_server, (gap, len), now, read))
        {
            self.skip_segment(is_of_server, len, now);
        }
        if is_of_server {
            self.end_reply(len, is_pushed);
        }
        self.reader.take_error().map(on_error);
    }

    #[inline(always)]
    const fn server_end(&mut self) -> &mut u32 {
        if self.has(super::flag::SERVER) {
            &mut self.next_sent
        } else {
            &mut self.next_received
        }
    }

    /// Ends each segment of the server. `is_pushed`: it has the flag PSH or FIN.
    #[inline(always)]
    pub const fn end_reply(&mut self, len: u32, is_pushed: bool) {
        let end = *self.server_end();
        self.reader.reach(end);
        self.last_reply = len;
        self.flags &= !MORE;
        if !is_pushed && len >= sizes::LARGE {
            self.flags |= MORE;
        }
    }
}
