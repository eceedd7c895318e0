//! Reports queries and the headers of their answers while user space asks for that. See [`tracer_common::dns::Sampling`].

use core::hint::black_box;

use aya_ebpf::{
    bindings::{__sk_buff, BPF_RB_AVAIL_DATA, BPF_RB_FORCE_WAKEUP, BPF_RB_NO_WAKEUP},
    helpers::{
        bpf_get_current_task, bpf_ktime_get_ns,
        generated::{bpf_jiffies64, bpf_skb_load_bytes},
    },
    programs::SkBuffContext,
};
use tracer_common::{
    AF_INET, AF_INET6,
    dns::{
        SAMPLED_QUESTION, SAMPLES_BYTES, SHARES, Sample, Sampled, Sampling, Server,
        sample::{ANSWER, AT_SERVER, LAST, MORE, OVER_TCP, TRUNCATED},
        share_of,
    },
};

use super::{
    message::{HEADER, Header},
    socket::Socket,
};
use crate::{
    layout::{OFF_SK_BUFF_SK, OFF_SOCK_NET, OFF_TASK_TGID},
    maps::{SAMPLED, SAMPLED_IDS, SAMPLES, SAMPLING},
    node,
    packet::{self, LENGTH_PREFIX, RawContext as _},
    util::{add, hide_from_verifier, is_active, net_cookie, read_fast},
};

/// User space is woken each time that this many more bytes wait in the ring.
const WAKE_AT: u64 = SAMPLES_BYTES as u64 / 8;
/// This many of a share's last queries are marked as `LAST`, because several CPUs may sample queries at the same time.
const MARKED: u64 = 4;

#[repr(C)]
struct Query {
    head: Sample,
    question: [u8; SAMPLED_QUESTION],
}

/// Reports the message at this offset, or after the length prefix at this offset. `flags`: [`ANSWER`], [`AT_SERVER`] and
/// [`OVER_TCP`].
#[inline(always)]
pub fn report(ctx: &SkBuffContext, start: u32, flags: u8) {
    report_since(ctx, start, flags, 0);
}

/// As [`report`], for an answer whose query arrived at `asked_at`, in jiffies; 0 if that is not known.
#[inline(always)]
pub fn report_since(ctx: &SkBuffContext, start: u32, flags: u8, asked_at: u64) {
    if SAMPLING.get(0).is_some_and(|sampling| sampling.period != 0)
        && let Some(sk) = read_fast(ctx.raw() as u64, OFF_SK_BUFF_SK.load())
        && dns_is_wanted(sk, flags as u32, asked_at) != 0
    {
        dns_sample(ctx.raw(), start, flags as u32);
    }
}

/// True if [`report_since`] would report nothing for a socket in this network namespace. The short paths know the namespace,
/// so this saves them a function call.
#[inline(always)]
pub fn is_unwanted(net_cookie: u64, flags: u8, asked_at: u64) -> bool {
    SAMPLING.get(0).is_none_or(|sampling| {
        sampling.period == 0 || is_wanted(sampling, net_cookie, flags, asked_at) != Some(true)
    })
}

/// Returns 0 if the socket's share of the samples needs no such message. That is true for most messages, and saves reading
/// them. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_is_wanted(sk: u64, flags: u32, asked_at: u64) -> u64 {
    let wants = || {
        let net = read_fast(sk, OFF_SOCK_NET.load()).filter(|net| node::has_net(*net))?;
        is_wanted(SAMPLING.get(0)?, net_cookie(net)?, flags as u8, asked_at)
    };
    wants().unwrap_or_default() as u64
}

#[inline(always)]
fn is_wanted(sampling: &Sampling, net_cookie: u64, flags: u8, asked_at: u64) -> Option<bool> {
    let share = share(net_cookie)?;
    let period = sampling.period as u64;
    Some(if flags & ANSWER != 0 {
        // An answer may come in the period after its query.
        let had_queries = (period as u32).wrapping_sub(share.period as u32) <= 1;
        had_queries && (share.full_at == 0 || asked_at <= share.full_at)
    } else {
        if flags & AT_SERVER != 0 && share.served != period {
            share.served = period;
        }
        (sampling.is_for_servers == 0 || share.served == period)
            && (share.period != period || share.queries < sampling.limit as u64)
    })
}

#[inline(always)]
fn share(net_cookie: u64) -> Option<&'static mut Sampled> {
    let share = SAMPLED.get_ptr_mut(share_of(net_cookie))?;
    // SAFETY: an array's value.
    Some(unsafe { &mut *share })
}

/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_sample(skb: *mut __sk_buff, start: u32, flags: u32) -> u64 {
    let _ = try_sample(&SkBuffContext::of(skb), start, flags as u8); // not to be reported
    0
}

#[inline(always)]
fn try_sample(ctx: &SkBuffContext, mut start: u32, mut flags: u8) -> Option<()> {
    let sampling = *SAMPLING.get(0).filter(|_| is_active())?;
    let fits = |header: &Header| {
        if flags & ANSWER == 0 {
            header.is_query()
        } else {
            header.is_answer()
        }
    };
    let mut len = ctx.len().checked_sub(start)?;
    // Over TCP, the length may have come in a segment of its own.
    let prefixed = (flags & OVER_TCP != 0)
        .then(|| Header::at(ctx, start + LENGTH_PREFIX))
        .flatten();
    let header = match prefixed.filter(fits) {
        Some(header) => {
            let whole = u16::from_be(packet::load(ctx, start)?) as u32;
            flags |= (len > whole + LENGTH_PREFIX) as u8 * MORE;
            (start, len) = (start + LENGTH_PREFIX, whole);
            header
        }
        None => Header::at(ctx, start).filter(fits)?,
    };
    flags |= header.is_truncated() as u8 * TRUNCATED;
    // In one word. The verifier's paths merge here.
    let facts = header.id as u64
        | (len as u16 as u64) << 16
        | (flags as u64) << 32
        | (header.outcome() as u64) << 40
        | (start as u16 as u64) << 48;
    let facts = hide_from_verifier(facts, ctx.len() as u64);
    // SAFETY: an array's value.
    let period = unsafe {
        &mut (*SAMPLED_IDS.get_ptr_mut(facts as u32 >> 8 & 0xff)?)[facts as usize & 0xff]
    };
    if (facts >> 32) as u8 & ANSWER == 0 {
        return query(ctx, facts, sampling, period);
    }
    // An answer may come in the period after its query. An answer with more messages after it in the segment is always
    // reported, to show that those are not missing.
    if (sampling.period as u8).wrapping_sub(*period) > 1 && (facts >> 32) as u8 & MORE == 0 {
        return None;
    }
    let socket = Socket::of(ctx)?;
    let Some(mut entry) = SAMPLES.reserve::<Sample>(0) else {
        return count_lost();
    };
    fill(ctx, entry.as_mut_ptr(), &socket, facts);
    entry.submit(wakes(size_of::<Sample>()));
    Some(())
}

#[inline(always)]
fn query(ctx: &SkBuffContext, mut facts: u64, sampling: Sampling, period: &mut u8) -> Option<()> {
    let socket = Socket::of(ctx)?;
    let share = share(socket.key.net_cookie)?;
    if share.period != sampling.period as u64 {
        (share.period, share.queries, share.full_at) = (sampling.period as u64, 0, 0);
    }
    let left = (sampling.limit as u64).checked_sub(share.queries + 1)?;
    add(&mut share.queries, 1);
    // SAFETY: the helper has no precondition.
    share.full_at = (left == 0) as u64 * unsafe { bpf_jiffies64() };
    facts |= ((left < MARKED) as u64 * LAST as u64) << 32;
    let facts = hide_from_verifier(facts, left);
    *period = sampling.period as u8;
    let start = (facts >> 48) as u32 + HEADER;
    // The length minus one, passed through `black_box`: see `question::bounded_len`.
    let beyond_first = ctx.len().checked_sub(start + 1)?;
    let Some(mut entry) = SAMPLES.reserve::<Query>(0) else {
        return count_lost();
    };
    let record = entry.as_mut_ptr();
    // SAFETY: the ring reserved this memory, and the question has space for `len` bytes.
    unsafe {
        fill(ctx, &raw mut (*record).head, &socket, facts);
        if (facts >> 32) as u8 & AT_SERVER == 0 {
            (*record).head.pid =
                read_fast(bpf_get_current_task(), OFF_TASK_TGID.load()).unwrap_or_default();
        }
        let beyond_first = black_box(beyond_first);
        let len = if beyond_first >= SAMPLED_QUESTION as u32 {
            SAMPLED_QUESTION as u32
        } else {
            beyond_first + 1
        };
        let question = (&raw mut (*record).question).cast();
        bpf_skb_load_bytes(ctx.raw().cast(), start, question, len);
    }
    entry.submit(wakes(size_of::<Query>()));
    Some(())
}

#[inline(always)]
fn fill(ctx: &SkBuffContext, record: *mut Sample, socket: &Socket, facts: u64) {
    // SAFETY: the ring reserved this memory, and every field is written.
    unsafe {
        (*record).ktime_ns = bpf_ktime_get_ns();
        (*record).key = socket.key;
        (*record).netns = socket.netns;
        (*record).pid = 0;
        (*record).id = facts as u16;
        (*record).len = (facts >> 16) as u16;
        (*record).flags = (facts >> 32) as u8;
        (*record).outcome = (facts >> 40) as u8;
        (*record)._pad = [0; 2];
        if (facts >> 32) as u8 & ANSWER == 0 {
            ends(ctx, &raw mut (*record).client, &raw mut (*record).server);
        } else {
            ends(ctx, &raw mut (*record).server, &raw mut (*record).client);
        }
    }
}

/// Writes the packet's source and destination.
///
/// # Safety
///
/// The pointers are valid.
#[inline(always)]
unsafe fn ends(ctx: &SkBuffContext, source: *mut Server, destination: *mut Server) {
    let first: u8 = packet::load(ctx, 0).unwrap_or_default();
    let copy = |at: u32, to: *mut Server, len: u32| {
        // SAFETY: an address has 16 bytes.
        unsafe {
            (*to).address = [0; 4];
            bpf_skb_load_bytes(ctx.raw().cast(), at, (&raw mut (*to).address).cast(), len);
        }
    };
    let (family, header) = if first >> 4 == 4 {
        copy(12, source, 4);
        copy(16, destination, 4);
        (AF_INET, (first & 0xf) as u32 * 4)
    } else {
        copy(8, source, 16);
        copy(24, destination, 16);
        (AF_INET6, 40)
    };
    let [from, to]: [u16; 2] = packet::load(ctx, header).unwrap_or_default();
    // SAFETY: the caller's pointers.
    unsafe {
        ((*source).family, (*source).port) = (family, u16::from_be(from));
        ((*destination).family, (*destination).port) = (family, u16::from_be(to));
    }
}

/// The wakeup flag for a record of this size that has just been reserved.
#[inline(always)]
fn wakes(size: usize) -> u64 {
    let has_crossed = SAMPLES.query(BPF_RB_AVAIL_DATA as u64) % WAKE_AT <= size as u64;
    (if has_crossed {
        BPF_RB_FORCE_WAKEUP
    } else {
        BPF_RB_NO_WAKEUP
    }) as u64
}

#[inline(always)]
fn count_lost() -> Option<()> {
    // SAFETY: an array's value, added to atomically.
    add(unsafe { &mut (*SAMPLED.get_ptr_mut(SHARES)?).queries }, 1);
    None
}
