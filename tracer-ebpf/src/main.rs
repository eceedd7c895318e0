//! tracer's eBPF programs: one module for each hook.
//!
//! A hook first counts, in maps that lose nothing. Then it reports details through a ring buffer, which may lose records;
//! the losses are counted. Every hook is built on raw tracepoints and cgroup_skb. Where the kernel supports fexit, it adds
//! the events that only fexit can see.
#![no_std]
#![no_main]
#![cfg_attr(target_arch = "bpf", feature(asm_experimental_arch))]

mod calls;
mod cgroup_skb;
mod cgroups;
mod conntrack;
mod constant;
mod dns;
mod drops;
mod each;
mod gc;
mod layout;
mod log;
mod maps;
mod neigh;
mod neighbour_entry;
mod netfilter_chain;
mod netns;
mod node;
mod packet;
mod peer;
mod peer_sums;
mod ports;
mod quota;
mod ring;
mod scan;
mod sender;
mod sets;
mod slots;
mod socket;
mod tables;
mod tcp;
mod trace;
mod udp;
mod util;

/// The kernel allows `bpf_probe_read_kernel`, the ring buffer and other features only in GPL-compatible programs.
#[unsafe(no_mangle)]
#[unsafe(link_section = "license")]
static LICENSE: [u8; 13] = *b"Dual MIT/GPL\0";

/// A panic path that survives compilation makes the verifier refuse the program, as it should.
#[panic_handler]
fn panic(_info: &core::panic::PanicInfo) -> ! {
    loop {}
}
