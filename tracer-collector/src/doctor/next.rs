//! What to do next, from what was found.

use std::env;

use schemars::JsonSchema;
use serde::Serialize;

use super::Report;
use crate::host::platform;
use crate::{
    bpf::{features::PANIC_ON_WARN, memlock, obstacle::Obstacle, state::BPFFS},
    host::{capabilities, cgroup},
};

/// One thing to do.
#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Step {
    /// Why.
    pub why: String,
    /// The command; `None` where no command does it.
    pub command: Option<String>,
}

impl Step {
    fn new(why: &str, command: Option<&str>) -> Self {
        Self {
            why: why.to_owned(),
            command: command.map(str::to_owned),
        }
    }
}

/// The steps to take, the most pressing first. `agent`: true if an agent answers on this node already.
pub fn steps(report: &Report, agent: bool) -> Vec<Step> {
    let mut steps = obstacles(report);
    if steps.is_empty() && !report.main_job_can_run {
        steps.push(Step::new(
            "no step is known that would help: what the kernel said is in the hooks' reasons",
            None,
        ));
    }
    let mut step = |why: &str, command: Option<&str>| steps.push(Step::new(why, command));
    let costly = report.settings.iter().filter(|setting| !setting.ok);
    for setting in costly.filter(|_| report.main_job_can_run) {
        step(&setting.detail, setting.command.as_deref());
    }
    if report
        .state
        .path
        .as_ref()
        .is_some_and(|path| path.starts_with(BPFFS))
        && !report.state.bpffs
    {
        step(
            "counters survive a restart of the agent on a bpf file system only",
            Some("mount -t bpf bpf /sys/fs/bpf"),
        );
    }
    if report.main_job_can_run {
        let in_pod = env::var_os("KUBERNETES_SERVICE_HOST").is_some_and(|host| !host.is_empty());
        let (why, command) = last_step(agent, report.state.holder.is_some(), in_pod);
        step(why, Some(command));
    }
    steps
}

/// Why and how to use tracer on a node that supports it. An agent in another pod does not answer, because its socket is
/// in that pod, but it holds the state directory.
fn last_step(answers: bool, holds_state: bool, in_pod: bool) -> (&'static str, &'static str) {
    match (answers, holds_state, in_pod) {
        (true, _, _) => ("see what fails on this node", "tracer why"),
        (false, true, true) => (
            "an agent runs on this node: see what fails in the cluster",
            "kubectl tracer why -A",
        ),
        (false, true, false) => (
            "an agent runs on this node, but does not answer at the default address: ADDR is the value of its --api",
            "tracer why --agent ADDR",
        ),
        (false, false, true) => (
            "once the agents' pods are installed and ready, see what fails in the cluster",
            "kubectl tracer why -A",
        ),
        (false, false, false) => ("trace this node", "tracer agent"),
    }
}

/// What keeps the main job, or a hook, from running.
fn obstacles(report: &Report) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut step = |why: &str, command: Option<&str>| steps.push(Step::new(why, command));
    if !report.btf.ok {
        step(
            "tracer needs a kernel built with CONFIG_DEBUG_INFO_BTF=y",
            None,
        );
    }
    if report.lockdown.ok == Some(false) {
        step("boot with lockdown=integrity, or without lockdown", None);
    }
    if !report.cgroup2.ok {
        step(
            "lookups need cgroup2, mounted on the node; restart the pod afterwards",
            Some(cgroup::how_to_mount()),
        );
    }
    let missing: Vec<&str> = report
        .capabilities
        .iter()
        .filter(|c| c.required && !c.held)
        .map(|c| c.name)
        .collect();
    if !missing.is_empty() {
        let lack = format!("{} missing", missing.join(", "));
        if capabilities::in_user_namespace() {
            step(
                &format!(
                    "{lack}: root of a user namespace has them there only; run it outside, as root"
                ),
                None,
            );
        } else if rustix::process::geteuid().is_root() {
            step(
                &format!(
                    "{lack}: add them to the container's securityContext or the unit's bounding set"
                ),
                None,
            );
        } else {
            step(&lack, Some("sudo tracer doctor"));
        }
    } else if let Some(obstacle) = report.hooks.iter().filter_map(|hook| hook.obstacle).min() {
        steps.extend(remove(obstacle, report));
    }
    steps
}

/// How to remove an obstacle.
fn remove(obstacle: Obstacle, report: &Report) -> Option<Step> {
    Some(match obstacle {
        Obstacle::MemoryLimit => Step::new(
            &format!(
                "raise {}: LimitMEMLOCK=infinity in the unit of the agent or of the container runtime; or add \
                 CAP_SYS_RESOURCE, with which the agent raises it",
                memlock::NAME
            ),
            None,
        ),
        Obstacle::RealTimeKernel => Step::new(
            "boot Linux 6.1 or newer, or a kernel without PREEMPT_RT",
            None,
        ),
        Obstacle::PanicOnWarn => Step::new(
            "the node would panic: this kernel warns when tracer loads; a kernel since 6.1 does not",
            Some(&platform::set(&[(PANIC_ON_WARN, 0)])),
        ),
        Obstacle::ExclusiveProgram => Step::new(
            "find out which software attached the other program to cgroup2: detach it, or let it attach with \
             BPF_F_ALLOW_MULTI (`bpftool cgroup attach … multi`)",
            Some(&format!("bpftool cgroup show {}", report.cgroup2.detail)),
        ),
        Obstacle::SeccompFilter => Step::new(
            "let the seccomp profile allow bpf(2); in Kubernetes: seccompProfile.type Unconfined",
            None,
        ),
        // If the lockdown mode is known, it has a step of its own, or else rules of a security module are the cause.
        Obstacle::NoKernelReads if report.lockdown.ok.is_some() => return None,
        Obstacle::NoKernelReads => Step::new(
            "read /sys/kernel/security/lockdown on the node: where it says confidentiality, boot with \
             lockdown=integrity, or without lockdown",
            None,
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::{Check, cgroups, hooks::HookReport, state, system::Lockdown};
    use tracer_model::hook::State;

    /// The steps for a pod under the runtime's default seccomp filter, if a hook does not run because of this obstacle.
    /// `None` stands for a reason without advice.
    fn steps_for(obstacle: Option<Obstacle>) -> String {
        let ok = || Check {
            ok: true,
            detail: String::new(),
        };
        let hook = HookReport {
            name: "neigh",
            ok: false,
            state: State::Unavailable,
            mechanism: String::new(),
            reason: String::new(),
            obstacle,
            has_socket_programs: false,
            impaired: true,
            not_seen: String::new(),
            verified_instructions: std::collections::BTreeMap::new(),
        };
        let report = Report {
            shared_kernel: None,
            data_path: tracer_model::data_path::DataPath::default(),
            main_job_can_run: false,
            next: Vec::new(),
            version: "",
            kernel: String::new(),
            architecture: String::new(),
            btf: ok(),
            lockdown: Lockdown {
                mode: "unknown",
                ok: None,
                detail: String::new(),
            },
            seccomp_filter: true,
            cgroup2: ok(),
            cgroups: cgroups::Cgroups {
                layout: cgroups::Layout::V2,
                ok: true,
                costs: Vec::new(),
            },
            settings: Vec::new(),
            capabilities: Vec::new(),
            hooks: vec![hook],
            state: state::StateFolder::default(),
            tables: Vec::new(),
            sources: Vec::new(),
            conntrack: None,
            not_seen: Vec::new(),
        };
        let steps = steps(&report, false);
        steps.into_iter().map(|step| step.why + "\n").collect()
    }

    #[test]
    fn each_obstacle_leads_to_its_advice_only() {
        let advice = [
            (Obstacle::MemoryLimit, "LimitMEMLOCK=infinity"),
            (Obstacle::RealTimeKernel, "without PREEMPT_RT"),
            (Obstacle::PanicOnWarn, "the node would panic"),
            (Obstacle::ExclusiveProgram, "BPF_F_ALLOW_MULTI"),
            (Obstacle::SeccompFilter, "seccompProfile.type"),
            // The advice mentions lockdown if the mode cannot be read.
            (Obstacle::NoKernelReads, "lockdown=integrity"),
        ];
        for (obstacle, _) in advice {
            let steps = steps_for(Some(obstacle));
            for (other, words) in advice {
                assert_eq!(steps.contains(words), other == obstacle, "{steps}");
            }
        }
    }

    #[test]
    fn second_agent_is_not_suggested() {
        assert_eq!(last_step(false, false, false).1, "tracer agent");
        assert_eq!(last_step(true, true, true).1, "tracer why");
        assert_eq!(last_step(false, true, false).1, "tracer why --agent ADDR");
        // The pod of `helm test`, with and without a state directory.
        for holds_state in [true, false] {
            assert_eq!(
                last_step(false, holds_state, true).1,
                "kubectl tracer why -A"
            );
        }
    }

    #[test]
    fn unknown_obstacle_reports_that_no_fix_is_known() {
        let steps = steps_for(None);
        assert!(steps.contains("no step is known"), "{steps}");
        // A seccomp filter is blamed only for what it has refused.
        assert!(!steps.contains("seccomp"), "{steps}");
    }
}
