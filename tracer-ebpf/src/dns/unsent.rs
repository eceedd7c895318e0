//! Queries that never became a packet, because `udp_sendmsg()` or `udpv6_sendmsg()` (net/ipv4/udp.c, net/ipv6/udp.c) failed
//! before IP output: there was no route, or a program at `BPF_CGROUP_UDP4_SENDMSG` refused the send. The only sign is the
//! error that the application gets.
//!
//! Both functions have an fexit program (5.5 on x86, 6.4 on arm64), which gets
//! `(struct sock *sk, struct msghdr *msg, size_t len)` and the result. On kernels without such trampolines, these queries
//! are not seen.
//!
//! A send may also fail after IP output, when its query has already been counted: see [`super::sends`].

use aya_ebpf::{
    EbpfContext as _,
    helpers::{bpf_get_current_task, bpf_probe_read_user},
    macros::fexit,
    programs::FExitContext,
};
use tracer_common::{
    AF_INET, AF_INET6,
    dns::{Cause, CountedSend, Detail, Drop, Server},
};

use super::{
    message::{HEADER, is_query},
    refused::{FROM_SEND, FROM_SEND6, Refused, refused},
    slots::WAITING,
};
use crate::{
    layout::*,
    maps::COUNTED_SENDS,
    node,
    packet::is_dns_port,
    udp,
    util::{is_active, read},
};

#[fexit(function = "udp_sendmsg")]
pub fn udp_sent(ctx: FExitContext) -> i32 {
    if is_active() {
        sent::<FROM_SEND>(&ctx);
    }
    0
}

#[fexit(function = "udpv6_sendmsg")]
pub fn udpv6_sent(ctx: FExitContext) -> i32 {
    if is_active() {
        sent::<FROM_SEND6>(&ctx);
    }
    0
}

#[inline(always)]
fn sent<const PLACE: u32>(ctx: &FExitContext) {
    // SAFETY: the helper has no precondition.
    let task = unsafe { bpf_get_current_task() };
    let Some(place) = COUNTED_SENDS.get_ptr_mut(CountedSend::place(task)) else {
        return;
    };
    // SAFETY: an array's value. A copy, because `count` writes there too.
    let noted = unsafe { *place };
    let result: i32 = ctx.arg(3);
    // Most sends: no query, and no failure.
    if noted.task != task && result >= 0 {
        return;
    }
    // Read through memory, because the verifier treats the arguments as pointers and forbids arithmetic on them.
    let arguments = ctx.as_ptr() as u64;
    let Some(sk) = read::<u64>(arguments, 0) else {
        return;
    };
    if noted.task != task || noted.sk != sk {
        if result >= 0 {
            return;
        }
        let msg = read::<u64>(arguments, 8).unwrap_or_default();
        let _ = count::<PLACE>(sk, msg, result.wrapping_neg()); // not a query, or not a relevant error
    }
    // udpv6_sendmsg() passes IPv4 datagrams to udp_sendmsg() and returns later, so its program still needs the note.
    if PLACE == FROM_SEND && read(sk, OFF_SOCK_FAMILY.load()) == Some(AF_INET6) {
        return;
    }
    // SAFETY: as above.
    unsafe {
        if (*place).task == task {
            (*place).task = 0;
        }
    }
}

/// Counts one query, and starts a lookup unless the same one is pending.
#[inline(always)]
fn count<const PLACE: u32>(sk: u64, msg: u64, error: i32) -> Option<()> {
    let cause = meaning(error)?;
    let mut server = Server::default();
    destination::<PLACE>(sk, msg, &mut server)?;
    if !is_dns_port(server.port) {
        return udp::errors::send_failed(sk, &server, error);
    }
    if !node::has_socket(sk) {
        return None;
    }
    let (start, len) = payload(msg)?;
    if len < HEADER as u64 {
        return None;
    }
    // SAFETY: the helper checks the address itself.
    let [id, header @ ..] = unsafe { bpf_probe_read_user(start as *const [u16; 6]) }.ok()?;
    let header = header.map(u16::from_be);
    if !is_query(header) {
        return None;
    }
    let key = refused::<PLACE>(&Refused {
        sk,
        id: u16::from_be(id),
        server,
        has_question: header[1] != 0,
        start: start + HEADER as u64,
        len: len as u32 - HEADER,
    })?;
    // SAFETY: as in `lookups::follow`; the fields written are neither keys nor counters.
    let lookup = unsafe { &mut *WAITING.find(&key)? };
    if lookup.started_ns != 0 && lookup.answered_ns == 0 {
        let drop = Drop {
            reason: error as u16,
            cause: cause as u8,
            detail: Detail::SendError as u8,
        };
        lookup.dropped(false, drop);
    }
    Some(())
}

/// What an error means to a lookup (include/uapi/asm-generic/errno.h); `None` for errors that mean "try again", or
/// a mistake of the application.
#[inline(always)]
fn meaning(error: i32) -> Option<Cause> {
    match error {
        // ENETUNREACH, EHOSTUNREACH; EACCES and EINVAL come from `prohibit` and `blackhole` routes.
        101 | 113 | 13 | 22 => Some(Cause::NoRoute),
        // ECONNREFUSED: an earlier query found the port closed.
        111 => Some(Cause::PortUnreachable),
        // EPERM, ENOMEM, ENODEV, EADDRNOTAVAIL, ENETDOWN, ENOBUFS, EHOSTDOWN.
        1 | 12 | 19 | 99 | 100 | 105 | 112 => Some(Cause::Dropped),
        _ => None,
    }
}

/// The datagram's destination: `msg_name` (`struct sockaddr_in`, `sockaddr_in6`), or else the address that the socket is
/// connected to.
#[inline(always)]
fn destination<const PLACE: u32>(sk: u64, msg: u64, server: &mut Server) -> Option<()> {
    let name = read::<u64>(msg, OFF_MSGHDR_NAME.load())?;
    let is_ipv6 = PLACE == FROM_SEND6;
    server.family = if is_ipv6 { AF_INET6 } else { AF_INET };
    if name == 0 {
        server.port = u16::from_be(read(sk, OFF_SOCK_DPORT.load())?);
        if is_ipv6 {
            server.address = read(sk, OFF_SOCK_V6_DADDR.load())?;
        } else {
            server.address[0] = read(sk, OFF_SOCK_DADDR.load())?;
        }
        return Some(());
    }
    let [family, port] = read::<[u16; 2]>(name, 0)?;
    server.port = u16::from_be(port);
    if is_ipv6 {
        if family != AF_INET6 {
            return None; // handed to udp_sendmsg(), which has counted it
        }
        server.address = read(name, 8)?;
    } else {
        server.address[0] = read(name, 4)?;
    }
    Some(())
}

/// Where the datagram is in the application's memory, and its length; `None` where it is in several
/// pieces.
#[inline(always)]
fn payload(msg: u64) -> Option<(u64, u64)> {
    let iter = msg + OFF_MSGHDR_ITER.load() as u64;
    let kind =
        (read::<u8>(iter, OFF_IOV_ITER_TYPE.load())? & IOV_ITER_TYPE_MASK.load() as u8) as u32;
    let start = if kind == ITER_UBUF.load() {
        read::<u64>(iter, OFF_IOV_ITER_UBUF.load())?
    } else if kind == ITER_IOVEC.load() && read::<u64>(iter, OFF_IOV_ITER_NR_SEGS.load())? == 1 {
        read::<u64>(read(iter, OFF_IOV_ITER_IOV.load())?, 0)? // iov_base
    } else {
        return None;
    };
    let offset = read::<u64>(iter, OFF_IOV_ITER_OFFSET.load())?;
    let len = read::<u64>(iter, OFF_IOV_ITER_COUNT.load())?;
    Some((start.wrapping_add(offset), len))
}
