//! The cookie of a network namespace, read by an eBPF program (`tracer-ebpf/src/netns.rs`).
//!
//! The kernel gives a namespace's inode number to the next one within milliseconds, but never reuses a cookie. Asking a
//! socket for the cookie would need Linux 5.14, and `CAP_SYS_ADMIN` to enter the namespace.

use std::{
    fs::File,
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::fs::MetadataExt as _,
    },
    sync::OnceLock,
};

use anyhow::{Context as _, Result, ensure};

use crate::sys;

/// The program's name.
pub(super) const NAME: &str = "netns_cookie";
/// What is lost without the program.
pub(super) const LOST: &str =
    "without CAP_SYS_ADMIN, a new pod may get the dropped packets of a deleted one";

/// The program has no state, so all threads and pod sources share it like a system call.
static PROGRAM: OnceLock<OwnedFd> = OnceLock::new();

/// Makes [`of`] use this program. Fails if it does not work for the agent's own namespace.
pub(super) fn install(program: OwnedFd) -> Result<()> {
    let own = File::open("/proc/thread-self/ns/net");
    read(&program, &own.context("cannot open the network namespace")?)?;
    PROGRAM.get_or_init(|| program);
    Ok(())
}

/// The cookie that the programs report for this namespace. `None` until they are loaded.
pub fn of(namespace: &File) -> Option<u64> {
    read(PROGRAM.get()?, namespace).ok()
}

fn read(program: &OwnedFd, namespace: &File) -> Result<u64> {
    let (descriptor, inode) = (namespace.as_raw_fd() as u64, namespace.metadata()?.ino());
    let mut cookie = 0;
    // A program's result has 32 bits.
    for shift in [0, 32] {
        let half = sys::run_program(program, &[descriptor, inode, shift])
            .with_context(|| format!("cannot run the eBPF program {NAME}"))?;
        cookie |= u64::from(half.cast_unsigned()) << shift;
    }
    ensure!(cookie != 0, "the eBPF program {NAME} finds no namespace");
    Ok(cookie)
}
