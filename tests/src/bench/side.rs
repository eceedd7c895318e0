//! Client and server of a load each keep to one CPU. Otherwise the rate of a run depends on where the scheduler puts
//! them.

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
    /// Runs `f`, and the threads and processes that it starts, on this side's CPU. It chooses among the CPUs of the main
    /// thread, so do not call it on that thread.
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
