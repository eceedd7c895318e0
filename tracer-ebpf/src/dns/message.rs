//! Reads a DNS message: its header and its first question.

use core::hint::black_box;

use aya_ebpf::{
    bindings::__sk_buff, helpers::generated::bpf_skb_load_bytes, programs::SkBuffContext,
};
use tracer_common::dns::{Outcome, QUESTION_LEN, QUESTION_WORDS, QuestionWords};

use crate::{
    packet::{self, Carrier},
    util::hide_from_verifier,
};

/// Length of a DNS header.
pub const HEADER: u32 = 12;
const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x100_0000_01b3;

/// The DNS header's fields (RFC 1035 4.1.1).
pub struct Header {
    pub id: u16,
    flags: u16,
    pub questions: u16,
    answers: u16,
    /// Records of the sections behind the answers.
    authorities: u16,
    additional: u16,
}

/// Flag of an answer.
const RESPONSE: u16 = 0x8000;
/// Kind of query: 0 asks for records.
const OPCODE: u16 = 0x7800;
/// Flags that are 0 in every query: the reserved bit and the response code.
const NEVER_IN_QUERY: u16 = 0x004f;

impl Header {
    #[inline(always)]
    pub fn load(ctx: &SkBuffContext, carrier: &Carrier) -> Option<Self> {
        let h = if carrier.over_tcp {
            packet::load::<{ HEADER as usize }>(ctx, carrier.message)?
        } else {
            packet::load_linear::<{ HEADER as usize }>(ctx, carrier.message)?
        };
        let header = Self {
            id: u16::from_be_bytes([h[0], h[1]]),
            flags: u16::from_be_bytes([h[2], h[3]]),
            questions: u16::from_be_bytes([h[4], h[5]]),
            answers: u16::from_be_bytes([h[6], h[7]]),
            authorities: u16::from_be_bytes([h[8], h[9]]),
            additional: u16::from_be_bytes([h[10], h[11]]),
        };
        // Opcode QUERY only.
        (header.flags & OPCODE == 0).then_some(header)
    }

    #[inline(always)]
    pub fn is_response(&self) -> bool {
        self.flags & RESPONSE != 0
    }

    /// True for an answer, also one that repeats no question.
    #[inline(always)]
    pub fn is_answer(&self) -> bool {
        self.is_response() && self.questions <= 1
    }

    /// True for a query. Other protocols use the port too, and their packets rarely look like one.
    #[inline(always)]
    pub fn is_query(&self) -> bool {
        is_query([
            self.flags,
            self.questions,
            self.answers,
            self.authorities,
            self.additional,
        ])
    }

    /// True if the answer did not fit: the client has to ask again over TCP.
    #[inline(always)]
    pub fn is_truncated(&self) -> bool {
        self.flags & 0x200 != 0
    }

    #[inline(always)]
    pub fn outcome(&self) -> Outcome {
        Outcome::of_answer(self.flags as u8 & 0xf, self.answers, self.is_truncated())
    }
}

/// The same for the words of a header behind its id, host byte order.
#[inline(always)]
pub fn is_query([flags, questions, answers, authorities, additional]: [u16; 5]) -> bool {
    flags & (RESPONSE | OPCODE | NEVER_IN_QUERY) == 0
        && answers == 0
        && authorities <= 1
        && additional <= 3
        // Without a question, a query asks for a cookie (RFC 7873 5.4), which is an additional record.
        && (questions == 1 || questions == 0 && additional > 0)
}

/// Hash of the first question of the message that begins at `start`; 0 if it has none.
#[inline(always)]
pub fn question(ctx: &SkBuffContext, start: u32, has_question: bool) -> u64 {
    if has_question {
        dns_question(ctx.skb.skb, start + HEADER, ctx.len())
    } else {
        0
    }
}

/// A name of 255 bytes has at most this many labels.
const MAX_LABELS: u32 = 128;
/// Longest label; a larger number is no length.
const MAX_LABEL: u8 = 63;

/// Hash of the first question, letter case folded, with its length ([`len_of`]). 0 without one.
///
/// Out of line: the buffer is half the stack, and a per-CPU one would not work, because these
/// programs preempt and interrupt each other. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_question(skb: *mut __sk_buff, start: u32, packet_len: u32) -> u64 {
    let mut words: QuestionWords = [0; QUESTION_WORDS];
    let len = bounded_len(start, packet_len);
    if len == 0 {
        return 0;
    }
    // SAFETY: `words` holds QUESTION_LEN bytes, and `len` is no more.
    if unsafe { bpf_skb_load_bytes(skb.cast(), start, words.as_mut_ptr().cast(), len) } != 0 {
        return 0;
    }
    hash_inline(&words, len)
}

/// The same of bytes that were read already, zero from `len` on. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn dns_hash(words: *const QuestionWords, len: u32) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    unsafe { words.as_ref() }.map_or(0, |words| hash_inline(words, len))
}

/// Label by label and word by word: the verifier walks through every round, and byte by byte it
/// walks fifty times as long.
#[inline(always)]
fn hash_inline(words: &QuestionWords, len: u32) -> u64 {
    // All ways out of the loop over the labels are one from here on.
    let len = hide_from_verifier(length(words.as_ptr().cast(), len) as u64, words[0]) as u32;
    let mut hash = FNV_OFFSET;
    let mut i = 0;
    while i < QUESTION_WORDS {
        let at = i as u32 * 8;
        if at >= len {
            break;
        }
        let left = len - at;
        let mask = if left >= 8 { !0 } else { (1 << (left * 8)) - 1 };
        hash = (hash ^ lower_case(words[i] & mask)).wrapping_mul(FNV_PRIME);
        hash ^= hash >> 32; // a product carries upwards only
        i += 1;
    }
    hash = hash.wrapping_mul(FNV_PRIME);
    hide_from_verifier(hash & !LEN_MASK | len as u64, hash)
}

/// The bits of a question's hash that are its length.
const LEN_MASK: u64 = 0x1ff;

/// Length of the question with that hash.
#[inline(always)]
pub const fn len_of(question: u64) -> u16 {
    (question & LEN_MASK) as u16
}

/// Length of the first question in `len` bytes: labels, each behind its length, until the one of
/// length 0; then type and class. All bytes, where it is cut off.
#[inline(always)]
fn length(bytes: *const u8, len: u32) -> u32 {
    let mut end = 0u32;
    let mut i = 0;
    while i < MAX_LABELS {
        // black_box: as in `bounded_len`.
        let at = black_box(end);
        if at >= QUESTION_LEN as u32 {
            break;
        }
        // SAFETY: within QUESTION_LEN bytes.
        let label = unsafe { *bytes.add(at as usize) };
        end = at + 1 + label as u32;
        if label == 0 || label > MAX_LABEL {
            break;
        }
        i += 1;
    }
    let end = end + 4;
    if end < len { end } else { len }
}

/// Bytes `A` to `Z` become `a` to `z`, eight at a time. (Lengths of labels are below them; a type or
/// class may change too, which is as good for a hash.)
#[inline(always)]
fn lower_case(word: u64) -> u64 {
    const HIGH: u64 = 0x8080_8080_8080_8080;
    const ONES: u64 = 0x0101_0101_0101_0101;
    let low = word & !HIGH;
    let from_a = low + ONES * (0x80 - b'A' as u64);
    let beyond_z = low + ONES * (0x80 - b'Z' as u64 - 1);
    word | ((from_a & !beyond_z & !word & HIGH) >> 2)
}

/// How many bytes from `start` a question may take: at most [`QUESTION_LEN`].
#[inline(always)]
pub fn bounded_len(start: u32, packet_len: u32) -> u32 {
    if packet_len <= start {
        return 0;
    }
    // black_box: LLVM knows that the length is in range and drops the check that the verifier needs
    // to see. One less than it: verifiers before 6.8 learn nothing from "not 0"
    // (kernel/bpf/verifier.c, reg_set_min_max), and would see a read of no bytes.
    let beyond_first = black_box(packet_len - start - 1);
    if beyond_first >= QUESTION_LEN as u32 {
        QUESTION_LEN as u32
    } else {
        beyond_first + 1
    }
}
