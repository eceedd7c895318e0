//! Hook `cgroups`: the names of new cgroups, reported when they are made, because the name disappears with the cgroup.
//!
//! Raw tracepoint `cgroup_mkdir` (since 4.17, include/trace/events/cgroup.h):
//! `TP_PROTO(struct cgroup *cgrp, const char *path)`. It fires for every hierarchy, and neither argument is NULL. The path
//! is in a kernel buffer whose lock is held. It starts at the hierarchy's root, even if the process that creates the cgroup
//! is in a cgroup namespace.

use aya_ebpf::{
    bindings::BPF_RB_NO_WAKEUP, helpers::generated::bpf_probe_read_kernel_str,
    macros::raw_tracepoint, programs::RawTracePointContext,
};
use tracer_common::{
    Hook,
    cgroups::{LONGEST, Made, SHORT},
};

use crate::{
    layout::*,
    maps::{CGROUPS, RING_STATS},
    util::{add, is_active, read},
};

/// `cgrp_dfl_root.hierarchy_id`: the hierarchy of cgroup2. The hierarchies of cgroup v1 are numbered from 1.
const CGROUP2: u32 = 0;

#[raw_tracepoint(tracepoint = "cgroup_mkdir")]
pub fn cgroup_mkdir(ctx: RawTracePointContext) -> i32 {
    if is_active() {
        let _ = try_cgroup_mkdir(&ctx); // on failure, a walk finds the cgroup if it still exists
    }
    0
}

#[inline(always)]
fn try_cgroup_mkdir(ctx: &RawTracePointContext) -> Option<()> {
    let cgroup: u64 = ctx.arg(0);
    let path: u64 = ctx.arg(1);
    let root = read::<u64>(cgroup, OFF_CGROUP_ROOT.load())?;
    if read::<u32>(root, OFF_CGROUP_ROOT_HIERARCHY_ID.load())? != CGROUP2 {
        return None;
    }
    let node = read::<u64>(cgroup, OFF_CGROUP_KN.load())?;
    let id = read::<u64>(node, OFF_KERNFS_NODE_ID.load())?;
    let stats = RING_STATS.get_ptr_mut(Hook::Cgroups as u32)?;
    // SAFETY: a per-CPU array's value; the counters in it are only added to atomically.
    let stats = unsafe { &mut *stats };
    let sent = send::<SHORT>(id, path).and_then(|fits| {
        if fits {
            Some(true)
        } else {
            send::<LONGEST>(id, path)
        }
    });
    add(
        if sent.is_some() {
            &mut stats.sent
        } else {
            &mut stats.lost
        },
        1,
    );
    Some(())
}

/// `None`: the ring is full. False: the path may be longer than `LEN`.
#[inline(always)]
fn send<const LEN: usize>(id: u64, path: u64) -> Option<bool> {
    let mut entry = CGROUPS.reserve::<Made<LEN>>(0)?;
    let made = entry.as_mut_ptr();
    // SAFETY: this program owns the entry until it is submitted, and the entry has this size; the helper checks the path's
    // address itself and writes at most `LEN` bytes.
    let len = unsafe {
        (*made).id = id;
        bpf_probe_read_kernel_str((&raw mut (*made).path).cast(), LEN as u32, path as *const _)
    };
    // `len` includes the NUL, which is always written. A truncated path fills the record.
    let fits = len < LEN as i64 || LEN == LONGEST;
    // No wakeup: user space reads the ring before it needs a name.
    if fits {
        entry.submit(u64::from(BPF_RB_NO_WAKEUP));
    } else {
        entry.discard(u64::from(BPF_RB_NO_WAKEUP));
    }
    Some(fits)
}
