//! One neighbour entry of a pod, read by an eBPF program (`tracer-ebpf/src/neighbour_entry.rs`).

use std::{
    fs::File,
    net::IpAddr,
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::fs::MetadataExt as _,
    },
    sync::OnceLock,
};

use tracer_common::neigh::ENTRY_FOUND;

use super::address::words;
use crate::sys;

/// The program's name.
pub(super) const NAME: &str = "neighbour_entry";
/// What is lost without the program.
pub(super) const LOST: &str = "the neighbour entries inside pods are not checked";

/// The program has no state, so all threads share it like a system call.
static PROGRAM: OnceLock<OwnedFd> = OnceLock::new();

/// Makes [`of`] use this program.
pub(super) fn install(program: OwnedFd) {
    PROGRAM.get_or_init(|| program);
}

/// The state (`NUD_…`) and the MAC address of the entry for an address on a device. `None` if there is none,
/// or it cannot be read.
pub fn of(namespace: &File, device: u32, address: IpAddr) -> Option<(u16, [u8; 6])> {
    let [first, second]: [u64; 2] = zerocopy::transmute!(words(address));
    let (descriptor, inode) = (
        namespace.as_raw_fd() as u64,
        namespace.metadata().ok()?.ino(),
    );
    let mut entry = 0;
    // A program's result has 32 bits.
    for shift in [32, 0] {
        let arguments = [
            descriptor,
            inode,
            device.into(),
            address.is_ipv6().into(),
            first,
            second,
            shift,
        ];
        entry |= u64::from(
            sys::run_program(PROGRAM.get()?, &arguments)
                .ok()?
                .cast_unsigned(),
        ) << shift;
        if entry & ENTRY_FOUND == 0 {
            return None;
        }
    }
    let [mac @ .., state, _] = entry.to_le_bytes();
    Some((state.into(), mac))
}
