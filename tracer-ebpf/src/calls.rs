//! What another BPF program has done with a `connect()` or `sendmsg()`: Cilium and Calico refuse such calls, or give them the
//! address of a backend, before there is a packet.
//!
//! The kernel runs all programs of a cgroup, even after one has refused the call (kernel/bpf/cgroup.c). User space keeps
//! these behind the others (`tracer-collector/src/bpf/load/socket_calls.rs`). They always return 1, which leaves the result as it
//! is.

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

/// Leaves the result of the programs before this one.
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
        // Through memory: the verifier takes it for a pointer that nobody may compute with.
        if let Some(sk) = read::<u64>((&raw const socket) as u64, 0) {
            refused::calls_refused(sk, &raw const to, -result as u64, IS_SEND as u64);
        }
    } else if !IS_SEND || is_dns_port(to.port) {
        // Of all datagrams, only lookups have an event when they get no answer.
        translated::note::<IS_SEND>(call, &to);
    }
    UNCHANGED
}

/// Where the call goes now.
#[inline(always)]
fn destination<const FAMILY: u16>(call: *mut bpf_sock_addr) -> Server {
    // SAFETY: fields of the program's context; volatile, because the verifier wants each read by itself.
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
