//! Hook `tcp`: connection attempts and their results, retransmissions, resets and silent peers.
//!
//! The raw tracepoints fire only on changes. [`crate::cgroup_skb`] passes the segments to [`segments`]. All events are
//! attributed by their socket, because most occur in softirqs, where the current task is unrelated.
//!
//! - `inet_sock_set_state(const struct sock *sk, const int oldstate, const int newstate)`
//!   (include/trace/events/sock.h): begin and end of an attempt, end of a connection.
//! - `tcp_receive_reset(struct sock *sk)` (include/trace/events/tcp.h).
//! - `inet_sk_error_report(const struct sock *sk)` (include/trace/events/sock.h): fires before the connection's end on
//!   kernels up to 6.9, and after it on later ones.
//! - `tcp_retransmit_skb(const struct sock *sk, const struct sk_buff *skb)`: fires only on success. Since 6.17 it always
//!   fires, and has `int err`.

mod connecting;
pub mod connects;
mod context;
mod count;
pub mod counters;
mod each;
mod errors;
mod exchanges;
mod flows;
mod follow_up;
mod headers;
mod inspect;
pub mod late_close;
mod life;
mod lost_answer;
mod outcome;
mod paths;
mod protocol_errors;
mod proxy;
pub mod report;
mod reset;
pub mod segments;
mod silence;
pub mod socket;
mod waiting;
mod watch;

use aya_ebpf::{
    EbpfContext as _,
    bindings::BPF_ANY,
    helpers::{bpf_get_current_task, bpf_ktime_get_ns},
    macros::raw_tracepoint,
    programs::RawTracePointContext,
};
use tracer_common::{
    ClientMap,
    exchange::{
        flag,
        judge::socket::{RESET, TIMED_OUT},
    },
    follow_up::Next,
    peers::{self, Kind},
    quota::place,
    tcp::{Connecting, Ends, Outcome, SILENT_RUN},
};

use self::{
    counters::{client, node},
    errors::{ECONNREFUSED, ETIMEDOUT, SOFT, icmp_error, why},
    outcome::{conclude, how},
    report::count_event,
    socket::{
        CLOSE, CLOSE_WAIT, ESTABLISHED, FIN_WAIT1, FIN_WAIT2, LISTEN, SYN_RECV, SYN_SENT, ends_of,
        owner,
    },
};
use crate::{
    dns,
    layout::*,
    maps::{ALREADY_COUNTED, STATE_HANDLED},
    peer, ports, ring, udp,
    util::{add, is_active, read, read_fast, task_name},
};

const IPPROTO_TCP: u16 = 6;
const IPPROTO_UDP: u16 = 17;

/// A bit of `sk_shutdown` (include/net/sock.h).
const RCV_SHUTDOWN: u8 = 1;

/// The error of a map operation for a missing key.
const ENOENT: i32 = -2;

/// A key for [`Pass::must_count`], for an event that happens once per socket. It cannot be mistaken for a count of segments.
const SILENT_KEY: u64 = u64::MAX;
/// As [`SILENT_KEY`].
const RESET_KEY: u64 = u64::MAX - 1;
/// As [`SILENT_KEY`].
const UNANSWERED_KEY: u64 = u64::MAX - 2;
/// As [`SILENT_KEY`].
const FULL_KEY: u64 = u64::MAX - 3;
/// As [`SILENT_KEY`].
const UDP_ERROR_KEY: u64 = u64::MAX - 16;

/// Two programs for each tracepoint: since 6.1 the kernel does not start a program on a CPU where it already runs
/// (`bpf_prog.active`), and a softirq may interrupt a task while one runs. The first of a pair does the work and leaves a
/// note in `ALREADY_COUNTED`. The second, which runs right after it, does the work if the first did not run. Softirqs do
/// not interrupt each other, so one of the two always runs.
macro_rules! pair {
    ($first:ident, $second:ident, $tracepoint:literal, $body:path) => {
        #[raw_tracepoint(tracepoint = $tracepoint)]
        pub fn $first(ctx: RawTracePointContext) -> i32 {
            if is_active() {
                let _ = $body(&ctx, Pass::First); // an unreadable socket is ignored
            }
            0
        }

        #[raw_tracepoint(tracepoint = $tracepoint)]
        pub fn $second(ctx: RawTracePointContext) -> i32 {
            if is_active() {
                let _ = $body(&ctx, Pass::Second); // as above
            }
            0
        }
    };
}

pair!(tcp_state, tcp_state_again, "inet_sock_set_state", try_state);
pair!(tcp_reset, tcp_reset_again, "tcp_receive_reset", try_reset);
pair!(
    tcp_error,
    tcp_error_again,
    "inet_sk_error_report",
    try_error
);
pair!(
    tcp_retransmit,
    tcp_retransmit_again,
    "tcp_retransmit_skb",
    try_retransmit
);

/// Which program of a pair runs.
#[derive(Clone, Copy)]
enum Pass {
    First,
    Second,
}

impl Pass {
    /// Its bit of [`how`].
    #[inline(always)]
    fn bit(self) -> u32 {
        match self {
            Self::First => how::FIRST,
            Self::Second => 0,
        }
    }

    /// True if this program has to count the event with this key: the first always, the second if the first did not run.
    #[inline(always)]
    fn must_count(self, a: u64, b: u64) -> bool {
        let key = [a, b];
        match self {
            Self::First => {
                // When full, the least recently used entry is removed: its second program ran long ago.
                let _ = ALREADY_COUNTED.insert(&key, &1, BPF_ANY as u64);
                // Makes the second program run in full, because it must remove this entry.
                swap_handled(0);
                true
            }
            // A map that is in use on this CPU also fails (`-EBUSY`, 5.11 to 6.6). In that case, the first program has
            // counted the event.
            Self::Second => ALREADY_COUNTED.remove(&key) == Err(ENOENT),
        }
    }
}

/// Stores a change of state and returns the previous one. This saves the second program of a pair its map look-ups, unless
/// another change comes in between.
#[inline(always)]
fn swap_handled(change: u64) -> Option<u64> {
    // SAFETY: a per-CPU array's value.
    Some(unsafe { STATE_HANDLED.get_ptr_mut(0)?.replace(change) })
}

#[inline(always)]
fn try_state(ctx: &RawTracePointContext, pass: Pass) -> Option<()> {
    let (sk, old, new): (u64, u32, u32) = (ctx.arg(0), ctx.arg(1), ctx.arg(2));
    // Two of a connection's ten state changes are irrelevant.
    let matters = matches!(old, SYN_SENT | SYN_RECV)
        || matches!(new, SYN_SENT | FIN_WAIT1 | FIN_WAIT2 | CLOSE_WAIT | CLOSE);
    if !matters {
        return None;
    }
    let change = sk ^ new as u64;
    let is_handled = match pass {
        Pass::First => swap_handled(change).is_none(),
        Pass::Second => swap_handled(0) == Some(change),
    };
    if is_handled || read_fast::<u16>(sk, OFF_SOCK_PROTOCOL.load())? != IPPROTO_TCP {
        return None;
    }
    if new == ESTABLISHED && matches!(pass, Pass::First) {
        exchanges::follow(sk);
    }
    match (old, new) {
        (_, SYN_SENT) => {
            // The second program acts only if the first has not made the entry.
            if matches!(pass, Pass::First) || connecting::of(sk).is_none() {
                begin(sk, pass);
            }
            None
        }
        // Both ends connected at the same moment (RFC 9293 3.5): not over yet.
        (SYN_SENT, SYN_RECV) => None,
        // An accepted socket has no attempt, so this saves the search for one.
        (SYN_RECV, ESTABLISHED) if socket::is_accepted(sk) => {
            if matches!(pass, Pass::First) {
                context::note_accepted(sk);
            }
            None
        }
        (SYN_SENT | SYN_RECV, _) => {
            let mut connecting = Connecting::default();
            // Only the program that takes the entry counts the attempt.
            if !connecting::take(sk, &mut connecting)?
                && (old == SYN_RECV || matches!(pass, Pass::Second))
            {
                // This is a server's socket, or the first program of the pair has counted the attempt.
                if new == ESTABLISHED && matches!(pass, Pass::First) {
                    context::note_accepted(sk);
                }
                return None;
            }
            // If there was no entry, the attempt began before the hook was attached, or the map was full.
            end(sk, new, &connecting)
        }
        (FIN_WAIT1, FIN_WAIT2) if lost_answer::lacks_data(sk)? => fin_acknowledged(sk, pass),
        (LISTEN, CLOSE) => {
            ports::ports_note_closed(sk);
            None
        }
        (ESTABLISHED, FIN_WAIT1 | CLOSE_WAIT) | (ESTABLISHED.., CLOSE) if old != CLOSE => {
            leave(sk, (old, new), pass)
        }
        _ => None,
    }
}

/// Not inlined: it needs its own stack frame.
#[inline(never)]
fn begin(sk: u64, pass: Pass) -> u64 {
    let _ = try_begin(sk, pass); // an attempt that cannot be followed is counted as such
    0
}

#[inline(always)]
fn try_begin(sk: u64, pass: Pass) -> Option<()> {
    let (key, _) = owner(sk)?;
    // SAFETY: the helpers have no precondition.
    let (task, now_ns) = unsafe { (bpf_get_current_task(), bpf_ktime_get_ns()) };
    // connect() runs in the context of the calling process.
    let connecting = Connecting {
        started_ns: now_ns,
        pid: read_fast(task, OFF_TASK_TGID.load()).unwrap_or_default(),
        error: 0,
        comm: task_name(task),
        quota: place(&key),
        flags: 0,
        reports: 0,
    };
    // Without an entry, the end is counted nevertheless, but lacks the process and the duration.
    if connecting::insert(sk, &connecting).is_none() && pass.must_count(sk, FULL_KEY) {
        ring::count_full(ClientMap::Connecting);
    }
    None
}

/// An attempt is over.
#[inline(always)]
fn end(sk: u64, state: u32, connecting: &Connecting) -> Option<()> {
    let flags = connecting.flags as u64;
    if state == ESTABLISHED {
        count::succeeded(sk, connecting);
        if flags != 0 {
            connects::tcp_end_connect(sk, Outcome::Established as u64, flags);
        }
    } else {
        let outcome = why(sk, connecting);
        connects::tcp_end_connect(sk, outcome as u64, flags);
        count::ended(sk, outcome, connecting);
    }
    None
}

/// True if this end reads no more. After `shutdown(SHUT_WR)` alone it still waits for an answer.
#[inline(always)]
fn stopped_reading(sk: u64) -> bool {
    OFF_SOCK_SHUTDOWN.load() == ABSENT
        || read_fast::<u8>(sk, OFF_SOCK_SHUTDOWN.load()).is_none_or(|how| how & RCV_SHUTDOWN != 0)
}

/// One end closes an established connection, or it is over.
#[inline(always)]
fn leave(sk: u64, (old, new): (u32, u32), pass: Pass) -> Option<()> {
    let how = match (old, new) {
        (_, CLOSE_WAIT) => pass.bit() | how::BY_PEER | how::HALF,
        (_, FIN_WAIT1) if stopped_reading(sk) => pass.bit(),
        (_, FIN_WAIT1) => pass.bit() | how::HALF,
        // A reset from the other end has already been counted.
        (ESTABLISHED, _) if read::<u32>(sk, OFF_SOCK_ERR.load())? == 0 => pass.bit() | RESET,
        (ESTABLISHED, _) => pass.bit() | TIMED_OUT,
        _ => 0,
    };
    let mut event = outcome::event(conclude(sk, how));
    if old == ESTABLISHED
        && how & how::HALF == 0
        && let Some(waited_ns) = silence::unanswered_for(sk)
    {
        // The socket has a more exact time for the first request, and needs no history.
        event = (pass.must_count(sk, UNANSWERED_KEY)).then_some((Outcome::Unanswered, waited_ns));
    }
    if matches!(pass, Pass::First)
        && new != FIN_WAIT1
        && (old == ESTABLISHED || !socket::is_accepted(sk))
        && let unread_ns @ 1.. = life::note_end(sk, old, new)
    {
        event = Some((Outcome::Unread, unread_ns));
    }
    if (old, new) == (ESTABLISHED, CLOSE) {
        reset::tcp_note_unread(sk);
    }
    if let Some((outcome, waited_ns)) = event {
        count_event(sk, outcome, waited_ns);
    }
    if new == CLOSE {
        close(sk, pass);
        exchanges::forget(sk);
    }
    None
}

/// The other end has acknowledged the FIN. If that reveals a lost answer, counts it, unless [`leave`] has already done so.
#[inline(always)]
fn fin_acknowledged(sk: u64, pass: Pass) -> Option<()> {
    let waited_ns = lost_answer::tcp_lost_answer(sk);
    if waited_ns == 0 || !stopped_reading(sk) {
        return None;
    }
    if read::<u64>(sk, OFF_TCP_SOCK_BYTES_RECEIVED.load())? == 0
        || exchanges::of(sk).is_some_and(|exchange| exchange.has(flag::REPORTED))
    {
        follow_up::tcp_note_reaction(sk, Next::AnswerLost as u64);
    } else if pass.must_count(sk, UNANSWERED_KEY) {
        count_event(sk, Outcome::Unanswered, waited_ns);
    }
    None
}

/// An established connection is over.
#[inline(always)]
fn close(sk: u64, pass: Pass) -> Option<()> {
    let port = u16::from_be(read_fast(sk, OFF_SOCK_DPORT.load())?);
    if silence::is_silent_port(port) {
        silence::stop_watching(sk);
    }
    // A timeout after retransmissions was reported long before. One after keepalive or window probes was not.
    if read_fast::<u32>(sk, OFF_SOCK_ERR.load())? == ETIMEDOUT
        && read::<u8>(sk, OFF_ICSK_RETRANSMITS.load())? < SILENT_RUN
        && pass.must_count(sk, SILENT_KEY)
    {
        count_event(sk, Outcome::Silent, 0);
    }
    None
}

#[inline(always)]
fn try_reset(ctx: &RawTracePointContext, pass: Pass) -> Option<()> {
    let sk: u64 = ctx.arg(0);
    match read::<u8>(sk, OFF_SOCK_STATE.load())? as u32 {
        SYN_SENT | SYN_RECV => {
            // The application may take the error before the state changes.
            connecting::of(sk)?.error = ECONNREFUSED;
            None
        }
        CLOSE | LISTEN => None,
        state => {
            if pass.must_count(sk, RESET_KEY) {
                let first = if state == ESTABLISHED { how::FIRST } else { 0 };
                conclude(sk, first | how::BY_PEER | RESET);
                if state != ESTABLISHED {
                    outcome::tcp_note_late_reset(sk);
                }
                count_event(sk, Outcome::Reset, 0);
            }
            None
        }
    }
}

#[inline(always)]
fn try_error(ctx: &RawTracePointContext, pass: Pass) -> Option<()> {
    let sk: u64 = ctx.arg(0);
    if read::<u16>(sk, OFF_SOCK_PROTOCOL.load())? == IPPROTO_UDP {
        if pass.must_count(sk, UDP_ERROR_KEY) {
            udp::errors::udp_error(sk);
        }
        return dns::note_socket_error(sk);
    }
    if read::<u8>(sk, OFF_SOCK_STATE.load())? as u32 != SYN_SENT {
        return None;
    }
    let error = match read::<u32>(sk, OFF_SOCK_ERR.load())? {
        0 => icmp_error(sk)? | SOFT,
        error => error,
    };
    connecting::of(sk)?.error = error;
    None
}

#[inline(always)]
fn try_retransmit(ctx: &RawTracePointContext, pass: Pass) -> Option<()> {
    let sk: u64 = ctx.arg(0);
    let skb: u64 = ctx.arg(1);
    let state = read::<u8>(sk, OFF_SOCK_STATE.load())? as u32;
    if matches!(state, SYN_SENT | SYN_RECV) {
        return None; // a retransmission during the handshake
    }
    // The retransmission counter already includes this packet's segments, so it is a unique key.
    if !pass.must_count(
        sk,
        read::<u32>(sk, OFF_TCP_SOCK_TOTAL_RETRANS.load())? as u64,
    ) {
        return None;
    }
    // The kernel counts consecutive timeouts, and resets the count when any data is acknowledged.
    if read::<u8>(sk, OFF_ICSK_RETRANSMITS.load())? == SILENT_RUN {
        count_event(sk, Outcome::Silent, 0);
    }
    if ARG_RETRANSMIT_ERROR.load() != ABSENT {
        // Read through memory, as in the hook `drops`.
        let error = read::<i32>(ctx.as_ptr() as u64, ARG_RETRANSMIT_ERROR.load() * 8)?;
        if error != 0 {
            return None; // it was not sent; older kernels do not report these
        }
    }
    let segments =
        read::<u16>(skb, OFF_SK_BUFF_CB.load() + OFF_TCP_SKB_CB_GSO_SEGS.load())?.max(1) as u64;
    let mut ends = Ends::default();
    if ends_of(sk, &mut ends) == 0 {
        return None;
    }
    let (key, netns) = owner(sk)?;
    add(&mut client(&key, netns)?.counts.retransmits, segments);
    add(&mut node()?.retransmits, segments);
    paths::tcp_note_loss(sk);
    peer::count(
        &peers::Key {
            address: ends.destination,
            family: ends.family,
            kind: Kind::Retransmit as u16,
        },
        Kind::Retransmit,
        segments,
        place(&key),
    );
    None
}

/// Not attached: user space runs it (BPF_PROG_TEST_RUN) to find unanswered requests. If its argument is not 0, that is the
/// round of [`waiting`], and it looks at the attempts instead.
#[raw_tracepoint(tracepoint = "inet_sock_set_state")]
pub fn tcp_age(ctx: RawTracePointContext) -> i32 {
    match ctx.arg(0) {
        0 => silence::age(),
        round => {
            waiting::look_at_slots(round);
            waiting::look_at_others(round);
        }
    }
    0
}

/// Not attached: as [`tcp_age`], for one connection, on kernels without bpf_for_each_map_elem. Its second argument is the
/// address of the `struct sock`; 0 stands for the attempts in the array.
#[raw_tracepoint(tracepoint = "inet_sock_set_state")]
pub fn tcp_age_one(ctx: RawTracePointContext) -> i32 {
    match (ctx.arg(0), ctx.arg(1)) {
        (0, sk) => silence::age_one(sk),
        (round, 0) => waiting::look_at_slots(round),
        (round, sk) => _ = waiting::look_at(round, sk),
    }
    0
}
