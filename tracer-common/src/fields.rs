//! The fields of kernel structures that the programs read: one list for the programs, which have a global for the offset
//! of each, and for the loader, which finds the offsets in the running kernel's BTF and sets the globals.

use crate::Hook;

/// A field, and the global that holds its offset.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// Name of the global.
    pub global: &'static str,
    /// The kernel's structure.
    pub structure: &'static str,
    /// Path of the field in it.
    pub path: &'static str,
    /// Hooks that cannot run without it.
    pub needed_by: &'static [Hook],
}

/// Calls a macro with the list: `fields` (global, structure, path, hooks that cannot run without it), and `computed`,
/// globals for which the loader needs more than one look-up (`tracer-collector/src/bpf/offsets.rs`).
#[macro_export]
macro_rules! kernel_fields {
    ($declare:ident) => {
        $declare! {
            fields {
                OFF_NEIGH_TABLE_FAMILY, "neigh_table", "family", [Neigh, Gc];
                OFF_NEIGH_TABLE_ENTRIES, "neigh_table", "entries", [Neigh];
                OFF_NEIGH_TABLE_GC_ENTRIES, "neigh_table", "gc_entries", [Neigh];
                OFF_NEIGH_TABLE_GC_THRESH1, "neigh_table", "gc_thresh1", [Neigh];
                OFF_NEIGH_TABLE_GC_THRESH2, "neigh_table", "gc_thresh2", [Neigh];
                OFF_NEIGH_TABLE_GC_THRESH3, "neigh_table", "gc_thresh3", [Neigh];
                OFF_NEIGH_TABLE_LAST_FLUSH, "neigh_table", "last_flush", [Neigh];
                OFF_NEIGH_TABLE_PARMS_NET, "neigh_table", "parms.net", [Neigh];
                OFF_NEIGH_TABLE_NHT, "neigh_table", "nht", [Neigh];
                OFF_NEIGH_TABLE_GC_WORK_FUNC, "neigh_table", "gc_work.work.func", [Neigh];
                OFF_NEIGH_HASH_TABLE_SHIFT, "neigh_hash_table", "hash_shift", [Neigh];
                OFF_NEIGH_HASH_TABLE_RANDOM, "neigh_hash_table", "hash_rnd", [];
                OFF_NET_DEVICE_NEIGHBOURS, "net_device", "neighbours", [];
                OFF_NEIGHBOUR_DEVICE_LIST, "neighbour", "dev_list", [];
                OFF_NEIGHBOUR_STATE, "neighbour", "nud_state", [];
                OFF_NEIGHBOUR_MAC, "neighbour", "ha", [];
                OFF_NEIGHBOUR_DEV, "neighbour", "dev", [Neigh, Gc];
                OFF_NEIGHBOUR_TBL, "neighbour", "tbl", [Gc];
                OFF_NEIGHBOUR_PRIMARY_KEY, "neighbour", "primary_key", [Gc];
                OFF_NEIGH_PARMS_TBL, "neigh_parms", "tbl", [Neigh];
                OFF_NET_DEVICE_IFINDEX, "net_device", "ifindex", [Neigh, Drops, Gc];
                OFF_NET_DEVICE_NAME, "net_device", "name", [Neigh, Drops];
                OFF_NET_DEVICE_ND_NET, "net_device", "nd_net", [Neigh, Drops, Gc];
                OFF_NET_DEVICE_IP_PTR, "net_device", "ip_ptr", [Neigh];
                OFF_NET_DEVICE_IP6_PTR, "net_device", "ip6_ptr", [Neigh];
                OFF_NET_DEVICE_INDEX_HLIST, "net_device", "index_hlist", [];
                OFF_NET_DEVICE_ADDRESS, "net_device", "dev_addr", [];
                OFF_NET_DEVICE_PTYPE_ALL, "net_device", "ptype_all", [];
                OFF_IN_DEVICE_ADDRESSES, "in_device", "ifa_list", [];
                OFF_IN_DEVICE_ARP_PARMS, "in_device", "arp_parms", [Neigh];
                OFF_INET6_DEV_ND_PARMS, "inet6_dev", "nd_parms", [Neigh];
                OFF_NET_NET_COOKIE, "net", "net_cookie", [Neigh, Dns, Drops, Gc, Tcp];
                OFF_NET_NS_INUM, "net", "ns.inum", [Neigh, Dns, Drops, Gc, Tcp];
                OFF_NET_LOOPBACK_DEV, "net", "loopback_dev", [Neigh];
                OFF_NET_ARP_HOOKS, "net", "nf.hooks_arp", [];
                OFF_NET_IPV6_HOOKS, "net", "nf.hooks_ipv6", [];
                OFF_NF_HOOK_OPS_FAMILY, "nf_hook_ops", "pf", [];
                OFF_NF_HOOK_OPS_PRIVATE, "nf_hook_ops", "priv", [];
                OFF_NET_HASH_MIX, "net", "hash_mix", [];
                OFF_NET_LIST, "net", "list", [];
                OFF_NET_DEV_INDEX_HEAD, "net", "dev_index_head", [];
                OFF_TASK_NSPROXY, "task_struct", "nsproxy", [Neigh, Drops];
                OFF_NET_NS, "net", "ns", [];
                OFF_TASK_FILES, "task_struct", "files", [];
                OFF_FILES_FDT, "files_struct", "fdt", [];
                OFF_FDTABLE_FD, "fdtable", "fd", [];
                OFF_FILE_INODE, "file", "f_inode", [];
                OFF_INODE_PRIVATE, "inode", "i_private", [];
                OFF_TASK_TGID, "task_struct", "tgid", [Dns, Drops, Tcp];
                OFF_TASK_FLAGS, "task_struct", "flags", [];
                OFF_TASK_EXIT_CODE, "task_struct", "exit_code", [];
                OFF_TASK_COMM, "task_struct", "comm", [Dns, Drops, Tcp];
                OFF_NSPROXY_NET_NS, "nsproxy", "net_ns", [Neigh, Drops];
                OFF_SK_BUFF_SK, "sk_buff", "sk", [Dns, Drops];
                OFF_SK_BUFF_HEAD, "sk_buff", "head", [Drops];
                OFF_SK_BUFF_NETWORK_HEADER, "sk_buff", "network_header", [Drops];
                OFF_SK_BUFF_MAC_HEADER, "sk_buff", "mac_header", [Drops];
                OFF_SK_BUFF_PROTOCOL, "sk_buff", "protocol", [Drops];
                OFF_SK_BUFF_DEV, "sk_buff", "dev", [Drops];
                OFF_SK_BUFF_TAIL, "sk_buff", "tail", [Drops];
                OFF_SK_BUFF_INNER_NETWORK_HEADER, "sk_buff", "inner_network_header", [Drops];
                OFF_SK_BUFF_DST, "sk_buff", "_skb_refdst", [Drops];
                OFF_SK_BUFF_CB, "sk_buff", "cb", [Tcp];
                OFF_SK_BUFF_DATA, "sk_buff", "data", [];
                OFF_QDISC_CB_DATA, "qdisc_skb_cb", "data", [];
                OFF_SOCK_MARK, "sock", "sk_mark", [];
                OFF_SK_BUFF_MARK, "sk_buff", "mark", [];
                OFF_NET_DEVICE_LINK_OPS, "net_device", "rtnl_link_ops", [];
                OFF_LINK_OPS_KIND, "rtnl_link_ops", "kind", [];
                OFF_SK_BUFF_NFCT, "sk_buff", "_nfct", [];
                OFF_SK_BUFF_SKB_IIF, "sk_buff", "skb_iif", [];
                OFF_SK_BUFF_ACTIVE_EXTENSIONS, "sk_buff", "active_extensions", [];
                OFF_SK_BUFF_EXTENSIONS, "sk_buff", "extensions", [];
                OFF_SOCK_NET, "sock", "__sk_common.skc_net", [Dns, Drops, Tcp];
                OFF_SOCK_NUM, "sock", "__sk_common.skc_num", [Dns, Drops];
                OFF_SOCK_TYPE, "sock", "sk_type", [Dns, Drops];
                OFF_SOCK_COOKIE, "sock", "__sk_common.skc_cookie", [Drops];
                OFF_SOCK_STATE, "sock", "__sk_common.skc_state", [Drops, Tcp];
                OFF_SOCK_FAMILY, "sock", "__sk_common.skc_family", [Tcp];
                OFF_SOCK_DADDR, "sock", "__sk_common.skc_daddr", [Tcp];
                OFF_SOCK_RCV_SADDR, "sock", "__sk_common.skc_rcv_saddr", [Tcp];
                OFF_SOCK_DPORT, "sock", "__sk_common.skc_dport", [Tcp];
                OFF_SOCK_PROTOCOL, "sock", "sk_protocol", [Tcp];
                OFF_SOCK_ERR, "sock", "sk_err", [Tcp];
                OFF_SOCK_ERR_SOFT, "sock", "sk_err_soft", [Tcp];
                OFF_SOCK_ERROR_QUEUE_TAIL, "sock", "sk_error_queue.prev", [Tcp];
                OFF_SOCK_OWNED, "sock", "sk_lock.owned", [];
                OFF_SOCK_CGROUP, "sock", "sk_cgrp_data.cgroup", [];
                OFF_SOCK_V6_DADDR, "sock", "__sk_common.skc_v6_daddr", [];
                OFF_SOCK_V6_RCV_SADDR, "sock", "__sk_common.skc_v6_rcv_saddr", [];
                OFF_SOCK_MAX_ACK_BACKLOG, "sock", "sk_max_ack_backlog", [];
                OFF_SOCK_ACK_BACKLOG, "sock", "sk_ack_backlog", [];
                OFF_SOCK_SHUTDOWN, "sock", "sk_shutdown", [];
                OFF_SOCK_STAMP, "sock", "sk_stamp", [];
                OFF_SOCK_FLAGS, "sock", "__sk_common.skc_flags", [];
                OFF_SOCK_STAMP_FLAGS, "sock", "sk_tsflags", [];
                OFF_DST_ENTRY_ERROR, "dst_entry", "error", [Drops];
                OFF_WORK_STRUCT_FUNC, "work_struct", "func", [Gc];
                OFF_SOCK_EXTERR_ERRNO, "sock_exterr_skb", "ee.ee_errno", [Tcp];
                OFF_INET_SOCK_SPORT, "inet_sock", "inet_sport", [Tcp];
                OFF_ICSK_RETRANSMITS, "inet_connection_sock", "icsk_retransmits", [Tcp];
                OFF_ICSK_PENDING, "inet_connection_sock", "icsk_pending", [];
                OFF_ICSK_PMTU, "inet_connection_sock", "icsk_pmtu_cookie", [];
                OFF_ICSK_LAST_RECEIVED, "inet_connection_sock", "icsk_ack.lrcvtime", [];
                OFF_TCP_SOCK_LAST_SENT, "tcp_sock", "lsndtime", [];
                OFF_TCP_SOCK_LAST_ACKED, "tcp_sock", "rcv_tstamp", [];
                OFF_TCP_SOCK_DUPLICATES, "tcp_sock", "dsack_dups", [];
                OFF_TCP_SOCK_SHORTEST_RTT, "tcp_sock", "rtt_min", [];
                OFF_TCP_SOCK_LATEST_RTT, "tcp_sock", "rack.rtt_us", [];
                OFF_TCP_SOCK_LATEST_RTT_BEGAN, "tcp_sock", "rack.mstamp", [];
                OFF_TCP_SOCK_WRITE_SEQ, "tcp_sock", "write_seq", [];
                OFF_TCP_SOCK_SND_UNA, "tcp_sock", "snd_una", [];
                OFF_TCP_SOCK_SND_WL1, "tcp_sock", "snd_wl1", [];
                OFF_TCP_SOCK_RCV_NXT, "tcp_sock", "rcv_nxt", [];
                OFF_TCP_SOCK_COPIED_SEQ, "tcp_sock", "copied_seq", [];
                OFF_TCP_SOCK_SEGS_OUT, "tcp_sock", "segs_out", [Tcp];
                OFF_TCP_SOCK_TOTAL_RETRANS, "tcp_sock", "total_retrans", [Tcp];
                OFF_TCP_SOCK_BYTES_RECEIVED, "tcp_sock", "bytes_received", [Tcp];
                OFF_TCP_SOCK_BYTES_ACKED, "tcp_sock", "bytes_acked", [Tcp];
                OFF_TCP_SOCK_DATA_SEGS_OUT, "tcp_sock", "data_segs_out", [];
                OFF_TCP_SOCK_BYTES_RETRANS, "tcp_sock", "bytes_retrans", [];
                OFF_TCP_SOCK_MSTAMP, "tcp_sock", "tcp_mstamp", [];
                OFF_TCP_SOCK_FIRST_SENT, "tcp_sock", "first_tx_mstamp", [];
                OFF_TCP_SOCK_MSS_CLAMP, "tcp_sock", "rx_opt.mss_clamp", [];
                OFF_TCP_SOCK_OUT_OF_ORDER, "tcp_sock", "out_of_order_queue", [];
                OFF_TCP_SOCK_SACKED_OUT, "tcp_sock", "sacked_out", [];
                OFF_TCP_SOCK_MSS, "tcp_sock", "mss_cache", [];
                OFF_TCP_SOCK_BYTES_SENT, "tcp_sock", "bytes_sent", [];
                OFF_SOCK_WAIT_QUEUE, "sock", "sk_wq", [];
                OFF_SOCKET_WQ_HEAD, "socket_wq", "wait.head", [];
                OFF_WAIT_ENTRY_LIST, "wait_queue_entry", "entry", [];
                OFF_WAIT_ENTRY_PRIVATE, "wait_queue_entry", "private", [];
                OFF_TCP_SKB_CB_GSO_SEGS, "tcp_skb_cb", "tcp_gso_segs", [Tcp];
                OFF_CGROUP_ROOT, "cgroup", "root", [Cgroups];
                OFF_CGROUP_KN, "cgroup", "kn", [Cgroups];
                OFF_CGROUP_ROOT_HIERARCHY_ID, "cgroup_root", "hierarchy_id", [Cgroups];
                OFF_KERNFS_NODE_ID, "kernfs_node", "id", [Cgroups];
                OFF_RT6_INFO_GATEWAY, "rt6_info", "rt6i_gateway", [];
                OFF_BPF_ARRAY_PPTRS, "bpf_array", "pptrs", [];
                OFF_SKB_EXT_OFFSET, "skb_ext", "offset", [];
                OFF_NF_BRIDGE_INFO_PHYSINIF, "nf_bridge_info", "physinif", [];
                OFF_NF_BRIDGE_INFO_PHYSINDEV, "nf_bridge_info", "physindev", [];
            }
            computed {
                OFF_NEIGH_HASH_TABLE_BUCKETS
                OFF_NEIGHBOUR_NODE
                OFF_NEIGHBOUR_NEXT
                OFF_NFT_CHAIN_NAME
                OFF_NFT_CHAIN_TABLE
                OFF_NFT_TABLE_NAME
                OFF_NF_CONN_STATUS
                OFF_NF_CONN_ORIGINAL_SOURCE
                OFF_NF_CONN_ORIGINAL_SOURCE_PORT
                OFF_NF_CONN_ORIGINAL_DESTINATION
                OFF_NF_CONN_ORIGINAL_PORT
                OFF_NF_CONN_REPLY_SOURCE
                OFF_NF_CONN_REPLY_SOURCE_PORT
                OFF_NF_CONN_REPLY_DESTINATION
                OFF_NF_CONN_REPLY_DESTINATION_PORT
                OFF_NET_CT_STAT
                OFF_CONNTRACK_STAT_DROP
                OFF_CONNTRACK_STAT_INSERT_FAILED
                OFF_MSGHDR_NAME
                OFF_MSGHDR_ITER
                OFF_IOV_ITER_TYPE
                OFF_IOV_ITER_OFFSET
                OFF_IOV_ITER_COUNT
                OFF_IOV_ITER_UBUF
                OFF_IOV_ITER_IOV
                OFF_IOV_ITER_NR_SEGS
            }
        }
    };
}

macro_rules! list {
    (
        fields { $($global:ident, $structure:literal, $path:literal, [$($hook:ident),*];)* }
        computed { $($computed:ident)* }
    ) => {
        /// Fields that are looked up as they stand here.
        pub const FIELDS: &[Field] = &[$(Field {
            global: stringify!($global),
            structure: $structure,
            path: $path,
            needed_by: &[$(Hook::$hook),*],
        }),*];

        /// Globals for the offsets of all other fields.
        pub const COMPUTED: &[&str] = &[$(stringify!($computed)),*];
    };
}

kernel_fields!(list);
