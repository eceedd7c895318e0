//! Compares an answer of HTTP/1 with its `Content-Length`. Without that, a close between two writes looks like the answer's end.
//!
//! Only the answer's first segment is searched. The rest of the header counts as received. If the header is too long to
//! read to its end, the length holds: long headers are common, and the exceptions that could follow are rare.

use super::{
    message::{HEAD, Head, Message, Role},
    reader::{Reader, SERVER, Turn, expect, mark},
};

/// The bytes of a status line up to the end of its code.
const STATUS: u32 = 12;
/// The bytes of `Content-Length:`.
const NAME: u32 = 15;
/// The most reads in one header. With the status, they must fit into the reads of one segment.
const MOST_READS: u8 = 30;
/// A shorter segment is taken for a whole answer, if the last answer had only one. That keeps short calls cheap.
const SHORT: u32 = 1000;
/// Sequence numbers that are further apart cannot be compared.
const LONGEST: u32 = i32::MAX as u32;
const EACH_BYTE: u64 = u64::MAX / 0xff;
const LOWER_CASE: u64 = 0x20 * EACH_BYTE;

/// How many bytes of a word precede its first line feed. It has no branch, which the verifier would have to walk.
#[inline(always)]
const fn before_line_feed(word: u64) -> u32 {
    let zeroed = word.swap_bytes() ^ (b'\n' as u64 * EACH_BYTE);
    let found = zeroed.wrapping_sub(EACH_BYTE) & !zeroed & (0x80 * EACH_BYTE);
    let below = (found.wrapping_sub(1) & !found) >> 7 & EACH_BYTE;
    (below.wrapping_mul(EACH_BYTE) >> 56) as u32
}

impl Head {
    #[inline(always)]
    const fn is_length(&self) -> bool {
        self.words[0] | LOWER_CASE == u64::from_be_bytes(*b"content-")
            && (self.words[1] | LOWER_CASE) >> 8 == u64::from_be_bytes(*b"\0length:")
    }

    /// `Transfer-Encoding` overrides a length (RFC 9112 6.3).
    #[inline(always)]
    const fn is_encoding(&self) -> bool {
        self.words[0] | LOWER_CASE == u64::from_be_bytes(*b"transfer")
    }

    /// The number that follows an optional space, but at most [`LONGEST`].
    #[inline(always)]
    const fn decimal(&self) -> u32 {
        let ([mut first, mut second], mut number, mut index) = (self.words, 0, 0);
        while index < 12 {
            match (first >> 56) as u8 {
                digit @ b'0'..=b'9' => number = number * 10 + (digit - b'0') as u64,
                b' ' if index == 0 => {}
                _ => break,
            }
            (first, second, index) = (first << 8 | second >> 56, second << 8, index + 1);
        }
        if number > LONGEST as u64 {
            LONGEST
        } else {
            number as u32
        }
    }
}

impl Reader {
    /// Starts the search behind the status of an answer that has a body.
    #[inline(always)]
    pub(super) const fn seek_length(&mut self, head: &Head, turn: Turn) -> Message {
        let mut message = head.whole(Role::Data);
        if head.len > STATUS && (head.len >= SHORT || !turn.was_one_segment) {
            (self.expects[SERVER], self.messages[SERVER]) = (expect::REST_OF_LINE, 0);
            message.skip = STATUS;
        }
        message
    }

    /// Takes one step of the search.
    #[inline(always)]
    pub(super) const fn header_line(&mut self, head: &Head, turn: Turn) -> Message {
        let (next, skip) = match self.expects[SERVER] {
            expect::LENGTH => {
                let length = head.decimal();
                if length <= head.len {
                    return self.end_search(head, Role::Control, false);
                }
                self.left = turn.server_end.wrapping_add(length - head.len);
                self.marks |= mark::LACKS_BODY;
                (expect::REST_OF_LINE, 1)
            }
            // If the next answer follows at once, this one was for a HEAD in a pipeline, whose method was not read.
            expect::BODY => return self.end_search(head, Role::Opaque, !head.is_status()),
            expect::LINE if head.is_length() => (expect::LENGTH, NAME),
            expect::LINE if head.is_encoding() => {
                return self.end_search(head, Role::Control, false);
            }
            expect::LINE if matches!(head.byte::<0>(), b'\r' | b'\n') => {
                let message =
                    self.end_search(head, Role::Control, !head.starts_with(b"\r\nHTTP/1"));
                if head.len <= 2 && self.lacks_body() {
                    self.expects[SERVER] = expect::BODY;
                }
                return message;
            }
            _ => {
                let first = before_line_feed(head.words[0]);
                let before = first + first / 8 * before_line_feed(head.words[1]);
                if before < HEAD as u32 {
                    (expect::LINE, before + 1)
                } else {
                    (expect::REST_OF_LINE, before)
                }
            }
        };
        if skip >= head.len || self.count(head) >= MOST_READS {
            return self.end_search(head, Role::Control, true);
        }
        self.expects[SERVER] = next;
        Message::new(Role::Control, skip)
    }

    #[inline(always)]
    const fn end_search(&mut self, head: &Head, role: Role, keeps_length: bool) -> Message {
        self.expects[SERVER] = expect::NOTHING;
        if !keeps_length {
            self.marks &= !mark::LACKS_BODY;
        }
        head.whole(role)
    }

    /// True if the last answer is shorter than it has announced.
    #[inline(always)]
    pub const fn lacks_body(&self) -> bool {
        self.has(mark::LACKS_BODY)
    }

    /// Notes that the server's data has reached this sequence number. Unlike a count, that stays right if segments pass unseen.
    #[inline(always)]
    pub const fn reach(&mut self, server_end: u32) {
        if self.lacks_body() && server_end.wrapping_sub(self.left).cast_signed() >= 0 {
            self.marks &= !mark::LACKS_BODY;
        }
    }
}
