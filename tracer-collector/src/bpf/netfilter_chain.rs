//! The nftables chains that ARP or IPv6 packets pass in a pod, read by an eBPF program
//! (`tracer-ebpf/src/netfilter_chain.rs`).

use std::{
    fs::File,
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::fs::MetadataExt as _,
    },
    sync::OnceLock,
};

use tracer_model::{facts::Chain, text::printable};

use crate::sys;

/// The program's name.
pub(super) const NAME: &str = "netfilter_chain";

/// At most this many functions of one netfilter hook are looked at, and this many bytes of a name.
const MOST_FUNCTIONS: u64 = 8;
const MOST_BYTES: u64 = 64;

/// The program has no state, so all threads share it like a system call.
static PROGRAM: OnceLock<OwnedFd> = OnceLock::new();

/// Makes [`of`] use this program.
pub(super) fn install(program: OwnedFd) {
    PROGRAM.get_or_init(|| program);
}

/// The chains for the packets that the pod sends (`is_sent`), or for those that it receives.
pub fn of(namespace: &File, is_ipv6: bool, is_sent: bool) -> Vec<Chain> {
    let hooks: &[libc::c_int] = match (is_ipv6, is_sent) {
        (false, false) => &[libc::NF_ARP_IN],
        (false, true) => &[libc::NF_ARP_OUT],
        (true, false) => &[libc::NF_INET_PRE_ROUTING, libc::NF_INET_LOCAL_IN],
        (true, true) => &[libc::NF_INET_LOCAL_OUT, libc::NF_INET_POST_ROUTING],
    };
    let name = |hook: libc::c_int, place: u64, of_chain: bool| {
        let (descriptor, inode) = (
            namespace.as_raw_fd() as u64,
            namespace.metadata().ok()?.ino(),
        );
        let part = |offset: u64| {
            let arguments = [
                descriptor,
                inode,
                is_ipv6.into(),
                hook as u64,
                place,
                of_chain.into(),
                offset,
            ];
            Some(
                sys::run_program(PROGRAM.get()?, &arguments)
                    .ok()?
                    .to_ne_bytes(),
            )
        };
        let bytes = (0..MOST_BYTES).step_by(4).map_while(part).flatten();
        let bytes: Vec<u8> = bytes.take_while(|byte| *byte != 0).collect();
        (!bytes.is_empty()).then(|| printable(&String::from_utf8_lossy(&bytes)).into_owned())
    };
    let places = hooks
        .iter()
        .flat_map(|hook| (0..MOST_FUNCTIONS).map(move |place| (*hook, place)));
    let chain = |(hook, place)| {
        Some(Chain {
            table: name(hook, place, false)?,
            chain: name(hook, place, true)?,
        })
    };
    places.filter_map(chain).collect()
}
