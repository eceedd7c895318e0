//! Atomic adds and reads of kernel memory.
//!
//! **Global functions.** The verifier walks through a function of its own once for each state that a
//! program calls it in, but through a global one (`no_mangle`, so that LLVM leaves the symbol global)
//! only once, with arguments of which it knows no more than their types; its result is one state to the
//! caller. What it is given by address is as large as its type, has been written to the last byte, and
//! may be null: hence the checks that no caller needs. It is no key of a map either, before 6.2. Kernels before 5.12 take no such addresses;
//! user space makes those functions static there (`tracer-collector/src/bpf/linkage.rs`).

use core::{ffi::c_void, mem::MaybeUninit};

use aya_ebpf::{
    helpers::{bpf_probe_read_kernel, generated::bpf_probe_read_kernel as probe_read_kernel},
    maps::Array,
};
use tracer_common::programs::CAST_PLACEHOLDER;

use crate::{
    layout::{
        ABSENT, BUILD, CAST_TYPE, OFF_NET_HASH_MIX, OFF_NET_NET_COOKIE, OFF_NET_NS_INUM,
        OFF_TASK_COMM, STREAM_MESSAGES,
    },
    maps::ACTIVE,
};

/// True if this build counts. During an upgrade the programs of both builds are attached, and user space names the one
/// that counts, for all programs at once. Every program that the kernel runs checks this first.
#[inline(always)]
pub fn is_active() -> bool {
    // SAFETY: an array's value.
    ACTIVE
        .get_ptr(0)
        .is_some_and(|active| unsafe { *active } == BUILD.load())
}

/// False on the oldest kernels, where shortcuts would take the verifier too many steps.
#[inline(always)]
pub fn has_shortcuts() -> bool {
    STREAM_MESSAGES.load() != 0
}

/// Adds to a counter in a map, atomically.
///
/// Plain adds lose counts even in per-CPU maps: cgroup_skb programs run preemptible, and a softirq
/// may interrupt one and count in the same slot. `core`'s atomics do not exist for BPF
/// (rust-lang/rust#106796), so this is the instruction itself; every kernel with BPF maps has it.
#[inline(always)]
pub fn add(counter: &mut u64, n: u64) {
    let counter: *mut u64 = counter;
    // SAFETY: `counter` is a valid, aligned place in a map's value.
    unsafe {
        core::arch::asm!(
            "lock *(u64 *)({counter} + 0) += {n}",
            counter = in(reg) counter,
            n = in(reg) n,
            options(nostack),
        );
    }
}

/// Takes from a counter in a map, atomically.
#[inline(always)]
pub fn sub(counter: &mut u64, n: u64) {
    add(counter, n.wrapping_neg());
}

/// Puts `new` there if `expected` is there, atomically; gives what was there. In order with all else that this CPU
/// reads and writes.
///
/// Kernels before 5.12 do not have the instruction, nor arm64's before 5.18: there user space puts another in its
/// place, as if 1 had been there (`tracer-collector/src/bpf/exchange.rs`).
///
/// # Safety
///
/// `place` must point to an aligned word of a map's value.
#[inline(always)]
pub unsafe fn compare_exchange(place: *mut u64, expected: u64, new: u64) -> u64 {
    let mut there = expected;
    // SAFETY: the verifier refuses a program in which this is not an aligned word of a map's value.
    #[cfg(target_arch = "bpf")]
    unsafe {
        core::arch::asm!(
            "r0 = cmpxchg_64({place} + 0, r0, {new})",
            place = in(reg) place,
            new = in(reg) new,
            inout("r0") there,
            options(nostack),
        );
    }
    // Lints are for the host, which has no such register.
    #[cfg(not(target_arch = "bpf"))]
    {
        there ^= place as u64 ^ new;
    }
    there
}

/// Returns the same value, but the verifier no longer knows anything about it. `noise`: any value that the verifier does not
/// know.
///
/// Where branches of a program meet, the verifier continues separately for each branch with another known number. Before
/// 6.4 it remembers all numbers once a program calls a function of its own (kernel/bpf/verifier.c,
/// `mark_all_scalars_precise`): without this function, 6.1 verified more than a million instructions, and 6.12 twenty
/// thousand.
#[inline(always)]
pub fn hide_from_verifier(value: u64, noise: u64) -> u64 {
    let mut value = value;
    // SAFETY: arithmetic on registers, which leaves what was there.
    unsafe {
        core::arch::asm!(
            "{value} += {noise}",
            "{value} -= {noise}",
            value = inout(reg) value,
            noise = in(reg) noise,
            options(pure, nomem, nostack),
        );
    }
    value
}

/// Reads a field of a kernel structure. A bad address gives `None`, never a fault.
#[inline(always)]
pub fn read<T>(base: u64, offset: u32) -> Option<T> {
    if base == 0 {
        return None;
    }
    // SAFETY: the helper checks the address itself.
    unsafe { bpf_probe_read_kernel((base + offset as u64) as *const T) }.ok()
}

/// As [`read`], for code that runs when nothing fails: without a call, where the kernel allows that. Only for structures that
/// are known to exist, because a bad address may give zeros instead of `None`. Each use makes the verifier's work longer.
#[inline(always)]
pub fn read_fast<T>(base: u64, offset: u32) -> Option<T> {
    if base == 0 {
        return None;
    }
    let cast_type = CAST_TYPE.load();
    if cast_type == 0 {
        // Without a branch for errors, which would add to the verifier's work.
        let mut value = MaybeUninit::uninit();
        read_into(base, offset, &mut value);
        // SAFETY: the helper writes all bytes, and any are valid for a field.
        Some(unsafe { value.assume_init() })
    } else {
        Some(read_as(base, offset, cast_type))
    }
}

/// The same without the helper to fall back on: only for code that has checked that `CAST_TYPE` is not 0.
#[inline(always)]
pub fn read_direct<T>(base: u64, offset: u32) -> T {
    read_as(base, offset, CAST_TYPE.load())
}

#[inline(always)]
fn read_as<T>(base: u64, offset: u32, cast_type: u32) -> T {
    const { assert!(size_of::<T>() <= 16, "the size of `CAST_TYPE`") };
    // SAFETY: the loader has made this a call of `bpf_rdonly_cast`, and the kernel catches a fault of the read.
    unsafe {
        let cast: extern "C" fn(u64, u64) -> *const T =
            core::mem::transmute(CAST_PLACEHOLDER as usize);
        cast(base + offset as u64, cast_type as u64).read()
    }
}

/// Makes the CPU fetch the cache line of this address now. Lines that are asked for together arrive together, and one that
/// another CPU has written takes as long as the rest of a program.
#[inline(always)]
pub fn prefetch<T>(value: *const T, offset: usize) {
    // SAFETY: the verifier checks that it is within a map's value.
    unsafe { value.cast::<u8>().add(offset).read_volatile() };
}

/// The same for the start of an array's value.
#[inline(always)]
pub fn prefetch_at<T>(array: &Array<T>, index: u32) {
    if let Some(value) = array.get_ptr(index) {
        prefetch(value, 0);
    }
}

/// Reads a field into a map's value, without a copy on the stack. A bad address leaves zeros.
#[inline(always)]
pub fn read_into<T>(base: u64, offset: u32, to: &mut T) {
    let from = base + offset as u64;
    // SAFETY: the helper checks the address itself, and `to` has that size.
    unsafe {
        probe_read_kernel(
            (&raw mut *to).cast(),
            size_of::<T>() as u32,
            from as *const c_void,
        )
    };
}

/// The name of a task (`struct task_struct`), NUL-padded.
#[inline(always)]
pub fn task_name(task: u64) -> [u8; 16] {
    let words: [u64; 2] = read_fast(task, OFF_TASK_COMM.load()).unwrap_or_default();
    // SAFETY: any bytes are valid.
    unsafe { core::mem::transmute(words) }
}

/// Identifies a namespace (`struct net`) for ever; no later one has the same value. Before 5.12
/// the kernel gives it a cookie only when somebody asks for one; there it is the inode with the 32
/// random bits that each namespace is made with (`hash_mix`, since 5.1, net_namespace.c:setup_net).
#[inline(always)]
pub fn net_cookie(net: u64) -> Option<u64> {
    if OFF_NET_NET_COOKIE.load() != ABSENT {
        return read_fast(net, OFF_NET_NET_COOKIE.load());
    }
    let inode = read::<u32>(net, OFF_NET_NS_INUM.load())?;
    let random = read::<u32>(net, OFF_NET_HASH_MIX.load())?;
    Some((inode as u64) << 32 | random as u64)
}
