//! Counts the events of established connections, and sends the records of all TCP failures.

use aya_ebpf::helpers::bpf_ktime_get_ns;
use tracer_common::{
    Hook, event,
    exchange::flag,
    peers::{self, Kind},
    quota::place,
    tcp::{
        Connecting, Context, Destination, Dialogue, DnatKey, Ends, Failure, Gap, Icmp, Key,
        Outcome, Pauses, RESULTS,
    },
};

use super::{
    context,
    counters::{client, node},
    errors, exchanges, follow_up, inspect, life, lost_answer, proxy, reset,
    socket::{self, CLOSE, ESTABLISHED, FIN_WAIT1, SYN_SENT, ends_of, owner},
};
use crate::{
    layout::*,
    maps::{DNAT_BACKENDS, TCP},
    peer, ring,
    util::{add, read},
};

/// Counts and reports an event of an established connection.
#[inline(always)]
pub fn count_event(sk: u64, outcome: Outcome, waited_ns: u64) -> u64 {
    tcp_count_event(sk, outcome as u64, waited_ns)
}

/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_count_event(sk: u64, outcome: u64, waited_ns: u64) -> u64 {
    // SAFETY: `count_event` passes the number of an `Outcome`.
    let outcome = unsafe { core::mem::transmute::<u8, Outcome>(outcome as u8) };
    try_count_event(sk, outcome, waited_ns).is_some() as u64
}

#[inline(always)]
fn try_count_event(sk: u64, outcome: Outcome, waited_ns: u64) -> Option<()> {
    let (key, netns) = owner(sk)?;
    let value = client(&key, netns)?;
    let node = node()?;
    let is_sure = tcp_is_unsure(sk) == 0;
    match outcome {
        Outcome::Reset => {
            add(&mut value.counts.resets, 1);
            add(&mut node.resets, 1);
        }
        Outcome::Unanswered if is_sure => {
            add(&mut value.counts.unanswered, 1);
            add(&mut node.unanswered, 1);
        }
        Outcome::Unanswered | Outcome::Unread | Outcome::Closed | Outcome::Stalled => {}
        _ => {
            add(&mut value.counts.silent, 1);
            add(&mut node.silent, 1);
        }
    }
    let mut ends = Ends::default();
    if ends_of(sk, &mut ends) == 0 {
        return None;
    }
    if is_sure && matches!(outcome, Outcome::Unanswered) {
        peer::count(
            &peers::Key {
                address: ends.destination,
                family: ends.family,
                kind: Kind::Unanswered as u16,
            },
            Kind::Unanswered,
            1,
            place(&key),
        );
    }
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    let nobody = Connecting {
        started_ns: if waited_ns == 0 {
            0
        } else {
            now_ns - waited_ns
        },
        ..Connecting::default()
    };
    let mut to = Destination::default();
    let backend = (redirected(&ends, 0, &mut to) != 0).then_some(&to);
    let mut end = End::of(sk, outcome, &ends);
    let is_unanswered = matches!(outcome, Outcome::Unanswered);
    if is_unanswered {
        let word = context::tcp_note_unanswered(sk, tcp_earlier_answers(sk));
        end.context = context::from_word(word);
        // A lost answer is noticed in a softirq, where the current task is unrelated.
        end.context.exited &= (end.gap != Gap::Received as u8) as u8;
    }
    end.context.via_proxy = via_proxy(sk, &ends) as u8;
    if send_record(&key, &ends, backend, &end, &nobody) != 0 && is_unanswered {
        follow_up::await_reaction(sk, &ends);
    }
    None
}

/// Global, like the next function: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_is_unsure(sk: u64) -> u64 {
    exchanges::of(sk).is_some_and(|exchange| exchange.has(flag::UNSURE)) as u64
}

/// The number of answers on this connection; 0 if they may only be the answers to a publisher's login.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_earlier_answers(sk: u64) -> u64 {
    let exchange = exchanges::of(sk).filter(|exchange| exchange.has(flag::ASKS | flag::EXPECTED));
    exchange.map_or(0, |exchange| exchange.answers.min(u16::MAX as u32) as u64)
}

/// Not inlined: it needs its own stack frame.
#[inline(never)]
fn via_proxy(sk: u64, ends: &Ends) -> u64 {
    // Only a server's socket has a backlog limit, which it inherits from the listener.
    let is_client = read::<u32>(sk, OFF_SOCK_MAX_ACK_BACKLOG.load()) == Some(0);
    (is_client && proxy::is_proxied(sk, ends)) as u64
}

/// For how long a dropped packet shows where its connection was redirected to. Nanoseconds: longer
/// than the kernel tries to connect by default (tcp_syn_retries 6: 127 s).
const BACKEND_NS: u64 = 150_000_000_000;

/// Sets `to` to the backend that the connection was redirected to, if this node has dropped one of its packets since
/// `since_ns`. Returns 0 if no such drop was seen. Not inlined: it needs its own stack frame.
#[inline(never)]
pub fn redirected(ends: &Ends, since_ns: u64, to: &mut Destination) -> u64 {
    let key = DnatKey {
        client: ends.source,
        asked: ends.destination,
        family: ends.family,
        client_port: ends.source_port,
        asked_port: ends.destination_port,
        _pad: 0,
    };
    let Some(backend) = DNAT_BACKENDS.get_ptr(&key) else {
        return 0;
    };
    // SAFETY: a map's value; the helper has no precondition.
    let (backend, now_ns) = unsafe { (&*backend, bpf_ktime_get_ns()) };
    if backend.ktime_ns < since_ns || now_ns.wrapping_sub(backend.ktime_ns) >= BACKEND_NS {
        return 0;
    }
    to.address = backend.address;
    to.port = backend.port;
    to.net_cookie = 0;
    1
}

/// Sends the record. Returns 0 if it is suppressed or lost, which is counted. Not inlined: it needs its own stack frame.
#[inline(never)]
pub fn send_record(
    key: &Key,
    ends: &Ends,
    backend: Option<&Destination>,
    end: &End,
    connecting: &Connecting,
) -> u64 {
    try_send_record(key, ends, backend, end, connecting).is_some() as u64
}

/// How an attempt or a connection ended, and what its socket shows.
#[derive(Clone, Copy)]
pub struct End {
    pub outcome: u8,
    /// As [`Failure::retransmits`].
    pub retransmits: u8,
    /// [`Gap`].
    pub gap: u8,
    /// As [`Failure::reset_reason`].
    pub reset_reason: u8,
    /// As [`Failure::mtu`].
    pub mtu: u16,
    pub context: Context,
    /// The socket; 0 if a BPF program has refused the attempt.
    pub sk: u64,
}

impl End {
    /// Reads the socket.
    #[inline(always)]
    pub fn of(sk: u64, outcome: Outcome, ends: &Ends) -> Self {
        let shown = tcp_socket_shows(sk, ends);
        let [retransmits, gap, reset_reason, ..] = shown.to_ne_bytes();
        let gap = if matches!(outcome, Outcome::Reset) && awaits_answer(sk) != 0 {
            Gap::Answer as u8
        } else if matches!(outcome, Outcome::Unanswered) && lost_answer::tcp_lost_answer(sk) != 0 {
            Gap::Received as u8
        } else {
            gap
        };
        Self {
            outcome: outcome as u8,
            retransmits,
            gap,
            reset_reason: match outcome {
                Outcome::Reset | Outcome::Refused => reset_reason,
                _ => 0,
            },
            mtu: (shown >> 32) as u16,
            context: Context::default(),
            sk,
        }
    }
}

/// Not inlined: it needs its own stack frame.
#[inline(never)]
fn awaits_answer(sk: u64) -> u64 {
    socket::awaits_answer(sk).unwrap_or_default() as u64
}

/// The fields of [`End`] from `retransmits` to `mtu`, in one word. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_socket_shows(sk: u64, ends: *const Ends) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    let Some(ends) = (unsafe { ends.as_ref() }) else {
        return 0;
    };
    let again = read::<u32>(sk, OFF_TCP_SOCK_TOTAL_RETRANS.load()).unwrap_or_default();
    let again = if again > u8::MAX as u32 {
        u8::MAX
    } else {
        again as u8
    };
    // Closing a connection that the other end has closed long ago is answered by a reset too.
    let is_open = read::<u8>(sk, OFF_SOCK_STATE.load())
        .is_some_and(|state| matches!(state as u32, ESTABLISHED | SYN_SENT | FIN_WAIT1 | CLOSE));
    let reason = if is_open { reset::reason_for(ends) } else { 0 };
    let mtu = if OFF_ICSK_PMTU.load() == ABSENT {
        0
    } else {
        read::<u32>(sk, OFF_ICSK_PMTU.load()).unwrap_or_default()
    };
    let mtu = if mtu > u16::MAX as u32 { 0 } else { mtu };
    u64::from_ne_bytes([again, gap(sk) as u8, reason as u8, 0, 0, 0, 0, 0]) | (mtu as u64) << 32
}

/// Which data is missing between the ends of this connection.
#[inline(always)]
fn gap(sk: u64) -> Gap {
    if OFF_TCP_SOCK_OUT_OF_ORDER.load() == ABSENT || OFF_TCP_SOCK_SACKED_OUT.load() == ABSENT {
        return Gap::None;
    }
    // Ordinary losses are repaired soon.
    let received = read::<u64>(sk, OFF_TCP_SOCK_BYTES_RECEIVED.load());
    let timeouts = read::<u8>(sk, OFF_ICSK_RETRANSMITS.load());
    if read::<u64>(sk, OFF_TCP_SOCK_OUT_OF_ORDER.load()).is_some_and(|first| first != 0)
        && received == Some(0)
    {
        Gap::Received
    } else if read::<u32>(sk, OFF_TCP_SOCK_SACKED_OUT.load()).is_some_and(|segments| segments != 0)
        && timeouts.is_some_and(|timeouts| timeouts >= 2)
    {
        Gap::Sent
    } else {
        Gap::None
    }
}

#[inline(always)]
fn try_send_record(
    key: &Key,
    ends: &Ends,
    backend: Option<&Destination>,
    end: &End,
    connecting: &Connecting,
) -> Option<()> {
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    // SAFETY: entries are removed only long after the end of their client.
    let value = unsafe {
        &mut *TCP
            .get_ptr_mut(key)
            .or_else(|| TCP.get_ptr_mut(&Key::default()))?
    };
    let mut entry = ring::reserve::<Failure>(Hook::Tcp, now_ns, &mut value.event_second)?;
    let record = entry.as_mut_ptr();
    // SAFETY: the ring reserved this memory; every field is written before it is submitted.
    unsafe {
        (*record).header = event::Header {
            kind: event::KIND_CONNECT_FAILURE,
            version: event::VERSION,
            netns: value.netns,
            ktime_ns: now_ns,
            net_cookie: key.net_cookie,
            cgroup_id: key.cgroup_id,
            pid: connecting.pid,
            _pad: 0,
            comm: connecting.comm,
        };
        (*record).waited_ns = match connecting.started_ns {
            0 => 0,
            started_ns => now_ns - started_ns,
        };
        (*record).ends = *ends;
        (*record).backend = backend.map_or([0; 4], |to| to.address);
        (*record).backend_port = backend.map_or(0, |to| to.port);
        (*record).outcome = end.outcome;
        (*record).retransmits = end.retransmits;
        (*record).gap = end.gap;
        (*record).reset_reason = end.reset_reason;
        (*record).mtu = end.mtu;
        (*record).context = end.context;
        (*record).pauses = Pauses::default();
        (*record).icmp = Icmp::default();
        (*record).dialogue = Dialogue::default();
        (*record).fallback = [0; 4];
        if (RESULTS..Outcome::Connecting as usize).contains(&(end.outcome as usize)) {
            (*record).pauses = core::mem::transmute::<u64, Pauses>(life::tcp_pauses(end.sk));
            inspect::describe(end.sk, &mut (*record).dialogue);
        } else if end.sk != 0 {
            let icmp = errors::tcp_icmp(end.sk, ends.family as u64);
            (*record).icmp = core::mem::transmute::<u64, Icmp>(icmp);
            if let Some(winner) = follow_up::winner(key.net_cookie, ends, connecting) {
                (*record).fallback = *winner;
            }
        }
    }
    entry.submit(0);
    Some(())
}
