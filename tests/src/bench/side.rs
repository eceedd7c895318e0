//! Client and server of a load each keep to one CPU. If the scheduler places them, the rate changes by a third between
//! runs, depending on whether they share one.

use rustix::process::getpid;
use rustix::thread::{CpuSet, sched_getaffinity};

use crate::process::on_cpu;

/// One end of a load.
#[derive(Clone, Copy, Debug)]
pub enum Side {
    /// On the first CPU that the benchmark may use.
    Client,
    /// On the last one.
    Server,
}

impl Side {
    /// Runs `f`, and the threads and processes that it starts, on this side's CPU. Not for the main thread, whose CPUs
    /// are the ones to choose from.
    pub fn run<T>(self, f: impl FnOnce() -> T) -> T {
        let allowed = sched_getaffinity(Some(getpid())).expect("the CPUs can be read");
        let mut cpus = (0..CpuSet::MAX_CPU).filter(|cpu| allowed.is_set(*cpu));
        let cpu = match self {
            Self::Client => cpus.next(),
            Self::Server => cpus.next_back(),
        };
        on_cpu(cpu.expect("it runs on a CPU"), f)
    }
}
