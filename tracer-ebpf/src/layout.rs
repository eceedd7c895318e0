//! Where the running kernel keeps the fields that the hooks read.
//!
//! Rust emits no CO-RE relocations, so user space looks the offsets up in the kernel's BTF and sets
//! these [constants](crate::constant) before it loads the programs. A hook whose offsets do not exist is not loaded. The
//! user-space side is `tracer-collector/src/bpf/offsets.rs`.

use tracer_common::drops::LISTEN_OVERFLOW;

use crate::constant::constants;

macro_rules! globals {
    (
        fields { $($global:ident, $structure:literal, $path:literal, [$($hook:ident),*];)* }
        computed { $($computed:ident)* }
    ) => {
        constants! {
            $($global: u32 = ABSENT;)*
            $($computed: u32 = ABSENT;)*
        }
    };
}

tracer_common::kernel_fields!(globals);

/// The value of a constant for something that this kernel does not have.
pub const ABSENT: u32 = u32::MAX;

constants! {
    /// The size of `struct net_device`, including the padding before the driver's private data (`netdev_priv()`).
    NET_DEVICE_SIZE: u32 = 0;

    /// `SKB_EXT_BRIDGE_NF` of `enum skb_ext_id`.
    SKB_EXT_BRIDGE_NF: u32 = ABSENT;

    /// `ITER_UBUF` of `enum iter_type`, which came with 6.0.
    ITER_UBUF: u32 = ABSENT;
    /// `ITER_IOVEC` of `enum iter_type`.
    ITER_IOVEC: u32 = ABSENT;
    /// The bits of an `iov_iter`'s type field that hold the type. Before 5.14, another bit of that field holds the
    /// direction.
    IOV_ITER_TYPE_MASK: u32 = 0xff;

    /// Index of the drop reason among `kfree_skb`'s raw arguments.
    ARG_DROP_REASON: u32 = ABSENT;

    /// The drop reason that is counted for connection attempts that find the accept queue full.
    REASON_LISTEN_OVERFLOW: u32 = LISTEN_OVERFLOW;

    /// Index of the receiving socket among `kfree_skb`'s raw arguments. The argument exists since 6.11.
    ARG_DROP_SOCKET: u32 = ABSENT;

    /// The drop reason of datagrams for which there is no UDP memory, where `udp_fail_queue_rcv_skb` does not report them.
    REASON_UDP_MEMORY: u32 = ABSENT;

    /// The drop reason of packets without a route. Routes that forbid a packet free it without a reason.
    REASON_NO_ROUTE: u32 = ABSENT;

    /// The drop reason of packets for an address that the receiver does not have.
    REASON_NO_ADDRESS: u32 = ABSENT;

    /// The drop reason of a tunnel or a bridge that has nowhere to send a packet.
    REASON_NO_TARGET: u32 = ABSENT;

    /// The drop reason that means "not specified".
    REASON_UNSPECIFIED: u32 = ABSENT;

    /// The number after which the drop reasons of Open vSwitch begin. They came with 6.6.
    REASONS_OF_OVS: u32 = ABSENT;

    /// The offsets in `struct pt_regs` of the system call number and of the address arguments of `connect()` and `sendto()`,
    /// followed by the numbers of these two system calls. All 0 on an architecture where they are not known.
    SYSCALL_LAYOUT: [u32; 5] = [0; 5];

    /// Index of the reason among `tcp_send_reset`'s raw arguments, which came with 6.11.
    ARG_RESET_REASON: u32 = ABSENT;

    /// The reason of a reset for a socket that is closed with unread data, which came with 6.12.
    RESET_ABORT_ON_CLOSE: u32 = ABSENT;

    /// Index of `err` among `tcp_retransmit_skb`'s raw arguments.
    ARG_RETRANSMIT_ERROR: u32 = ABSENT;

    /// Address of ___neigh_create(), 0 where it is not known.
    NEIGH_CREATE_START: u64 = 0;
    /// End address of that function.
    NEIGH_CREATE_END: u64 = 0;
    /// Address of neigh_periodic_work(), 0 where it is not known.
    NEIGH_PERIODIC_START: u64 = 0;
    /// End address of that function.
    NEIGH_PERIODIC_END: u64 = 0;

    /// Address of neigh_invalidate(), 0 where it is not known. It frees the packets that waited for a neighbour that does
    /// not answer. Those that it frees through ndisc_error_report() have no drop reason.
    NEIGH_INVALIDATE_START: u64 = 0;
    /// End address of that function.
    NEIGH_INVALIDATE_END: u64 = 0;
    /// Address of ndisc_error_report(), 0 where it is not known or inlined.
    NDISC_ERROR_START: u64 = 0;
    /// End address of that function.
    NDISC_ERROR_END: u64 = 0;
    /// Address of arp_error_report(), 0 where it is not known or inlined. It ends with the call that frees the packet.
    /// Kernels with frame pointers (Debian's arm64) do not turn that call into a jump, so the drop's location is in this
    /// function.
    ARP_ERROR_START: u64 = 0;
    /// End address of that function.
    ARP_ERROR_END: u64 = 0;

    /// Address of nf_hook_slow(), 0 where it is not known. It frees the packets that netfilter drops.
    NF_HOOK_SLOW_START: u64 = 0;
    /// End address of that function.
    NF_HOOK_SLOW_END: u64 = 0;

    /// Address of io_poll_wake(), 0 where it is not known. It wakes an io_uring request.
    IO_POLL_WAKE_START: u64 = 0;
    /// End address of that function.
    IO_POLL_WAKE_END: u64 = 0;

    /// Inode of the node's network namespace, if other nodes may share the kernel; else 0. See [`crate::node`].
    NODE_NETNS: u32 = 0;
    /// ID of the cgroup that holds all processes of such a node; 0 if it has none.
    NODE_CGROUP: u64 = 0;
    /// `net.rtnl`. Set together with `NODE_CGROUP`.
    OFF_NET_RTNL: u32 = ABSENT;
    /// `cgroup.self.parent`, which points at the first member of the parent. Set together with `NODE_CGROUP`.
    OFF_CGROUP_PARENT: u32 = ABSENT;

    /// Ring records per second for each hook (`--event-rate`).
    EVENT_RATE: u64 = 1000;

    /// Server ports followed (`--dns-port`), 0 where unused. Host byte order.
    DNS_PORTS: [u16; tracer_common::dns::MAX_PORTS as usize] = [53, 0, 0, 0, 0, 0, 0, 0];

    /// `--silent-port`, 0 where unused. Host byte order.
    SILENT_PORTS: [u16; tracer_common::tcp::MAX_SILENT_PORTS] = [6443, 2379, 0, 0, 0, 0, 0, 0];

    /// The maximum number of DNS messages that are read from one TCP segment: glibc sends two queries at once, and clients
    /// that keep a connection may send more. 0 on kernels where the verifier would take too many steps.
    STREAM_MESSAGES: u32 = 8;

    /// Not 0: the programs follow connections, and count calls by peer. 0 with `--collect basic`.
    FOLLOWS_CALLS: u32 = 1;

    /// Not 0: the programs read the headers of protocols in TCP segments (`--protocol-headers`).
    READS_HEADERS: u32 = 1;

    /// The type that `bpf_rdonly_cast` casts addresses to, by its id in the kernel's BTF. 0: the kernel cannot cast.
    CAST_TYPE: u32 = 0;

    /// Identifies this eBPF object together with its parameters: see the map `ACTIVE`.
    BUILD: u64 = 0;

    /// `--silent-after`, nanoseconds.
    SILENT_AFTER_NS: u64 = 10_000_000_000;

    /// The length of a jiffy, nanoseconds.
    JIFFY_NS: u64 = 4_000_000;
    /// `--dns-timeout`, nanoseconds.
    DNS_TIMEOUT_NS: u64 = 5_000_000_000;

    /// `--dns-slow`, nanoseconds.
    DNS_SLOW_NS: u64 = 1_000_000_000;
}
