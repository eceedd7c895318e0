//! The kernel's monotonic clock, and the CPU time of threads.

use std::{cell::Cell, time::Duration};

thread_local! {
    /// The CPU time of the threads that have worked for this one.
    static DELEGATED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Adds another thread's CPU time to [`thread_time`], so that the limits on the calling thread include it.
pub fn add_thread_time(used: Duration) {
    DELEGATED.set(DELEGATED.get() + used);
}

/// The CPU time that this thread has used.
pub fn thread_time() -> Duration {
    let used = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(used.tv_sec as u64, used.tv_nsec as u32) + DELEGATED.get()
}

/// `CLOCK_MONOTONIC`, as `bpf_ktime_get_ns` has it.
pub fn monotonic() -> Duration {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    // Never negative: the clock counts from boot.
    Duration::new(now.tv_sec as u64, now.tv_nsec as u32)
}
