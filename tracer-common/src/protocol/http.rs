//! The method and the status of HTTP/1, and the frame headers of HTTP/2 (RFC 9113 4.1).

use super::{
    error::{Kind, is_error_status},
    message::{Head, Message, Role},
    reader::{CLIENT, Reader, SERVER, Turn, expect, mark},
};

const PREFACE: u32 = 24;
const FRAME_HEADER: u32 = 9;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;

const NO_ERROR: u32 = 0;
const STREAM_CLOSED: u32 = 5;
const CANCEL: u32 = 8;
/// In place of an error code that no standard defines.
const OTHER_ERROR: u32 = 0xff;

impl Head {
    #[inline(always)]
    pub(super) const fn is_method(&self) -> bool {
        self.starts_with(b"GET ")
            || self.starts_with(b"POST ")
            || self.starts_with(b"PUT ")
            || self.starts_with(b"HEAD ")
            || self.starts_with(b"DELETE ")
            || self.starts_with(b"PATCH ")
            || self.starts_with(b"OPTIONS ")
            || self.starts_with(b"CONNECT ")
    }

    #[inline(always)]
    pub(super) const fn is_status(&self) -> bool {
        self.starts_with(b"HTTP/1.") && self.number::<8, 4>() & 0xfff0_f0f0 == 0x2030_3030
    }

    #[inline(always)]
    pub(super) const fn is_preface(&self) -> bool {
        self.starts_with(b"PRI * HT")
    }

    /// True for the first frame of a server.
    #[inline(always)]
    pub(super) const fn is_settings(&self) -> bool {
        self.words[0] & !(0xff << 40) == (SETTINGS as u64) << 32
            && self.len >= FRAME_HEADER + self.byte::<2>() as u32
            && self.byte::<8>() == 0
    }
}

impl Reader {
    /// Only a new request makes the server's next bytes a status.
    #[inline(always)]
    pub(super) const fn request(&mut self, head: &Head, turn: Turn) -> Message {
        if !head.is_method() {
            return head.whole(Role::Opaque);
        }
        if matches!(self.expects[SERVER], expect::NOTHING | expect::BODY) && !turn.is_answering {
            self.expects[SERVER] = expect::STATUS;
        }
        self.marks &= !(mark::WANTS_BODY | mark::LACKS_BODY);
        if head.starts_with(b"CONNECT ") {
            self.marks |= mark::CONNECT;
        } else if !head.starts_with(b"HEAD ") {
            self.marks |= mark::WANTS_BODY;
        }
        head.whole(Role::Request)
    }

    #[inline(always)]
    pub(super) const fn status(&mut self, head: &Head, turn: Turn) -> Message {
        self.expects[SERVER] = expect::NOTHING;
        if !head.is_status() || !turn.is_waiting {
            return head.whole(Role::Data);
        }
        let digits = head.number::<9, 3>();
        match (digits >> 16 & 15) * 100 + (digits >> 8 & 15) * 10 + (digits & 15) {
            // The real status follows the request's body.
            100 => {
                self.expects[SERVER] = expect::STATUS;
                return head.whole(Role::Handshake);
            }
            101 => self.become_other(),
            200 if self.has(mark::CONNECT) => {
                self.become_other();
                return head.whole(Role::Handshake);
            }
            200 | 206 if self.has(mark::WANTS_BODY) => return self.seek_length(head, turn),
            status if is_error_status(status) => self.report(Kind::HttpStatus, status),
            _ => {}
        }
        head.whole(Role::Data)
    }

    #[inline(always)]
    pub(super) const fn frame(&mut self, head: &Head) -> Message {
        if head.len < FRAME_HEADER {
            self.stop();
            return head.whole(Role::Control);
        }
        if head.is_preface() {
            let needs_reply = self.expects[SERVER] == expect::FIRST;
            return Message::new(
                if needs_reply {
                    Role::Handshake
                } else {
                    Role::Control
                },
                PREFACE,
            );
        }
        let len = head.number::<0, 3>();
        match (head.byte::<3>(), head.is_of_server) {
            (HEADERS, false) => self.open_stream(head),
            (RST_STREAM, _) if !head.is_of_server || head.number::<9, 4>() == CANCEL => {
                self.cancel_stream(head);
            }
            (HEADERS | RST_STREAM, true) => self.answer_stream(head),
            _ => {}
        }
        let role = match (head.byte::<3>(), head.is_of_server) {
            (HEADERS, false) => {
                self.count(head);
                Role::Request
            }
            // The end of an upload, or of a stream that is over.
            (DATA, false) if len == 0 => Role::Control,
            (DATA | HEADERS, _) => Role::Data,
            (RST_STREAM, false) => Role::Cancel,
            (RST_STREAM, true) => match head.number::<9, 4>() {
                NO_ERROR | STREAM_CLOSED | CANCEL => Role::Control,
                code => {
                    self.report(Kind::StreamReset, known(code));
                    Role::Data
                }
            },
            (SETTINGS, true) if self.messages[CLIENT] == 0 => Role::Handshake,
            // Its code is beyond the head.
            (GOAWAY, true) if len >= 8 && head.len >= FRAME_HEADER + 8 => {
                (self.expects[SERVER], self.left) = (expect::GOAWAY_CODE, len - 4);
                return Message::new(Role::Control, FRAME_HEADER + 4);
            }
            _ => Role::Control,
        };
        Message::new(role, FRAME_HEADER + len)
    }

    #[inline(always)]
    pub(super) const fn goaway_code(&mut self, head: &Head) -> Message {
        match head.number::<0, 4>() {
            NO_ERROR => self.expects[SERVER] = expect::FRAME,
            code => self.fail(Kind::GoAway, known(code)),
        }
        Message::new(Role::Control, self.left)
    }
}

#[inline(always)]
const fn known(code: u32) -> u32 {
    if code < OTHER_ERROR {
        code
    } else {
        OTHER_ERROR
    }
}
