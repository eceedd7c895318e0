//! The programs of the eBPF object: one list for the loader, which attaches them, and for `cargo xtask build`, which
//! compares the object with it.

use crate::Hook;

/// The number of a helper that no kernel has. The programs call it in place of the kernel function `bpf_rdonly_cast`, and
/// the loader replaces these calls (`tracer-collector/src/bpf/direct_reads.rs`).
pub const CAST_PLACEHOLDER: u32 = 0x0ca5_7000;

/// The upper half of a number that the programs load in place of a constant. The lower half is [`constant_id`]. The loader
/// puts in the value (`tracer-collector/src/bpf/constants.rs`).
pub const CONSTANT_PLACEHOLDER: u32 = 0x0c05_7a27;

/// A hash of a constant's name (FNV-1a).
pub const fn constant_id(name: &str) -> u32 {
    let (mut hash, mut rest) = (0x811c_9dc5_u32, name.as_bytes());
    while let [byte, more @ ..] = rest {
        (hash, rest) = ((hash ^ *byte as u32).wrapping_mul(0x0100_0193), more);
    }
    hash
}

/// A program, and what the kernel must have for it.
#[derive(Clone, Copy, Debug)]
pub struct ProgramInfo {
    /// Its name in the object.
    pub program: &'static str,
    /// The hook that it is a part of.
    pub hook: Hook,
    /// What it attaches to.
    pub at: Attachment,
    /// BPF helpers that it cannot be loaded without, and that not every supported kernel has. Names as in
    /// include/uapi/linux/bpf.h.
    pub helpers: &'static [&'static str],
}

/// What a program attaches to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attachment {
    /// A raw tracepoint.
    Tracepoint(&'static str),
    /// The root of cgroup2 (cgroup_skb), for packets that reach a socket.
    Ingress,
    /// The same, for packets that leave a socket.
    Egress,
    /// The root of cgroup2 (cgroup_sock_addr), behind the programs of others: `connect4`, `sendmsg6`.
    SocketCall(&'static str),
    /// The end of a kernel function (fexit).
    FunctionEnd(&'static str),
    /// Nothing: user space runs it.
    Nothing,
}

use Attachment::{Egress, FunctionEnd, Ingress, Nothing, SocketCall, Tracepoint};

const fn program(program: &'static str, hook: Hook, at: Attachment) -> ProgramInfo {
    needs(program, hook, at, &[])
}

const fn socket_call(program: &'static str, call: &'static str) -> ProgramInfo {
    needs(program, Hook::Tcp, SocketCall(call), &["bpf_get_retval"])
}

const fn needs(
    program: &'static str,
    hook: Hook,
    at: Attachment,
    helpers: &'static [&'static str],
) -> ProgramInfo {
    ProgramInfo {
        program,
        hook,
        at,
        helpers,
    }
}

/// All programs. Those of a hook are attached in this order: the end of something before its beginning, so that
/// nothing is begun whose end is not seen. The kernel runs the programs of one tracepoint in this order too: the second
/// of a pair after the first.
pub const PROGRAMS: &[ProgramInfo] = &[
    needs(
        "neigh_create",
        Hook::Neigh,
        Tracepoint("neigh_create"),
        &["bpf_jiffies64"],
    ),
    program("neigh_settle", Hook::Neigh, Nothing),
    program("tables", Hook::Neigh, Nothing),
    needs("walk", Hook::Neigh, Nothing, &["bpf_loop"]),
    program("walk_round", Hook::Neigh, Nothing),
    program("neighbour_entry", Hook::Neigh, Nothing),
    program("netfilter_chain", Hook::Neigh, Nothing),
    program("dns_ingress", Hook::Dns, Ingress),
    program("dns_egress", Hook::Dns, Egress),
    needs("dns_age", Hook::Dns, Nothing, &["bpf_for_each_map_elem"]),
    program("dns_age_one", Hook::Dns, Nothing),
    program("udp_sent", Hook::Dns, FunctionEnd("udp_sendmsg")),
    program("udpv6_sent", Hook::Dns, FunctionEnd("udpv6_sendmsg")),
    program("kfree_skb", Hook::Drops, Tracepoint("kfree_skb")),
    program("count_drops", Hook::Drops, Tracepoint("kfree_skb")),
    program(
        "udp_fail_queue",
        Hook::Drops,
        Tracepoint("udp_fail_queue_rcv_skb"),
    ),
    needs("conntrack_begin", Hook::Drops, Nothing, &["bpf_loop"]),
    program(
        "neigh_cleanup",
        Hook::Gc,
        Tracepoint("neigh_cleanup_and_release"),
    ),
    program(
        "work_start",
        Hook::Gc,
        Tracepoint("workqueue_execute_start"),
    ),
    program("work_end", Hook::Gc, Tracepoint("workqueue_execute_end")),
    program("tcp_error", Hook::Tcp, Tracepoint("inet_sk_error_report")),
    program(
        "tcp_error_again",
        Hook::Tcp,
        Tracepoint("inet_sk_error_report"),
    ),
    program("tcp_reset", Hook::Tcp, Tracepoint("tcp_receive_reset")),
    program(
        "tcp_reset_again",
        Hook::Tcp,
        Tracepoint("tcp_receive_reset"),
    ),
    program("tcp_reset_sent", Hook::Tcp, Tracepoint("tcp_send_reset")),
    program(
        "tcp_retransmit",
        Hook::Tcp,
        Tracepoint("tcp_retransmit_skb"),
    ),
    program(
        "tcp_retransmit_again",
        Hook::Tcp,
        Tracepoint("tcp_retransmit_skb"),
    ),
    program("tcp_state", Hook::Tcp, Tracepoint("inet_sock_set_state")),
    program(
        "tcp_state_again",
        Hook::Tcp,
        Tracepoint("inet_sock_set_state"),
    ),
    needs("tcp_age", Hook::Tcp, Nothing, &["bpf_for_each_map_elem"]),
    program("tcp_age_one", Hook::Tcp, Nothing),
    program("tcp_watch", Hook::Tcp, Nothing),
    socket_call("call_connect4", "connect4"),
    socket_call("call_connect6", "connect6"),
    socket_call("call_sendmsg4", "sendmsg4"),
    socket_call("call_sendmsg6", "sendmsg6"),
    program("cgroup_mkdir", Hook::Cgroups, Tracepoint("cgroup_mkdir")),
    program("netns_cookie", Hook::Cgroups, Nothing),
];
