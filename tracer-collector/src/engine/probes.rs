//! The agent's loaded eBPF programs and their maps. Some programs are not attached to any hook; the agent runs them itself.

use anyhow::Result;
use aya::util::online_cpus;
use tracer_common::Hook;

use crate::{
    aggregate::dead_endpoints,
    bpf::{load::Loaded, maps::Maps},
    host::clock::monotonic,
};

/// The programs and their maps.
pub struct Probes {
    /// The programs.
    pub programs: Loaded,
    /// The maps.
    pub maps: Maps,
    /// How often reading or running failed.
    pub errors: u64,
}

impl Probes {
    /// Starts with an error count of 0.
    pub fn new(programs: Loaded, maps: Maps) -> Self {
        Self {
            programs,
            maps,
            errors: 0,
        }
    }

    /// Counts an error. Only the 1st, 2nd, 4th, 8th… is logged.
    pub fn note(&mut self, error: &anyhow::Error) {
        self.errors += 1;
        if self.errors.is_power_of_two() {
            tracing::error!("cannot read from the kernel: {error:#}");
        }
    }

    /// Follows what other software loads into the kernel. True if the status of a hook has changed.
    pub fn follow_others(&mut self) -> bool {
        let result = self.programs.follow_others();
        self.maps
            .use_translations(self.programs.has_socket_programs());
        result
            .inspect_err(|error| self.note(error))
            .unwrap_or(false)
    }

    /// Runs programs of a hook, if the hook is attached.
    pub fn run(&mut self, hook: Hook, run: impl Fn(&Loaded) -> Result<()>) {
        if self.programs.runs()
            && self.programs.is_attached(hook)
            && let Err(error) = run(&self.programs)
        {
            self.note(&error);
        }
    }

    /// Ends the lookups that are past their deadline. The program walks the whole map, which takes 0.4 ms, so it runs only
    /// if a lookup is waiting.
    pub fn age_lookups(&mut self) {
        match self.maps.dns_waiting() {
            Ok(false) => {}
            Ok(true) => self.run(Hook::Dns, Loaded::age_lookups),
            Err(error) => self.note(&error),
        }
    }

    /// Looks for connects and requests without an answer.
    pub fn age_connections(&mut self) {
        self.run(Hook::Tcp, Loaded::watch_connections);
        match self.maps.connects_under_way() {
            Ok(0) => {}
            Ok(_) => self.run(Hook::Tcp, Loaded::watch_connects),
            Err(error) => self.note(&error),
        }
        match self.maps.connections() {
            Ok(0) => {}
            Ok(_) => self.run(Hook::Tcp, Loaded::age_connections),
            Err(error) => self.note(&error),
        }
    }

    /// Settles refused neighbour entries that still wait for their packet on a CPU where nothing happens any more.
    pub fn end_stale_refusals(&mut self) {
        if !self.programs.runs() {
            return;
        }
        let now_ns = monotonic().as_nanos() as u64;
        let cpus = match self.maps.stale_refusals(now_ns) {
            Ok(cpus) => cpus,
            Err(error) => return self.note(&error),
        };
        if cpus.is_empty() {
            return;
        }
        // A CPU that is offline keeps its own refusal until it comes back. It delays no other CPU.
        let online = online_cpus().unwrap_or_default();
        for cpu in cpus.into_iter().filter(|cpu| online.contains(cpu)) {
            if let Err(error) = self.programs.run_on("neigh_settle", Some(cpu)) {
                self.note(&error);
            }
        }
    }

    /// Removes the keys that can get no further counts from the kernel's maps.
    pub fn delete_expired(&mut self, expired: &dead_endpoints::Expired) {
        for key in &expired.attempts {
            self.maps.delete_attempts(key);
        }
        for key in &expired.destinations {
            self.maps.delete_destination(key);
        }
    }
}
