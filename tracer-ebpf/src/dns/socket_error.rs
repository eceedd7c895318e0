//! ICMP errors that end a lookup. The kernel passes them to the socket that sent the query, if it is connected. The program
//! belongs to the hook `tcp`, which uses the same tracepoint.

use aya_ebpf::helpers::bpf_ktime_get_ns;
use tracer_common::dns::SocketError;

use crate::{layout::*, maps::SOCKET_ERRORS, node, packet::is_dns_port, util::read};

/// ECONNREFUSED (include/uapi/asm-generic/errno.h).
const PORT_UNREACHABLE: u64 = 111;

/// A datagram socket got an error. `dns_age` ends its lookups.
#[inline(always)]
pub fn note(sk: u64) -> Option<()> {
    if !is_dns_port(u16::from_be(read(sk, OFF_SOCK_DPORT.load())?)) || !node::has_socket(sk) {
        return None;
    }
    let socket = read::<u64>(sk, OFF_SOCK_COOKIE.load())?;
    let error = read::<u32>(sk, OFF_SOCK_ERR.load())? as u64;
    // SAFETY: the helper has no precondition.
    let ktime_ns = unsafe { bpf_ktime_get_ns() };
    // The application may have read and cleared the error already. Assume the only common one.
    let error = if error == 0 { PORT_UNREACHABLE } else { error };
    SOCKET_ERRORS
        .insert(&socket, &SocketError { ktime_ns, error }, 0)
        .ok()
}
