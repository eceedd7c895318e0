//! Where the running kernel keeps the fields that the programs read ([`FIELDS`]): the values of the globals in
//! `tracer-ebpf/src/layout.rs`.

use anyhow::Result;
use tracer_common::{Hook, drops::LISTEN_OVERFLOW, fields::FIELDS};

use super::{btf::Btf, features::Features};

/// The value of a global whose field this kernel does not have.
pub const ABSENT: u32 = u32::MAX;

/// Set by [`Offsets::conntrack`], all or none.
const CONNTRACK: [&str; 12] = [
    "OFF_NET_CT_STAT",
    "OFF_CONNTRACK_STAT_DROP",
    "OFF_CONNTRACK_STAT_INSERT_FAILED",
    "OFF_NF_CONN_STATUS",
    "OFF_NF_CONN_ORIGINAL_SOURCE",
    "OFF_NF_CONN_ORIGINAL_SOURCE_PORT",
    "OFF_NF_CONN_ORIGINAL_DESTINATION",
    "OFF_NF_CONN_ORIGINAL_PORT",
    "OFF_NF_CONN_REPLY_SOURCE",
    "OFF_NF_CONN_REPLY_SOURCE_PORT",
    "OFF_NF_CONN_REPLY_DESTINATION",
    "OFF_NF_CONN_REPLY_DESTINATION_PORT",
];

/// `struct iov_iter.type` of kernels before 5.14 holds the direction too (include/linux/uio.h).
const TYPE_WITHOUT_DIRECTION: u32 = 0xfe;

/// `SKB_DROP_REASON_SUBSYS_SHIFT` (include/net/dropreason.h).
const SUBSYSTEM_SHIFT: u32 = 16;

/// The results of the lookups in the kernel's BTF.
#[derive(Debug, Default)]
pub struct Offsets {
    /// Global and value, each once.
    pub globals: Vec<(&'static str, u32)>,
    /// Hooks that cannot run, with the reason.
    pub missing: Vec<(Hook, String)>,
    /// What the kernel has besides fields.
    pub features: Features,
    /// Why the ends of sends cannot be watched, if so.
    pub no_sends: Option<String>,
}

impl Offsets {
    /// Looks every field up. A missing one switches its hook off; that is no error.
    pub fn resolve(btf: &Btf) -> Self {
        let mut offsets = Self {
            features: Features::resolve(btf),
            ..Self::default()
        };
        if !offsets.features.net_cookie {
            // The member exists, but most namespaces have no cookie. So `net_cookie()` in the programs derives one from data
            // that every namespace has.
            offsets.set("OFF_NET_NET_COOKIE", ABSENT);
        }
        if let Err(_no_pointer) = btf.offset("sock", "sk_cgrp_data.cgroup")
            && let Ok(word) = btf.offset("sock", "sk_cgrp_data.val")
        {
            // Before 5.15 the pointer shares a word with the data of cgroup1's controllers.
            offsets.set("OFF_SOCK_CGROUP", word);
        }
        for field in FIELDS {
            match btf.offset(field.structure, field.path) {
                Ok(offset) => offsets.set(field.global, offset),
                Err(why) => {
                    offsets.set(field.global, ABSENT);
                    let hooks = field.needed_by.iter();
                    let missing = hooks.map(|hook| (*hook, format!("{why:#}")));
                    offsets.missing.extend(missing);
                }
            }
        }
        // Conntrack may be a module, whose types vmlinux does not have.
        if offsets.conntrack(btf).is_err()
            && let Err(why) = btf
                .module("nf_conntrack")
                .and_then(|module| offsets.conntrack(&module))
        {
            tracing::debug!("conntrack's types are not known: {why:#}");
            for global in CONNTRACK {
                offsets.set(global, ABSENT);
            }
        }
        offsets.nftables(btf);
        offsets.sender(btf);
        if let Err(why) = offsets.hash_layout(btf) {
            offsets.missing.push((Hook::Neigh, format!("{why:#}")));
        }
        let (mut reason, mut socket) = (ABSENT, ABSENT);
        if offsets.features.drop_reasons
            && let Ok(index) = btf.tracepoint_argument("kfree_skb", "skb_drop_reason")
        {
            reason = index;
            if btf.tracepoint_arguments("kfree_skb").ok() > Some(index + 1) {
                socket = index + 1;
            }
        }
        offsets.set("ARG_DROP_REASON", reason);
        offsets.set("ARG_DROP_SOCKET", socket);
        // With queues for each NUMA node (6.18), the kernel drops UDP datagrams without `udp_fail_queue_rcv_skb`.
        let reasons = btf.enumeration("skb_drop_reason").unwrap_or_default();
        let reason = |name| reasons.get(name).copied().unwrap_or(ABSENT);
        let has_queues = btf.size("udp_prod_queue").is_ok();
        offsets.set(
            "REASON_UDP_MEMORY",
            if has_queues {
                reason("SKB_DROP_REASON_PROTO_MEM")
            } else {
                ABSENT
            },
        );
        offsets.set("REASON_NO_TARGET", reason("SKB_DROP_REASON_NO_TX_TARGET"));
        offsets.set("REASON_NO_ROUTE", reason("SKB_DROP_REASON_IP_INNOROUTES"));
        offsets.set(
            "REASON_NO_ADDRESS",
            reason("SKB_DROP_REASON_IP_INADDRERRORS"),
        );
        offsets.set(
            "REASON_UNSPECIFIED",
            reason("SKB_DROP_REASON_NOT_SPECIFIED"),
        );
        let subsystems = btf.enumeration("skb_drop_reason_subsys");
        let ovs = subsystems
            .ok()
            .and_then(|all| all.get("SKB_DROP_REASON_SUBSYS_OPENVSWITCH").copied());
        offsets.set(
            "REASONS_OF_OVS",
            ovs.map_or(ABSENT, |number| number << SUBSYSTEM_SHIFT),
        );
        let listen_overflow = reasons.get("SKB_DROP_REASON_TCP_LISTEN_OVERFLOW");
        offsets.set(
            "REASON_LISTEN_OVERFLOW",
            listen_overflow.copied().unwrap_or(LISTEN_OVERFLOW),
        );
        let reset_reason = btf.tracepoint_argument("tcp_send_reset", "sk_rst_reason");
        offsets.set("ARG_RESET_REASON", reset_reason.unwrap_or(ABSENT));
        let resets = btf.enumeration("sk_rst_reason").unwrap_or_default();
        let on_close = resets.get("SK_RST_REASON_TCP_ABORT_ON_CLOSE");
        offsets.set("RESET_ABORT_ON_CLOSE", on_close.copied().unwrap_or(ABSENT));
        match offsets.messages(btf) {
            Ok(()) => {}
            Err(why) => offsets.no_sends = Some(format!("{why:#}")),
        }
        // The argument after the socket and the packet.
        let has_error = btf.tracepoint_arguments("tcp_retransmit_skb").ok() == Some(3);
        offsets.set("ARG_RETRANSMIT_ERROR", if has_error { 2 } else { ABSENT });
        offsets
    }

    /// Conntrack's offsets: its statistics, and the status and both tuples of `struct nf_conn`.
    fn conntrack(&mut self, btf: &Btf) -> Result<()> {
        let tuple = btf.offset("nf_conn", "tuplehash")? // [IP_CT_DIR_ORIGINAL], the first
            + btf.offset("nf_conntrack_tuple_hash", "tuple")?;
        let reply = tuple + btf.size("nf_conntrack_tuple_hash")?; // [IP_CT_DIR_REPLY]
        let offsets = [
            btf.offset("net", "ct.stat")?,
            btf.offset("ip_conntrack_stat", "drop")?,
            btf.offset("ip_conntrack_stat", "insert_failed")?,
            btf.offset("nf_conn", "status")?,
            tuple + btf.offset("nf_conntrack_tuple", "src.u3")?,
            tuple + btf.offset("nf_conntrack_tuple", "src.u")?,
            tuple + btf.offset("nf_conntrack_tuple", "dst.u3")?,
            tuple + btf.offset("nf_conntrack_tuple", "dst.u")?,
            reply + btf.offset("nf_conntrack_tuple", "src.u3")?,
            reply + btf.offset("nf_conntrack_tuple", "src.u")?,
            reply + btf.offset("nf_conntrack_tuple", "dst.u3")?,
            reply + btf.offset("nf_conntrack_tuple", "dst.u")?,
        ];
        for (global, offset) in CONNTRACK.into_iter().zip(offsets) {
            self.set(global, offset);
        }
        Ok(())
    }

    /// The values, besides fields, that the programs need to find the pod that a packet came from. Without them, the
    /// programs use the packet's source address.
    fn sender(&mut self, btf: &Btf) {
        /// `NETDEV_ALIGN`; since 6.9 the structure is itself a multiple of it.
        const ALIGNED: u32 = 32;
        let size = btf.size("net_device").unwrap_or_default();
        self.set("NET_DEVICE_SIZE", size.next_multiple_of(ALIGNED));
        let bridged = btf.enumeration("skb_ext_id").ok();
        let bridged = bridged.and_then(|ids| ids.get("SKB_EXT_BRIDGE_NF").copied());
        self.set("SKB_EXT_BRIDGE_NF", bridged.unwrap_or(ABSENT));
    }

    /// The offsets for the names of chains and tables: all or none. nftables may be a module too.
    fn nftables(&mut self, btf: &Btf) {
        let fields = |btf: &Btf| -> Result<[u32; 3]> {
            Ok([
                btf.offset("nft_chain", "name")?,
                btf.offset("nft_chain", "table")?,
                btf.offset("nft_table", "name")?,
            ])
        };
        let found = fields(btf).or_else(|_| fields(&btf.module("nf_tables")?));
        let globals = [
            "OFF_NFT_CHAIN_NAME",
            "OFF_NFT_CHAIN_TABLE",
            "OFF_NFT_TABLE_NAME",
        ];
        for (global, offset) in globals.into_iter().zip(found.unwrap_or([ABSENT; 3])) {
            self.set(global, offset);
        }
    }

    /// The layout of the hash table of neighbours. Since 6.13 it is an array of hlist heads, linked through
    /// `neighbour.hash`. Before, it is an array of pointers to entries that point at each other.
    fn hash_layout(&mut self, btf: &Btf) -> Result<()> {
        let (buckets, node, next) = if let Ok(heads) = btf.offset("neigh_hash_table", "hash_heads")
        {
            let node = btf.offset("neighbour", "hash")?;
            (heads, node, node + btf.offset("hlist_node", "next")?)
        } else {
            (
                btf.offset("neigh_hash_table", "hash_buckets")?,
                0,
                btf.offset("neighbour", "next")?,
            )
        };
        self.set("OFF_NEIGH_HASH_TABLE_BUCKETS", buckets);
        self.set("OFF_NEIGHBOUR_NODE", node);
        self.set("OFF_NEIGHBOUR_NEXT", next);
        Ok(())
    }

    /// The offsets for the message that is passed to `udp_sendmsg()`: all or none.
    fn messages(&mut self, btf: &Btf) -> Result<()> {
        let (kind, mask) = match btf.offset("iov_iter", "iter_type") {
            Ok(offset) => (offset, 0xff),
            Err(_) => (btf.offset("iov_iter", "type")?, TYPE_WITHOUT_DIRECTION),
        };
        let kinds = btf.enumeration("iter_type")?;
        let of_kind = |name: &str| kinds.get(name).copied().unwrap_or(ABSENT);
        // The member has this name since 6.4.
        let iov = btf.offset("iov_iter", "__iov");
        for (global, value) in [
            ("OFF_MSGHDR_NAME", btf.offset("msghdr", "msg_name")?),
            ("OFF_MSGHDR_ITER", btf.offset("msghdr", "msg_iter")?),
            ("OFF_IOV_ITER_TYPE", kind),
            ("IOV_ITER_TYPE_MASK", mask),
            ("ITER_UBUF", of_kind("ITER_UBUF")),
            ("ITER_IOVEC", of_kind("ITER_IOVEC")),
            ("OFF_IOV_ITER_OFFSET", btf.offset("iov_iter", "iov_offset")?),
            ("OFF_IOV_ITER_COUNT", btf.offset("iov_iter", "count")?),
            // Since 6.0.
            (
                "OFF_IOV_ITER_UBUF",
                btf.offset("iov_iter", "ubuf").unwrap_or_default(),
            ),
            (
                "OFF_IOV_ITER_IOV",
                iov.or_else(|_| btf.offset("iov_iter", "iov"))?,
            ),
            ("OFF_IOV_ITER_NR_SEGS", btf.offset("iov_iter", "nr_segs")?),
        ] {
            self.set(global, value);
        }
        Ok(())
    }

    /// Why a hook cannot run, if so.
    pub fn why_not(&self, hook: Hook) -> Option<&str> {
        self.missing
            .iter()
            .find(|(h, _)| *h == hook)
            .map(|(_, why)| why.as_str())
    }

    fn set(&mut self, global: &'static str, value: u32) {
        if !self.globals.iter().any(|(g, _)| *g == global) {
            self.globals.push((global, value));
        }
    }
}

#[cfg(test)]
mod tests {
    use tracer_common::fields::COMPUTED;

    use super::*;

    #[test]
    fn every_global_of_the_list_is_set() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/btf/7.3.4-amd64.btf");
        let offsets = Offsets::resolve(&Btf::open(file).unwrap());
        let is_set = |global: &str| offsets.globals.iter().any(|(name, _)| *name == global);
        for global in FIELDS
            .iter()
            .map(|field| field.global)
            .chain(COMPUTED.iter().copied())
        {
            assert!(is_set(global), "{global}");
        }
    }
}
