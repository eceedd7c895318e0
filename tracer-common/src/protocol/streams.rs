//! Counts the HTTP/2 calls that are cancelled before an answer, on a connection that answers others.
//!
//! These connections have no TLS, so its fields hold the streams:
//!
//! | field | meaning |
//! |---|---|
//! | `first_record` | the number of the newest stream |
//! | `offered` | a bit for each of the 32 newest streams that has no answer yet |
//! | `certificate` | how many older streams have none |
//! | `padding[0]` | the cancelled streams that are not reported yet |

use super::{error::Kind, message::Head, reader::Reader};

/// After more cancelled calls in a row, the whole connection hangs. That is reported in another way.
const MOST_IN_A_ROW: u8 = 4;
const END_STREAM: u8 = 1;

impl Head {
    /// A client's streams have odd ids. This numbers them from 1.
    #[inline(always)]
    const fn stream(&self) -> u32 {
        (self.number::<5, 4>() >> 1) + 1
    }
}

impl Reader {
    /// The client has sent headers. They may be the trailers of an earlier stream.
    #[inline(always)]
    pub(super) const fn open_stream(&mut self, head: &Head) {
        if head.stream() > self.first_record {
            let step = head.stream() - self.first_record;
            let bits = (self.offered as u64) << if step < 32 { step } else { 32 };
            self.certificate = self.certificate.wrapping_add((bits >> 32) as u32 & 1);
            (self.first_record, self.offered) = (head.stream(), bits as u32 | 1);
        }
    }

    /// The server has sent headers or an error. If that is a stream's first answer, the connection works.
    #[inline(always)]
    pub(super) const fn answer_stream(&mut self, head: &Head) {
        // The last headers of an old stream are usually trailers.
        if self.settle(head, head.byte::<4>() & END_STREAM == 0) == 0 {
            return;
        }
        let cancelled = self.padding[0];
        self.padding[0] = 0;
        if cancelled.wrapping_sub(1) < MOST_IN_A_ROW {
            self.report(Kind::StreamCancelled, 0);
            self.new_errors = self.new_errors.wrapping_add(cancelled as u32 - 1);
        }
    }

    /// Either end has cancelled it. A gRPC server does that too, at the client's deadline.
    #[inline(always)]
    pub(super) const fn cancel_stream(&mut self, head: &Head) {
        self.padding[0] = self.padding[0].saturating_add(self.settle(head, true) as u8);
    }

    /// 1 if the stream had no answer until now, else 0. Of the old streams, only the number is known.
    #[inline(always)]
    const fn settle(&mut self, head: &Head, includes_old: bool) -> u32 {
        let age = self.first_record.wrapping_sub(head.stream());
        if age < 32 {
            let waited = self.offered >> age & 1;
            self.offered ^= waited << age;
            waited
        } else {
            let waited = (includes_old && self.certificate != 0) as u32;
            self.certificate -= waited;
            waited
        }
    }
}
