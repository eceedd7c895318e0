//! Counts the calls that eBPF programs make into the kernel: helpers, and lookups in hash maps. The verifier turns lookups in
//! arrays into a few instructions, so those are not counted.
//!
//! Each function gets a hardware breakpoint, because ftrace cannot see all helpers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use perf_event::Builder;
use perf_event::events::Breakpoint;

use crate::bench::Programs;
use crate::process::run;

/// An x86 CPU has four breakpoints.
const AT_ONCE: usize = 4;

/// A kernel without kprobes allows no breakpoints in its own code.
pub fn can_count() -> bool {
    cfg!(target_arch = "x86_64") && Path::new("/sys/bus/event_source/devices/kprobe").exists()
}

/// The functions that some programs call, with their addresses.
#[derive(Debug)]
pub struct Helpers(Vec<(String, u64)>);

impl Helpers {
    /// Those of the programs that were loaded after `others` and run during `work`, as the kernel lists their instructions.
    pub fn of(others: &BTreeSet<u32>, work: impl FnOnce()) -> Self {
        let programs = Programs::since(others).expect("the agent has programs");
        work();
        let times = programs.times().expect("they are still there");
        let mut names = BTreeSet::new();
        for (id, _) in times.iter().filter(|(_, (runs, _))| *runs > 0) {
            let mut dump = Command::new("bpftool");
            dump.args(["prog", "dump", "xlated", "id", &id.to_string()]);
            let code = run(&mut dump, Duration::from_mins(1)).stdout;
            // `12: (85) call bpf_ktime_get_ns#392160`. A call within a program has `pc+…` instead of a name.
            let calls = code
                .lines()
                .filter_map(|line| line.split_once("(85) call "));
            let called = calls.filter_map(|(_, call)| Some(call.split_once('#')?.0));
            names.extend(
                called
                    .filter(|name| !name.starts_with("pc"))
                    .map(str::to_owned),
            );
        }
        let symbols = fs::read_to_string("/proc/kallsyms").expect("the symbols can be read");
        let functions = symbols.lines().filter_map(|line| {
            let mut words = line.split(' ');
            let (address, name) = (words.next()?, words.nth(1)?);
            Some((names.take(name)?, u64::from_str_radix(address, 16).ok()?))
        });
        let functions = functions.collect();
        assert!(names.is_empty(), "no address for {names:?}");
        Self(functions)
    }

    /// For each step of `round`, the functions that this thread calls in it, and how often. `round` calls its argument with the
    /// name of each step that it has finished. The fewest calls of several rounds count, which leaves out interrupts and what the
    /// programs do only now and then.
    pub fn count(
        &self,
        mut round: impl FnMut(&mut dyn FnMut(&'static str)),
    ) -> BTreeMap<(&'static str, &str), u64> {
        const ROUNDS: usize = 9;
        let mut fewest = BTreeMap::new();
        for functions in self.0.chunks(AT_ONCE) {
            let open = |(name, address): &(String, u64)| {
                let mut builder = Builder::new().kind(Breakpoint::execute(*address));
                builder.include_kernel();
                let mut counter = builder.build().unwrap_or_else(|e| panic!("{name}: {e}"));
                counter.enable().expect("it can be started");
                (counter, 0)
            };
            let mut counters: Vec<_> = functions.iter().map(open).collect();
            for _ in 0..ROUNDS {
                round(&mut |step| {
                    for ((name, _), (counter, before)) in functions.iter().zip(&mut counters) {
                        let now = counter.read().expect("it has a count");
                        let calls = now - std::mem::replace(before, now);
                        let fewest = fewest.entry((step, name.as_str())).or_insert(calls);
                        *fewest = calls.min(*fewest);
                    }
                });
            }
        }
        fewest.retain(|_, calls| *calls > 0);
        fewest
    }
}
