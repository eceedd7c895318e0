//! Reads the cookie of a network namespace that the agent has open as a file. User space runs this program.
//!
//! The inode of such a file points to the `struct ns_common` inside the namespace (`get_proc_ns`, include/linux/proc_ns.h).

use core::ffi::c_void;

use aya_ebpf::{helpers::bpf_get_current_task, programs::RawTracePointContext};

use crate::{
    layout::*,
    util::{net_cookie, read},
};

/// The arguments are a file descriptor of the caller, the inode number of that file, and a shift. Returns 32 bits of the
/// cookie, or 0 for another kind of file. It is declared without aya's macro, which would discard the result.
#[unsafe(no_mangle)]
#[unsafe(link_section = "raw_tp")]
pub fn netns_cookie(ctx: *mut c_void) -> u32 {
    let ctx = RawTracePointContext::new(ctx);
    let (descriptor, inode, shift): (u64, u64, u64) = (ctx.arg(0), ctx.arg(1), ctx.arg(2));
    let cookie = net_of_file(descriptor as u32, inode as u32).and_then(net_cookie);
    (cookie.unwrap_or_default() >> (shift & 63)) as u32
}

/// The `struct net` behind a file descriptor of the current process, if the namespace has this inode number.
#[inline(always)]
pub fn net_of_file(descriptor: u32, number: u32) -> Option<u64> {
    // SAFETY: the helper has no precondition.
    let task = unsafe { bpf_get_current_task() };
    let files = read::<u64>(task, OFF_TASK_FILES.load())?;
    let table = read::<u64>(files, OFF_FILES_FDT.load())?;
    let open = read::<u64>(table, OFF_FDTABLE_FD.load())?;
    let file = read::<u64>(open, descriptor.wrapping_mul(8))?;
    let inode = read::<u64>(file, OFF_FILE_INODE.load())?;
    let common = read::<u64>(inode, OFF_INODE_PRIVATE.load())?;
    let net = common.wrapping_sub(OFF_NET_NS.load() as u64);
    (read::<u32>(net, OFF_NET_NS_INUM.load())? == number).then_some(net)
}
