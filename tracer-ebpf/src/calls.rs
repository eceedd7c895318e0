//! Sees what another BPF program has done with a `connect()` or `sendmsg()`. Cilium and Calico refuse such system calls, or
//! give them the address of a backend, before a packet exists.
//!
//! The kernel runs all programs of a cgroup, even after one has refused the system call (kernel/bpf/cgroup.c). User space
//! keeps these programs attached after the others (`tracer-collector/src/bpf/load/socket_calls.rs`). They always return 1,
//! which leaves the result unchanged.

mod refused;
mod translated;

use aya_ebpf::{
    bindings::bpf_sock_addr, helpers::generated::bpf_get_retval, macros::cgroup_sock_addr,
    programs::SockAddrContext,
};
use tracer_common::{AF_INET, AF_INET6, dns::Server};

use crate::{
    packet::is_dns_port,
    util::{is_active, read},
};

/// The return value that keeps the result of the earlier programs.
const UNCHANGED: i32 = 1;

#[cgroup_sock_addr(connect4)]
pub fn call_connect4(ctx: SockAddrContext) -> i32 {
    follow::<AF_INET, false>(ctx.sock_addr)
}

#[cgroup_sock_addr(connect6)]
pub fn call_connect6(ctx: SockAddrContext) -> i32 {
    follow::<AF_INET6, false>(ctx.sock_addr)
}

#[cgroup_sock_addr(sendmsg4)]
pub fn call_sendmsg4(ctx: SockAddrContext) -> i32 {
    follow::<AF_INET, true>(ctx.sock_addr)
}

#[cgroup_sock_addr(sendmsg6)]
pub fn call_sendmsg6(ctx: SockAddrContext) -> i32 {
    follow::<AF_INET6, true>(ctx.sock_addr)
}

#[inline(always)]
fn follow<const FAMILY: u16, const IS_SEND: bool>(call: *mut bpf_sock_addr) -> i32 {
    if !is_active() {
        return UNCHANGED;
    }
    // SAFETY: the helper has no precondition.
    let result = unsafe { bpf_get_retval() };
    let to = destination::<FAMILY>(call);
    if result < 0 {
        // SAFETY: a field of the program's context.
        let socket = unsafe { (*call).__bindgen_anon_1.sk };
        // Read through memory, because the verifier treats the field as a pointer and forbids arithmetic on it.
        if let Some(sk) = read::<u64>((&raw const socket) as u64, 0) {
            refused::calls_refused(sk, &raw const to, -result as u64, IS_SEND as u64);
        }
    } else if !IS_SEND || is_dns_port(to.port) {
        // DNS queries are the only datagrams that get an event when they are not answered.
        translated::note::<IS_SEND>(call, &to);
    }
    UNCHANGED
}

/// The destination of the system call, after the other programs have run.
#[inline(always)]
fn destination<const FAMILY: u16>(call: *mut bpf_sock_addr) -> Server {
    // SAFETY: fields of the program's context; volatile, because the verifier requires a separate read for each.
    let (address, port) = unsafe {
        let address = if FAMILY == AF_INET {
            [(&raw const (*call).user_ip4).read_volatile(), 0, 0, 0]
        } else {
            let words: *const u32 = (&raw const (*call).user_ip6).cast();
            [
                words.read_volatile(),
                words.add(1).read_volatile(),
                words.add(2).read_volatile(),
                words.add(3).read_volatile(),
            ]
        };
        (address, (&raw const (*call).user_port).read_volatile())
    };
    translated::canonical(FAMILY, address, port as u16)
}
