//! Records the address that an application asked for, if another BPF program has replaced it. By then, the original address
//! exists only in the application's memory.

use aya_ebpf::{
    bindings::bpf_sock_addr,
    helpers::{
        bpf_probe_read_user,
        generated::{
            bpf_get_current_task_btf, bpf_get_netns_cookie, bpf_ktime_get_coarse_ns,
            bpf_task_pt_regs,
        },
    },
};
use tracer_common::{AF_INET, AF_INET6, dns::Server, slots::Translation};

use crate::{
    conntrack::is_same,
    layout::SYSCALL_LAYOUT,
    maps::TRANSLATIONS,
    slots::{hash, slot},
};

/// An address in the form that packets carry: an IPv6 socket may use IPv4 (RFC 4291 2.5.5.2). `port` is in network byte
/// order.
#[inline(always)]
pub fn canonical(family: u16, address: [u32; 4], port: u16) -> Server {
    let [a, b, c, d] = address;
    let is_mapped = family == AF_INET6 && a | b == 0 && u32::from_be(c) == 0xffff;
    Server {
        address: if is_mapped { [d, 0, 0, 0] } else { address },
        port: u16::from_be(port),
        family: if is_mapped { AF_INET } else { family },
    }
}

/// `to` is the destination after the other programs have run.
#[inline(always)]
pub fn note<const IS_SEND: bool>(call: *mut bpf_sock_addr, to: &Server) {
    // SAFETY: the helper takes the program's context.
    let net_cookie = unsafe { bpf_get_netns_cookie(call.cast()) };
    calls_translated(net_cookie, to, IS_SEND as u64);
}

/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn calls_translated(net_cookie: u64, to: *const Server, is_send: u64) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    if let Some(to) = unsafe { to.as_ref() } {
        let _ = try_note(net_cookie, to, is_send != 0); // the application's address cannot be read
    }
    0
}

#[inline(always)]
fn try_note(net_cookie: u64, to: &Server, is_send: bool) -> Option<()> {
    let called = called(is_send)?;
    let tag = hash(&to.address, to.port, net_cookie);
    let known = slot(&TRANSLATIONS, tag)?;
    if called.port != to.port || !is_same(&called.address, &to.address) {
        *known = Translation {
            tag,
            // SAFETY: the helper has no precondition.
            ktime_ns: unsafe { bpf_ktime_get_coarse_ns() },
            address: called.address,
            port: called.port as u32,
            family: called.family as u32,
        };
    } else if known.tag == tag {
        known.tag = 0; // the pod now uses this address directly
    }
    Some(())
}

/// The address argument of the running `connect()` or `sendto()`. `None` for other system calls, such as those of io_uring.
#[inline(always)]
fn called(is_send: bool) -> Option<Server> {
    let layout: *const u32 = (&raw const SYSCALL_LAYOUT).cast();
    // SAFETY: within the array; volatile, because user space sets it.
    let known = |index: usize| unsafe { layout.add(index).read_volatile() };
    if known(3) == 0 {
        return None;
    }
    // SAFETY: the verifier checks the reads against the kernel's `struct pt_regs`.
    let [number, of_connect, of_send] = unsafe {
        let registers = bpf_task_pt_regs(bpf_get_current_task_btf()) as *const u8;
        let register = |index| {
            registers
                .add(known(index) as usize)
                .cast::<u64>()
                .read_volatile()
        };
        [register(0), register(1), register(2)]
    };
    let (expected, address) = if is_send {
        (known(4), of_send)
    } else {
        (known(3), of_connect)
    };
    if number != expected as u64 {
        return None;
    }
    // SAFETY: the helper checks the address itself. Both `sockaddr_in` and `sockaddr_in6` have these eight bytes.
    let [head, v4] = unsafe { bpf_probe_read_user(address as *const [u32; 2]) }.ok()?;
    let [a, b, c, d] = head.to_ne_bytes();
    let (family, port) = (u16::from_ne_bytes([a, b]), u16::from_ne_bytes([c, d]));
    let address = match family {
        AF_INET => [v4, 0, 0, 0],
        // SAFETY: as above.
        AF_INET6 => unsafe { bpf_probe_read_user((address + 8) as *const [u32; 4]) }.ok()?,
        _ => return None,
    };
    Some(canonical(family, address, port))
}
