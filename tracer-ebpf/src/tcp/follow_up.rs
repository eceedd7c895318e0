//! Reports what follows a failure: the client connects to another address, or the server reacts to the end of a connection
//! that it has not answered. Only failures that have a record get a follow-up, so the event rate limits follow-ups too.
//!
//! The functions are global: see [`crate::util`].

use aya_ebpf::helpers::bpf_ktime_get_ns;
use tracer_common::{
    connects::flag,
    event,
    follow_up::{FALLBACK_NS, FollowUp, GivenUp, Next, Tries},
    tcp::{Connecting, Ends},
};

use super::socket::ends_of;
use crate::{
    layout::*,
    maps::{GIVEN_UP, RING, TRIES},
    node,
    slots::{hash, mix, slot},
    util::read,
};

/// The maximum number of failures of one process and port that wait for a fallback at the same time.
const MOST_OPEN: u64 = 64;

/// The hash of a process and a port in `TRIES`.
#[inline(always)]
pub fn tries_tag(net_cookie: u64, pid: u32, port: u16) -> u64 {
    mix(mix(1, net_cookie), (pid as u64) << 16 | port as u64)
}

#[inline(always)]
fn tries(net_cookie: u64, pid: u32, port: u16) -> Option<&'static mut Tries> {
    let tag = tries_tag(net_cookie, pid, port);
    let tries = slot(&TRIES, tag).filter(|_| pid != 0)?;
    if tries.tag != tag {
        (tries.tag, tries.open, tries.started_ns) = (tag, 0, 0);
    }
    Some(tries)
}

/// An attempt has failed, and has a record. `worked_ns`: as in [`Tries`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_await_fallback(
    sk: u64,
    net_cookie: u64,
    port: u64,
    connecting: *const Connecting,
    worked_ns: u64,
) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    let Some(connecting) = (unsafe { connecting.as_ref() }) else {
        return 0;
    };
    let Some(tries) = tries(net_cookie, connecting.pid, port as u16) else {
        return 0;
    };
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    // A later attempt has won the race, and the client ends this one (Happy Eyeballs, RFC 8305).
    if tries.started_ns > connecting.started_ns && tries.connected_ns + FALLBACK_NS > now_ns {
        let process = (net_cookie, connecting.pid);
        send(Next::Connected, &tries.ends, process, [tries.started_ns, 0]);
    }
    if tries.failed_ns + FALLBACK_NS < now_ns {
        tries.open = 0;
    }
    tries.open = MOST_OPEN.min(tries.open + 1);
    (tries.failed_ns, tries.failed_socket, tries.worked_ns) = (now_ns, sk, worked_ns);
    0
}

/// An attempt has succeeded, at a destination that its client has used since `used_since_ns`.
#[inline(always)]
pub fn note_fallback(
    net_cookie: u64,
    ends: &Ends,
    connecting: &Connecting,
    now_ns: u64,
    used_since_ns: u64,
) -> u64 {
    let Some(tries) = tries(net_cookie, connecting.pid, ends.destination_port) else {
        return 0;
    };
    if tries.open != 0 && connecting.started_ns < tries.failed_ns + FALLBACK_NS {
        tries.open -= 1;
        // The application clears the error by reading it. The memory of a freed socket holds no error either.
        let next = match read::<u32>(tries.failed_socket, OFF_SOCK_ERR.load()) {
            Some(1..) => Next::ConnectedAnyway,
            _ if used_since_ns < tries.worked_ns => Next::ConnectedAnyway,
            _ => Next::Connected,
        };
        let times = [connecting.started_ns, tries.started_ns];
        send(next, ends, (net_cookie, connecting.pid), times);
    }
    (tries.started_ns, tries.connected_ns) = (connecting.started_ns, now_ns);
    tries.ends = *ends;
    0
}

/// A client that races two address families begins both attempts within this time (RFC 8305, 8). Nanoseconds.
const RACE_NS: u64 = 2_000_000_000;

/// The entry of `TRIES` whose ends are those of the last attempt that has overtaken one to this destination.
#[inline(always)]
fn race(net_cookie: u64, ends: &Ends) -> Option<(u64, &'static mut Tries)> {
    let tag = hash(&ends.destination, ends.destination_port, net_cookie);
    Some((tag, slot(&TRIES, tag)?))
}

/// Marks an attempt that waits if its process has connected in the other address family meanwhile. Some clients do not close
/// the attempt that has lost.
#[inline(always)]
pub fn note_race(net_cookie: u64, ends: &Ends, attempt: &mut Connecting) -> Option<()> {
    let own = tries_tag(net_cookie, attempt.pid, ends.destination_port);
    let last = slot(&TRIES, own).filter(|last| last.tag == own)?;
    if last.connected_ns > attempt.started_ns
        && last.started_ns.wrapping_sub(attempt.started_ns - RACE_NS) < 2 * RACE_NS
        && last.ends.family != ends.family
    {
        attempt.flags |= flag::OVERTAKEN;
        let (tag, race) = race(net_cookie, ends)?;
        (race.tag, race.ends.destination) = (tag, last.ends.destination);
    }
    None
}

/// The address to which the process of an overdue attempt has connected instead.
#[inline(always)]
pub fn winner(net_cookie: u64, ends: &Ends, attempt: &Connecting) -> Option<&'static [u32; 4]> {
    if !attempt.flags & (flag::OVERTAKEN | flag::OVERDUE) != 0 {
        return None;
    }
    let (tag, race) = race(net_cookie, ends)?;
    (race.tag == tag).then_some(&race.ends.destination)
}

/// A client has given up this connection without an answer, and a record has reported that.
#[inline(always)]
pub fn await_reaction(sk: u64, ends: &Ends) {
    let tag = hash(&ends.source, ends.source_port, 0);
    if let Some(given_up) = slot(&GIVEN_UP, tag) {
        let next_byte = read(sk, OFF_TCP_SOCK_RCV_NXT.load()).unwrap_or_default();
        *given_up = GivenUp {
            tag,
            next_byte,
            _pad: 0,
        };
    }
}

#[inline(always)]
fn given_up(client: &[u32; 4], port: u16) -> Option<&'static mut GivenUp> {
    let tag = hash(client, port, 0);
    slot(&GIVEN_UP, tag).filter(|given_up| given_up.tag == tag)
}

/// Reports a server's close that has this sequence number, if its client has given up and no answer came in between.
#[inline(always)]
pub fn note_late_close(of_client: &Ends, sequence: u32) -> Option<()> {
    let given_up = given_up(&of_client.source, of_client.source_port)?;
    if given_up.next_byte == sequence {
        given_up.tag = 0;
        send(Next::ServerClosedLate, of_client, (0, 0), [0; 2]);
    }
    None
}

/// Reports `next` if the client has given up this connection. The socket is the client's for [`Next::ServerClosed`] and
/// [`Next::AnswerLost`], else the server's. Returns 1 if it has reported it.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_note_reaction(sk: u64, next: u64) -> u64 {
    let mut ends = Ends::default();
    if !node::has_socket(sk) || ends_of(sk, &mut ends) == 0 {
        return 0;
    }
    let is_last = next == Next::ServerClosed as u64 || next == Next::AnswerLost as u64;
    let (client, port) = if is_last {
        (ends.source, ends.source_port)
    } else {
        (ends.destination, ends.destination_port)
    };
    let Some(given_up) = given_up(&client, port) else {
        return 0;
    };
    if is_last {
        given_up.tag = 0;
    }
    send_number(next as u8, &ends, (0, 0), [0; 2]);
    1
}

#[inline(always)]
fn send(next: Next, ends: &Ends, process: (u64, u32), times: [u64; 2]) {
    send_number(next as u8, ends, process, times);
}

/// If the ring is full, the failure's event lacks this follow-up.
#[inline(always)]
fn send_number(
    next: u8,
    ends: &Ends,
    (net_cookie, pid): (u64, u32),
    [started_ns, previous_ns]: [u64; 2],
) {
    let Some(mut entry) = RING.reserve::<FollowUp>(0) else {
        return;
    };
    let record = entry.as_mut_ptr();
    // SAFETY: the ring reserved this memory; every field is written before it is submitted.
    unsafe {
        (*record).header = event::Header {
            kind: event::KIND_CONNECT_FOLLOW_UP,
            version: event::VERSION,
            netns: 0,
            ktime_ns: 0,
            net_cookie,
            cgroup_id: 0,
            pid,
            _pad: 0,
            comm: [0; 16],
        };
        (*record).started_ns = started_ns;
        (*record).previous_ns = previous_ns;
        (*record).ends = *ends;
        (*record).next = next;
        (*record)._pad = [0; 7];
    }
    entry.submit(0);
}
