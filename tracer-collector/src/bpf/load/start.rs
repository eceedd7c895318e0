//! Starts a hook: its programs are loaded, then attached. If the kernel refuses a program that the hook can do without, the
//! hook goes on and reports what is lost.

use std::{thread, time::Duration};

use anyhow::{Result, anyhow, bail};
use aya::{maps::PerCpuArray, util::online_cpus};
use tracer_common::{Hook, drops::ThisCpu};
use tracer_model::hook::State;

use super::{HookStatus, Loaded, expected};
use crate::{
    bpf::{
        mechanisms::{
            Plan, cgroup_programs, counts_by_itself, dispensable, mechanism, stand_in, tracepoints,
        },
        obstacle::Obstacle,
        offsets::Offsets,
    },
    host::cgroup,
};

impl Loaded {
    pub(super) fn start(
        &mut self,
        hook: Hook,
        plan: Result<Plan>,
        offsets: &Offsets,
        attach: bool,
    ) -> HookStatus {
        let mut status = HookStatus {
            hook,
            state: State::Attached,
            mechanism: expected(hook, offsets).mechanism,
            reason: String::new(),
            obstacle: None,
            misses_events: false,
            has_socket_programs: false,
            not_seen: String::new(),
            verified: Vec::new(),
        };
        let result = plan.and_then(|mut plan| {
            self.try_start(hook, &mut plan, attach, &mut status.verified)?;
            Ok(plan)
        });
        match result {
            Ok(plan) => {
                if hook != Hook::Dns {
                    status.mechanism = mechanism(hook, |program| plan.has(program));
                }
                if !plan.lost.is_empty() {
                    status.state = State::Degraded;
                    status.reason = plan.lost.join("; ");
                    status.obstacle = plan.obstacle;
                    status.misses_events = plan.misses_events;
                }
            }
            Err(why) => {
                self.unload_all(hook);
                status.state = State::Unavailable;
                status.reason = format!("{why:#}").replace('\n', " ");
                status.obstacle = Obstacle::of(&why);
            }
        }
        status
    }

    /// Programs that the kernel refuses are removed from the plan, if the hook can do without them.
    fn try_start(
        &mut self,
        hook: Hook,
        plan: &mut Plan,
        attach: bool,
        verified: &mut Vec<(String, u32)>,
    ) -> Result<()> {
        let cgroup = match hook {
            Hook::Dns => Some(cgroup::mount_point()?),
            _ => None,
        };
        for name in plan.load.clone() {
            let (loaded, name) = match (self.load_program(name), stand_in(name)) {
                (Err(why), Some(other)) => {
                    tracing::debug!("{other} takes the place of {name}: {why:#}");
                    self.unload(name);
                    (self.load_program(other), other)
                }
                (loaded, _) => (loaded, name),
            };
            match loaded {
                // The kernel reports it since 5.16.
                Ok(Some(instructions)) => verified.push((name.to_owned(), instructions)),
                Ok(None) => {}
                Err(why) => self.do_without(name, plan, why)?,
            }
        }
        if !attach {
            return Ok(());
        }
        if plan.has("conntrack_begin")
            && !self.is_pinned("kfree_skb")
            && let Err(why) = self.begin_conntrack()
        {
            self.do_without("conntrack_begin", plan, why)?;
        }
        for (name, tracepoint) in tracepoints(hook) {
            if plan.has(name)
                && let Err(why) = self.attach_tracepoint(name, tracepoint)
            {
                self.do_without(name, plan, why)?;
            }
        }
        if let Some(path) = cgroup {
            for (name, at) in cgroup_programs() {
                self.attach_cgroup(name, &path, at)?;
            }
        }
        Ok(())
    }

    /// Records conntrack's refusals until now as a baseline, on each CPU.
    fn begin_conntrack(&mut self) -> Result<()> {
        let online = || online_cpus().map_err(|(file, error)| anyhow!("{file}: {error}"));
        for cpu in online()? {
            let run = self.begin_conntrack_on(cpu);
            // The CPU may have gone offline meanwhile.
            if run.is_err() && online()?.contains(&cpu) {
                run?;
            }
        }
        Ok(())
    }

    /// The program starts from the network namespace of the task that it interrupts. A task that is exiting has none.
    fn begin_conntrack_on(&self, cpu: u32) -> Result<()> {
        const TRIES: usize = 50;
        let cpus: PerCpuArray<_, ThisCpu> = self.read_map("THIS_CPU")?.try_into()?;
        for _ in 0..TRIES {
            self.run_on("conntrack_begin", Some(cpu))?;
            if cpus
                .get(&0, 0)?
                .get(cpu as usize)
                .is_none_or(|this| this.ready != 0)
            {
                return Ok(());
            }
            thread::sleep(Duration::from_millis(2));
        }
        bail!("conntrack_begin found no network namespace on CPU {cpu}")
    }

    /// Continues without a program that has failed with `why`. Returns that error if the hook needs the program.
    fn do_without(&mut self, name: &str, plan: &mut Plan, why: anyhow::Error) -> Result<()> {
        let Some(lost) = dispensable(name) else {
            return Err(why);
        };
        self.unload(name);
        plan.load.retain(|program| *program != name);
        plan.misses_events |= counts_by_itself(name);
        if !lost.is_empty() {
            plan.lose(lost, &why);
        }
        Ok(())
    }
}
