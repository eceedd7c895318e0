//! DNS packets on their way through this node, by the address of their `sk_buff`, which stays the same from the sender's
//! socket to the receiver's, through veth, bridge and host. Only the lower half of the address is used, because programs at
//! a socket get it without a helper call. Two packets at a time with the same lower half and the same id are not expected.
//!
//! Each address has one place, which a later packet may overwrite. That costs half as much as an entry of a hash map.
//! Callers compare the address to see whether the entry belongs to their packet.

use aya_ebpf::{EbpfContext as _, programs::SkBuffContext};
use tracer_common::dns::{LookupKey, Packet, packet_place};

use crate::{maps::PACKETS, util::prefetch_at};

/// The lower half of the address of the packet at a hook, as a number. The verifier forbids arithmetic on the context
/// pointer, but allows a copy of half of it. Reading the whole address would take a helper call.
#[inline(always)]
pub fn address(ctx: &SkBuffContext) -> u64 {
    let context = ctx.as_ptr() as u64;
    let address: u64;
    // SAFETY: a copy from register to register.
    #[cfg(target_arch = "bpf")]
    unsafe {
        core::arch::asm!(
            "w0 = w1",
            in("r1") context,
            out("r0") address,
            options(pure, nomem, nostack),
        );
    }
    // Lints run for the host target, which has no such registers.
    #[cfg(not(target_arch = "bpf"))]
    {
        address = lower_half(context);
    }
    address
}

#[inline(always)]
fn lower_half(address: u64) -> u64 {
    address & u32::MAX as u64
}

#[inline(always)]
fn place(address: u64) -> Option<&'static mut Packet> {
    let place = PACKETS.get_ptr_mut(packet_place(address))?;
    // SAFETY: an array's value. If two CPUs write it at once, the result matches the id of neither packet.
    Some(unsafe { &mut *place })
}

/// Prefetches the entry that [`note`] needs.
#[inline(always)]
pub fn prefetch_place(address: u64) {
    prefetch_at(&PACKETS, packet_place(address));
}

/// Remembers a packet that leaves its socket.
#[inline(always)]
pub fn note(address: u64, lookup: &LookupKey, is_answer: bool) {
    if let Some(packet) = place(address) {
        packet.address = address;
        packet.lookup = *lookup;
        packet.is_answer = is_answer as u64;
    }
}

/// The lookup of a packet. Addresses are reused at once, so id and direction must fit.
#[inline(always)]
pub fn lookup(address: u64, id: u16, is_answer: bool) -> Option<LookupKey> {
    let address = lower_half(address);
    let packet = place(address)?;
    (packet.address == address && packet.lookup.id == id && packet.is_answer == is_answer as u64)
        .then_some(packet.lookup)
}

/// False if the packet belongs to no lookup. Faster than reading the packet.
#[inline(always)]
pub fn is_known(address: u64) -> bool {
    let address = lower_half(address);
    place(address).is_some_and(|packet| packet.address == address)
}
