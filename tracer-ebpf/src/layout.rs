//! Where the running kernel keeps the fields that the hooks read.
//!
//! Rust emits no CO-RE relocations, so user space looks the offsets up in the kernel's BTF and sets
//! these read-only globals before it loads the programs: the verifier sees constants. A hook whose
//! offsets do not exist is not loaded. `tracer/src/bpf/offsets.rs` is the other half.

use aya_ebpf::Global;
use tracer_common::drops::LISTEN_OVERFLOW;

macro_rules! globals {
    (
        fields { $($global:ident, $structure:literal, $path:literal, [$($hook:ident),*];)* }
        computed { $($computed:ident)* }
    ) => {
        $(
            #[unsafe(no_mangle)]
            pub static $global: Global<u32> = Global::new(ABSENT);
        )*
        $(
            #[unsafe(no_mangle)]
            pub static $computed: Global<u32> = Global::new(ABSENT);
        )*
    };
}

tracer_common::kernel_fields!(globals);

/// What counts as "not in this kernel".
pub const ABSENT: u32 = u32::MAX;

/// How long a `struct net_device` is, with what aligns the private data of its kind behind it (`netdev_priv()`).
#[unsafe(no_mangle)]
pub static NET_DEVICE_SIZE: Global<u32> = Global::new(0);

/// `SKB_EXT_BRIDGE_NF` of `enum skb_ext_id`.
#[unsafe(no_mangle)]
pub static SKB_EXT_BRIDGE_NF: Global<u32> = Global::new(ABSENT);

/// `ITER_UBUF` of `enum iter_type`, which came with 6.0.
#[unsafe(no_mangle)]
pub static ITER_UBUF: Global<u32> = Global::new(ABSENT);
/// `ITER_IOVEC` of `enum iter_type`.
#[unsafe(no_mangle)]
pub static ITER_IOVEC: Global<u32> = Global::new(ABSENT);
/// The bits of an `iov_iter`'s type that hold the type. Before 5.14, one of the others is the direction.
#[unsafe(no_mangle)]
pub static IOV_ITER_TYPE_MASK: Global<u32> = Global::new(0xff);

/// Index of the drop reason among `kfree_skb`'s raw arguments.
#[unsafe(no_mangle)]
pub static ARG_DROP_REASON: Global<u32> = Global::new(ABSENT);

/// The reason under which connection attempts count that meet a full accept queue.
#[unsafe(no_mangle)]
pub static REASON_LISTEN_OVERFLOW: Global<u32> = Global::new(LISTEN_OVERFLOW);

/// Index of the receiving socket among them, which came with 6.11.
#[unsafe(no_mangle)]
pub static ARG_DROP_SOCKET: Global<u32> = Global::new(ABSENT);

/// The drop reason of datagrams for which there is no UDP memory, where `udp_fail_queue_rcv_skb` does not report them.
#[unsafe(no_mangle)]
pub static REASON_UDP_MEMORY: Global<u32> = Global::new(ABSENT);

/// The drop reason of packets without a route. Routes that forbid a packet free it without a reason.
#[unsafe(no_mangle)]
pub static REASON_NO_ROUTE: Global<u32> = Global::new(ABSENT);

/// The drop reason of packets for an address that the receiver does not have.
#[unsafe(no_mangle)]
pub static REASON_NO_ADDRESS: Global<u32> = Global::new(ABSENT);

/// The drop reason of a tunnel or a bridge that has nowhere to send a packet.
#[unsafe(no_mangle)]
pub static REASON_NO_TARGET: Global<u32> = Global::new(ABSENT);

/// The drop reason that says nothing.
#[unsafe(no_mangle)]
pub static REASON_UNSPECIFIED: Global<u32> = Global::new(ABSENT);

/// The number after which the drop reasons of Open vSwitch begin. They came with 6.6.
#[unsafe(no_mangle)]
pub static REASONS_OF_OVS: Global<u32> = Global::new(ABSENT);

/// Where `struct pt_regs` has the number of a system call and the address argument of `connect()` and `sendto()`, and the
/// numbers of those two. All 0 on an architecture for which that is not known.
#[unsafe(no_mangle)]
pub static SYSCALL_LAYOUT: Global<[u32; 5]> = Global::new([0; 5]);

/// Index of the reason among `tcp_send_reset`'s raw arguments, which came with 6.11.
#[unsafe(no_mangle)]
pub static ARG_RESET_REASON: Global<u32> = Global::new(ABSENT);

/// The reason of a reset for a socket that is closed with unread data, which came with 6.12.
#[unsafe(no_mangle)]
pub static RESET_ABORT_ON_CLOSE: Global<u32> = Global::new(ABSENT);

/// Index of `err` among `tcp_retransmit_skb`'s raw arguments.
#[unsafe(no_mangle)]
pub static ARG_RETRANSMIT_ERROR: Global<u32> = Global::new(ABSENT);

/// Address of ___neigh_create(), 0 where it is not known.
#[unsafe(no_mangle)]
pub static NEIGH_CREATE_START: Global<u64> = Global::new(0);
/// Where it ends.
#[unsafe(no_mangle)]
pub static NEIGH_CREATE_END: Global<u64> = Global::new(0);
/// Address of neigh_periodic_work(), 0 where it is not known.
#[unsafe(no_mangle)]
pub static NEIGH_PERIODIC_START: Global<u64> = Global::new(0);
/// Where it ends.
#[unsafe(no_mangle)]
pub static NEIGH_PERIODIC_END: Global<u64> = Global::new(0);

/// Address of neigh_invalidate(), 0 where it is not known: frees what waited for a neighbour that
/// does not answer, through ndisc_error_report() without a reason.
#[unsafe(no_mangle)]
pub static NEIGH_INVALIDATE_START: Global<u64> = Global::new(0);
/// Where it ends.
#[unsafe(no_mangle)]
pub static NEIGH_INVALIDATE_END: Global<u64> = Global::new(0);
/// Address of ndisc_error_report(), 0 where it is not known or inlined.
#[unsafe(no_mangle)]
pub static NDISC_ERROR_START: Global<u64> = Global::new(0);
/// Where it ends.
#[unsafe(no_mangle)]
pub static NDISC_ERROR_END: Global<u64> = Global::new(0);
/// Address of arp_error_report(), 0 where it is not known or inlined. It ends with the call that frees: kernels with
/// frame pointers (Debian's arm64) make no jump of that, and the packet is freed in here then.
#[unsafe(no_mangle)]
pub static ARP_ERROR_START: Global<u64> = Global::new(0);
/// Where it ends.
#[unsafe(no_mangle)]
pub static ARP_ERROR_END: Global<u64> = Global::new(0);

/// Address of nf_hook_slow(), 0 where it is not known: frees what netfilter refuses.
#[unsafe(no_mangle)]
pub static NF_HOOK_SLOW_START: Global<u64> = Global::new(0);
/// Where it ends.
#[unsafe(no_mangle)]
pub static NF_HOOK_SLOW_END: Global<u64> = Global::new(0);

/// Address of io_poll_wake(), 0 where it is not known: wakes a request of io_uring.
#[unsafe(no_mangle)]
pub static IO_POLL_WAKE_START: Global<u64> = Global::new(0);
/// Where it ends.
#[unsafe(no_mangle)]
pub static IO_POLL_WAKE_END: Global<u64> = Global::new(0);

/// Inode of the node's network namespace, if other nodes may share the kernel; else 0. See [`crate::node`].
#[unsafe(no_mangle)]
pub static NODE_NETNS: Global<u32> = Global::new(0);
/// ID of the cgroup that holds all processes of such a node; 0 if it has none.
#[unsafe(no_mangle)]
pub static NODE_CGROUP: Global<u64> = Global::new(0);
/// `net.rtnl`. Set together with `NODE_CGROUP`.
#[unsafe(no_mangle)]
pub static OFF_NET_RTNL: Global<u32> = Global::new(ABSENT);
/// `cgroup.self.parent`, which points at the first member of the parent. Set together with `NODE_CGROUP`.
#[unsafe(no_mangle)]
pub static OFF_CGROUP_PARENT: Global<u32> = Global::new(ABSENT);

/// Ring records a second for each hook (`--event-rate`).
#[unsafe(no_mangle)]
pub static EVENT_RATE: Global<u64> = Global::new(1000);

/// Server ports followed (`--dns-port`), 0 where unused. Host byte order.
#[unsafe(no_mangle)]
pub static DNS_PORTS: Global<[u16; tracer_common::dns::MAX_PORTS as usize]> =
    Global::new([53, 0, 0, 0, 0, 0, 0, 0]);

/// `--silent-port`, 0 where unused. Host byte order.
#[unsafe(no_mangle)]
pub static SILENT_PORTS: Global<[u16; tracer_common::tcp::MAX_SILENT_PORTS]> =
    Global::new([6443, 2379, 0, 0, 0, 0, 0, 0]);

/// DNS messages of one TCP segment that are looked at: glibc sends two queries at once, and clients that keep a connection may
/// send more. 0 on kernels where the verifier would take too many steps.
#[unsafe(no_mangle)]
pub static STREAM_MESSAGES: Global<u32> = Global::new(8);

/// Not 0: the programs read the headers of protocols in TCP segments (`--protocol-headers`).
#[unsafe(no_mangle)]
pub static READS_HEADERS: Global<u32> = Global::new(1);

/// The type that `bpf_rdonly_cast` casts addresses to, by its id in the kernel's BTF. 0: the kernel cannot cast.
#[unsafe(no_mangle)]
pub static CAST_TYPE: Global<u32> = Global::new(0);

/// Identifies this object with its parameters: see the map `ACTIVE`.
#[unsafe(no_mangle)]
pub static BUILD: Global<u64> = Global::new(0);

/// `--silent-after`, nanoseconds.
#[unsafe(no_mangle)]
pub static SILENT_AFTER_NS: Global<u64> = Global::new(10_000_000_000);

/// The length of a jiffy, nanoseconds.
#[unsafe(no_mangle)]
pub static JIFFY_NS: Global<u64> = Global::new(4_000_000);
/// `--dns-timeout`, nanoseconds.
#[unsafe(no_mangle)]
pub static DNS_TIMEOUT_NS: Global<u64> = Global::new(5_000_000_000);

/// `--dns-slow`, nanoseconds.
#[unsafe(no_mangle)]
pub static DNS_SLOW_NS: Global<u64> = Global::new(1_000_000_000);
