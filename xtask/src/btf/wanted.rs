//! What the fixtures hold: what the programs need (`tracer-common`), and what
//! `tracer-collector/src/bpf/{offsets,features,reasons}.rs` look up besides.

use std::collections::BTreeMap;

use tracer_common::{
    fields::FIELDS,
    programs::{Attachment, PROGRAMS},
};

/// Members that are in no list of `tracer-common`, because the loader computes something from them or takes them on
/// kernels that lack another.
const MORE_FIELDS: &[(&str, &[&str])] = &[
    ("hlist_node", &["next"]),
    ("ip_conntrack_stat", &["drop", "insert_failed"]),
    (
        "iov_iter",
        &[
            "iter_type",
            "type",
            "iov_offset",
            "count",
            "ubuf",
            "__iov",
            "iov",
            "nr_segs",
        ],
    ),
    ("msghdr", &["msg_name", "msg_iter"]),
    ("neigh_hash_table", &["hash_heads", "hash_buckets"]),
    ("neighbour", &["hash", "next"]),
    ("net", &["ct.stat"]),
    ("nf_conn", &["tuplehash", "status"]),
    (
        "nf_conntrack_tuple",
        &["src.u3", "src.u", "dst.u3", "dst.u"],
    ),
    ("nf_conntrack_tuple_hash", &["tuple"]),
    ("sock", &["sk_cgrp_data.val"]),
    // The loader only checks that these exist.
    ("bpf_map_memory", &[]),
    ("bpf_mem_alloc", &[]),
    ("bpf_tramp_image", &[]),
    ("udp_prod_queue", &[]),
];

/// Kept whole.
pub const ENUMS: &[&str] = &[
    "bpf_func_id",
    "iter_type",
    "qdisc_drop_reason",
    "sk_rst_reason",
    "skb_drop_reason",
    "skb_drop_reason_subsys",
    "skb_ext_id",
];

/// Functions that no program attaches to, but that show what a kernel has.
const MORE_FUNCTIONS: &[&str] = &["inet_sk_error_report", "neigh_destroy", "sk_error_report"];

/// Structures, and the members kept.
pub fn fields() -> BTreeMap<&'static str, Vec<&'static str>> {
    let mut fields: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for field in FIELDS {
        fields.entry(field.structure).or_default().push(field.path);
    }
    for (structure, paths) in MORE_FIELDS {
        fields.entry(structure).or_default().extend(*paths);
    }
    fields
}

/// Tracepoints of which the prototypes are kept.
pub fn tracepoints() -> impl Iterator<Item = &'static str> {
    PROGRAMS.iter().filter_map(|info| match info.at {
        Attachment::Tracepoint(name) => Some(name),
        _ => None,
    })
}

/// Functions that are kept with their prototypes.
pub fn functions() -> impl Iterator<Item = &'static str> {
    let ends = PROGRAMS.iter().filter_map(|info| match info.at {
        Attachment::FunctionEnd(name) => Some(name),
        _ => None,
    });
    ends.chain(MORE_FUNCTIONS.iter().copied())
}
