//! Why an attempt failed: the error that its application gets, and the ICMP message behind it.

use tracer_common::{
    AF_INET,
    tcp::{Connecting, Icmp, Outcome},
};

use super::socket::has_sent;
use crate::{layout::*, packet::kernel::Ip, socket::last_icmp, util::read};

// include/uapi/asm-generic/errno.h
const ENOPROTOOPT: u32 = 92;
const EACCES: u32 = 13;
const ENONET: u32 = 64;
const ENETUNREACH: u32 = 101;
pub const ETIMEDOUT: u32 = 110;
pub const ECONNREFUSED: u32 = 111;
const EHOSTDOWN: u32 = 112;
const EHOSTUNREACH: u32 = 113;

/// Marks an error in [`Connecting::error`] that does not end the attempt.
pub const SOFT: u32 = 1 << 31;

/// The offset from `ee_errno` to `ee_type` and `ee_code` in `struct sock_extended_err` (include/uapi/linux/errqueue.h).
const EE_TYPE: u32 = 5;
/// `ICMP_DEST_UNREACH`.
const UNREACHABLE: u8 = 3;

/// Why an attempt failed, according to the error that the application gets.
#[inline(always)]
pub fn why(sk: u64, connecting: &Connecting) -> Outcome {
    let error = match read::<u32>(sk, OFF_SOCK_ERR.load()) {
        Some(error) if error != 0 => error,
        _ => tcp_taken_error(sk, connecting.error) as u32,
    };
    match error {
        ECONNREFUSED => Outcome::Refused,
        ETIMEDOUT => Outcome::Timeout,
        EHOSTUNREACH | ENETUNREACH | EHOSTDOWN | ENONET | ENOPROTOOPT | EACCES => {
            Outcome::Unreachable
        }
        // The application gave up; or nothing was sent, because no port was free.
        0 if has_sent(sk) => Outcome::Timeout,
        _ => Outcome::Other,
    }
}

/// The error that the application has already taken from the socket; 0 if there was none. `noted`:
/// [`Connecting::error`].
///
/// `SO_ERROR` clears `sk_err` without the socket's lock, so it can do that on another CPU before any tracepoint is
/// reached. The socket still shows what ended the attempt. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_taken_error(sk: u64, noted: u32) -> u64 {
    if noted != 0 && noted & SOFT == 0 {
        return noted as u64;
    }
    let noted = noted & !SOFT;
    let soft = read::<u32>(sk, OFF_SOCK_ERR_SOFT.load()).unwrap_or_default();
    let error = match ended_by(sk) {
        // An application that polls gets the soft error and gives up; one that blocks never gets it.
        EndedBy::Application if soft == 0 => noted,
        EndedBy::Application => 0,
        // As tcp_write_err() of net/ipv4/tcp_timer.c.
        EndedBy::Timer if soft == 0 => ETIMEDOUT,
        EndedBy::Timer => soft,
        EndedBy::Icmp if noted != 0 => noted,
        // IPv6 queues no error without IPV6_RECVERR (net/ipv6/datagram.c, ipv6_icmp_error), so the code is lost. An
        // earlier error of this attempt is the best evidence. Otherwise assume unreachable, which all usual codes but one
        // mean.
        EndedBy::Icmp if soft != 0 => soft,
        EndedBy::Icmp => EHOSTUNREACH,
    };
    error as u64
}

/// What ends an attempt that got no reset.
enum EndedBy {
    /// A system call such as `close()`. Also if the socket cannot be read.
    Application,
    /// The retransmission timer.
    Timer,
    /// An ICMP error.
    Icmp,
}

/// Only valid during the change of state: the kernel stops the socket's timers right after it.
#[inline(always)]
fn ended_by(sk: u64) -> EndedBy {
    // System calls own the socket. Timers and ICMP errors end an attempt only while no system call does.
    if OFF_SOCK_OWNED.load() == ABSENT
        || OFF_ICSK_PENDING.load() == ABSENT
        || read::<u32>(sk, OFF_SOCK_OWNED.load()) != Some(0)
    {
        return EndedBy::Application;
    }
    // The timer clears this before it does its work (net/ipv4/tcp_timer.c, tcp_write_timer_handler).
    match read::<u8>(sk, OFF_ICSK_PENDING.load()) {
        Some(0) => EndedBy::Timer,
        Some(_) => EndedBy::Icmp,
        None => EndedBy::Application,
    }
}

/// An ICMP error that came while connect() held the socket. The kernel continues to try, but an application
/// that polls gets the error and gives up (net/ipv4/ip_sockglue.c, ip_icmp_error).
#[inline(always)]
pub fn icmp_error(sk: u64) -> Option<u32> {
    read(
        last_icmp(sk)?,
        OFF_SK_BUFF_CB.load() + OFF_SOCK_EXTERR_ERRNO.load(),
    )
}

/// The [`Icmp`] of an attempt that has failed, as a word. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_icmp(sk: u64, family: u64) -> u64 {
    let mut icmp = Icmp::default();
    if family as u16 == AF_INET {
        let _ = describe(sk, &mut icmp); // most attempts get no ICMP error
    } else {
        let is_prohibited = |field| read(sk, field) == Some(EACCES);
        icmp.is_prohibited =
            (is_prohibited(OFF_SOCK_ERR.load()) || is_prohibited(OFF_SOCK_ERR_SOFT.load())) as u8;
    }
    // SAFETY: it has no padding.
    unsafe { core::mem::transmute(icmp) }
}

#[inline(always)]
fn describe(sk: u64, icmp: &mut Icmp) -> Option<()> {
    let skb = last_icmp(sk)?;
    let error = OFF_SK_BUFF_CB.load() + OFF_SOCK_EXTERR_ERRNO.load();
    let [kind, code] = read::<[u8; 2]>(skb, error + EE_TYPE)?;
    if kind != UNREACHABLE {
        return None;
    }
    let sender = Ip::of(skb)?.source()?[0];
    (icmp.sender, icmp.code) = (sender, code.saturating_add(1));
    Some(())
}
