//! The hash of a message's first question, by which an answer is matched with its query.
//!
//! Short questions are hashed in place in the packet, and all others from a copy. Both methods must give the same hash. So
//! must later versions, because a lookup may be pending during an upgrade.

use core::hint::black_box;

use aya_ebpf::{
    bindings::__sk_buff, helpers::generated::bpf_skb_load_bytes, programs::SkBuffContext,
};
use tracer_common::dns::{QUESTION_LEN, QUESTION_WORDS, QuestionWords};

use super::message::HEADER;
use crate::packet::RawContext as _;
use crate::util::{has_shortcuts, hide_from_verifier};

const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x100_0000_01b3;

/// Hash of the first question of the message that begins at `start`; 0 if it has none.
#[inline(always)]
pub fn question(ctx: &SkBuffContext, start: u32, has_question: bool) -> u64 {
    if has_question {
        dns_question(ctx.raw(), start + HEADER, ctx.len())
    } else {
        0
    }
}

/// Hash of the question at `start`, letter case folded, with its length ([`len_of`]). 0 without one. Global: see
/// [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_question(skb: *mut __sk_buff, start: u32, packet_len: u32) -> u64 {
    if has_shortcuts()
        && let Some(hash) = hash_in_place(skb, start)
    {
        return hash;
    }
    dns_hash_copy(skb, start, packet_len)
}

/// Limits of a short question: its labels, its bytes, and its offset in the packet. A name with a pod's search domain has
/// about 8 labels and 60 bytes.
const SHORT_LABELS: u32 = 12;
const SHORT_LEN: u64 = 128;
const SHORT_START: u32 = 255;

/// The hash of a question that is short, well-formed, and all in the linear part of the packet.
#[inline(always)]
fn hash_in_place(skb: *mut __sk_buff, start: u32) -> Option<u64> {
    if !(HEADER..=SHORT_START).contains(&start) {
        return None;
    }
    // SAFETY: the verifier knows the context's fields.
    let (data, data_end) = unsafe { ((*skb).data as usize, (*skb).data_end as usize) };
    // Reads the eight bytes that end at this offset of the question. Reading forwards could fail, because the packet may end
    // with the question.
    let word_before = |end: u64| {
        // The mask changes no offset within the limits. The verifier needs it.
        let at = data + (hide_from_verifier(start as u64 + end - 8, end) & 0x7ff) as usize;
        // SAFETY: the bounds are checked.
        (at + 8 <= data_end).then(|| unsafe { *(at as *const u64) })
    };
    let mut len = 0;
    let mut labels = 0;
    loop {
        let label = word_before(len + 1)? >> 56;
        len += 1 + label;
        if label == 0 {
            break;
        }
        labels += 1;
        if label > MAX_LABEL as u64 || labels > SHORT_LABELS {
            return None;
        }
    }
    // Adds 4 bytes for type and class. The verifier's paths out of the loop merge here.
    let len = hide_from_verifier(len + 4, word_before(0)?);
    if len > SHORT_LEN {
        return None;
    }
    let mut hash = FNV_OFFSET;
    let mut end = 8;
    while end < len {
        hash = mix(hash, word_before(end)?);
        end += 8;
    }
    let last = word_before(len)? >> ((end - len) * 8 % 64);
    Some(finish(mix(hash, last), len))
}

/// Adds eight bytes of a question to its hash.
#[inline(always)]
fn mix(hash: u64, word: u64) -> u64 {
    let hash = (hash ^ lower_case(word)).wrapping_mul(FNV_PRIME);
    hash ^ hash >> 32 // a multiplication only carries bits upwards
}

/// The hash with the question's length in it.
#[inline(always)]
fn finish(hash: u64, len: u64) -> u64 {
    let hash = hash.wrapping_mul(FNV_PRIME);
    hide_from_verifier(hash & !LEN_MASK | len, hash)
}

/// A name of 255 bytes has at most this many labels.
const MAX_LABELS: u32 = 128;
/// The maximum length of a label; a larger value is not a length.
const MAX_LABEL: u8 = 63;

/// The hash of any question, from a copy.
///
/// Not inlined, because the buffer takes half the stack. A per-CPU buffer would not work, because these programs preempt and
/// interrupt each other. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_hash_copy(skb: *mut __sk_buff, start: u32, packet_len: u32) -> u64 {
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

/// The hash of a question that was already copied. The bytes from `len` on are zero. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn dns_hash(words: *const QuestionWords, len: u32) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    unsafe { words.as_ref() }.map_or(0, |words| hash_inline(words, len))
}

/// Works label by label and word by word. The verifier walks through every iteration, and would take fifty times as long for
/// a loop over bytes.
#[inline(always)]
fn hash_inline(words: &QuestionWords, len: u32) -> u64 {
    // The verifier's paths out of the loop over the labels merge here.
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
        hash = mix(hash, words[i] & mask);
        i += 1;
    }
    finish(hash, len as u64)
}

/// The bits of a question's hash that are its length.
const LEN_MASK: u64 = 0x1ff;

/// Length of the question with that hash.
#[inline(always)]
pub const fn len_of(question: u64) -> u16 {
    (question & LEN_MASK) as u16
}

/// The length of the first question within `len` bytes. A question consists of labels, each preceded by its length, up to a
/// label of length 0; then type and class. Returns `len` if the question is truncated.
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

/// Converts `A` to `Z` into `a` to `z`, eight bytes at a time. (Label lengths are below that range. A type or class may
/// change too, which does not matter for a hash.)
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
    // black_box: LLVM knows that the length is in range, and would remove the check that the verifier needs. The check uses
    // the length minus one, because verifiers before 6.8 learn nothing from "not 0" (kernel/bpf/verifier.c,
    // reg_set_min_max), and would assume a read of zero bytes.
    let beyond_first = black_box(packet_len - start - 1);
    if beyond_first >= QUESTION_LEN as u32 {
        QUESTION_LEN as u32
    } else {
        beyond_first + 1
    }
}
