//! The kubelet kills a container because its liveness or startup probe fails, or the kernel does for lack of memory.

use std::collections::{BTreeMap, HashSet};

use tracer_model::directory::ProbeKind;
use tracer_model::owner::OwnerRef;

use super::BadState;
use crate::causes::diagnoses::Diagnoses;
use crate::causes::explanation::{Certainty, UNKNOWN};
use crate::causes::prelude::*;
use crate::causes::service::no_endpoints::NOT_READY;
use crate::causes::states::{kills::Kill, words};
use crate::evidence::cluster::{Cluster, Node};
use crate::thresholds::{KILL_MATTERS, LONGEST_RESTART, RECENT_EXIT, SKEW};
use crate::words::{argument, counted, list};

pub const BY_PROBE: CauseId = CauseId::new("probe-kills-container").with(&[Trait::LackOfAnything]);
pub const FOR_MEMORY: CauseId =
    CauseId::new("container-out-of-memory").with(&[Trait::Overload(4), Trait::LackOfMemory]);

/// A kill that still matters.
#[derive(Clone, Copy)]
struct Recent<'a> {
    kill: Kill<'a>,
    /// Seconds since the container ended, and since it started again.
    ages: [f64; 2],
    /// True if the pod is ready again, and passes its probe.
    is_over: bool,
}

/// The last kill in each pod.
pub struct Kills<'a> {
    cluster: &'a Cluster<'a>,
    by_pod: BTreeMap<&'a str, Recent<'a>>,
}

impl<'a> Kills<'a> {
    pub fn of(cluster: &'a Cluster<'a>, own: &[Diagnoses<'a>]) -> Self {
        // A probe may fail for a reason that the node has seen, such as a wrong port or a CPU limit. That says more.
        let explained = own.iter().flat_map(Diagnoses::all).filter(|of| {
            of.cause.certainty == Certainty::Observed
                && of.cause.blame > Blame::Minor
                && of.cause.waits_for.is_none()
                && is_probe(of.symptom)
        });
        let explained: HashSet<&str> = explained.filter_map(|of| of.symptom.server_pod).collect();
        let directory = cluster.directory();
        let recent = directory
            .pods
            .iter()
            .filter(|of| !of.serves_node)
            .filter_map(|pod| {
                let kills = pod
                    .containers
                    .iter()
                    .filter_map(|of| Kill::of(directory, pod, of));
                let kill = kills.max_by_key(|of| of.time)?;
                let counters = cluster.clock(pod.node.as_deref());

                let still_fails = kill.probe.is_some_and(|of| {
                    let last = of.failed.as_ref().map(|failed| counters.age(failed.last));
                    last.is_some_and(|age| age < LONGEST_RESTART.max(2.0 * f64::from(of.period)))
                });
                let ages = [
                    counters.age(kill.time),
                    (kill.container.runs_since).map_or(0.0, |since| counters.age(since)),
                ];
                let is_over =
                    pod.unready_since.is_none() && !still_fails && ages[1] >= LONGEST_RESTART;
                let matters = ages[0] < RECENT_EXIT && (still_fails || ages[1] < KILL_MATTERS);
                let is_root = kill.probe.is_none() || !explained.contains(&*pod.pod);
                (matters && is_root).then_some((
                    &*pod.pod,
                    Recent {
                        kill,
                        ages,
                        is_over,
                    },
                ))
            });
        Self {
            cluster,
            by_pod: recent.collect(),
        }
    }

    /// Replaces causes that show only how a server reacts while it is killed and starts again.
    pub fn explain(
        &self,
        node: Node,
        symptom: &Symptom<'a>,
        cause: &Explanation,
    ) -> Option<Explanation<'a>> {
        let is_reaction = cause.waits_for.is_some()
            || [UNKNOWN, NOT_READY].contains(&cause.id)
            || cause.blame == Blame::Harmless && cause.hop == Some(Hop::ServerPod);
        // The pod's network outlives its containers, so it still answers connects.
        if self.by_pod.is_empty() || !is_reaction || symptom.is_cut_off() && cause.id == UNKNOWN {
            return None;
        }
        let server = if symptom.is_server_end {
            symptom.pod
        } else {
            symptom.called_pod()
        };
        let service = symptom
            .service()
            .and_then(|name| self.cluster.directory().endpoints(name));
        let backends = service
            .filter(|_| server.is_none())
            .into_iter()
            .flat_map(|of| &of.pods);
        let last = node.evidence.counters.age(symptom.last()?);
        let fits = |of: &&Recent| {
            let [ended, started] = of.ages;
            let is_since = last <= ended + SKEW || of.kill.exit.restarts > 1;
            is_probe(symptom) && of.kill.probe.is_some()
                || is_since
                    && (last + LONGEST_RESTART >= started || of.kill.pod.unready_since.is_some())
        };
        let pods = server.into_iter().chain(backends.map(String::as_str));
        let recent = pods.filter_map(|pod| self.by_pod.get(pod)).find(fits)?;
        Some(Explanation {
            reached: cause.reached,
            ..self.explanation(recent.kill)
        })
    }

    pub fn states(&self) -> Vec<BadState<'a>> {
        let state = |Recent { kill, is_over, .. }: &Recent<'a>| {
            let first = kill.probe.and_then(|of| of.killed.as_ref()?.first.known());
            let symptom = Symptom::of_object(
                Some(&kill.pod.pod),
                first.or(Some(kill.time)),
                Some(kill.time),
                *is_over,
            );
            (kill.pod.node.as_deref(), (symptom, self.explanation(*kill)))
        };
        self.by_pod.values().map(state).collect()
    }

    fn explanation(&self, kill: Kill<'a>) -> Explanation<'a> {
        let all = self.by_pod.values().map(|of| of.kill);
        let alike = all.filter(|of| {
            workload(*of) == workload(kill) && of.probe.is_some() == kill.probe.is_some()
        });
        let others: Vec<&str> = alike
            .map(|of| &*of.pod.pod)
            .filter(|pod| *pod != kill.pod.pod)
            .collect();
        let (cluster, id) = (self.cluster, kill.probe.map_or(FOR_MEMORY, |_| BY_PROBE));
        let explanation = Explanation {
            // A probe may check what the pod depends on.
            waits_for: kill.probe.map(|_| &*kill.pod.pod),
            cause_node: kill.pod.node.as_deref(),
            ..Explanation::observed(id, Hop::ServerPod, Blame::Involved, move |case| {
                describe(case, cluster, kill, &others)
            })
        };
        explanation
            .inferred_if(kill.is_inferred)
            .of([Object::Name(workload(kill))])
    }
}

fn workload(kill: Kill<'_>) -> &str {
    kill.pod.workload.as_deref().unwrap_or(&kill.pod.pod)
}

/// True for calls of a node to one of its own pods.
fn is_probe(symptom: &Symptom) -> bool {
    symptom.server_pod.is_some() && symptom.owner().is_some_and(OwnerRef::is_host)
}

fn describe(case: &Case, cluster: &Cluster, kill: Kill, others: &[&str]) -> Description {
    let Kill {
        pod,
        container,
        exit,
        ..
    } = kill;
    let name = if others.is_empty() {
        &pod.pod
    } else {
        workload(kill)
    };
    let ended = words::ended(cluster.directory(), exit, case.evidence.counters.now);
    let mut why = vec![format!(
        "container {} of {} {ended}",
        container.container, pod.pod
    )];
    let (headline, unknown) = if let Some(probe) = kill.probe {
        why.push(format!(
            "The probe has {} s, runs every {} s, and failed {} in a row{}",
            probe.timeout,
            probe.period,
            counted(probe.threshold.into(), "time", "times"),
            probe
                .failed
                .as_ref()
                .map_or_default(|of| words::quoted(&of.message))
        ));
        why.extend(wrong_port(cluster, kill));
        (
            say!(
                case,
                "the kubelet [kills|killed] {name} because its {} probe [fails|failed]",
                probe.kind.name()
            ),
            if probe.kind == ProbeKind::Startup {
                "whether the application hangs, or needs more time to start"
            } else {
                "whether the application hangs, or the probe asks too much, such as a call to a database"
            },
        )
    } else {
        if container.memory_limit.is_none() {
            why.push("It has no memory limit of its own".to_owned());
        }
        (
            format!("a container of {name} ran out of memory"),
            "what used the memory",
        )
    };
    if !others.is_empty() {
        why.push(format!("The same happened to {}", list(others.iter())));
    }
    let previous = if exit.runs { " --previous" } else { "" };
    let log = format!(" -c {}{previous} --tail=50", argument(&container.container));
    let commands = [
        Command::of_pod("describe pod", &pod.pod, ""),
        Command::of_pod("logs", &pod.pod, &log),
    ];
    Description {
        headline,
        why: why.join(". "),
        unknown: Some(unknown.to_owned()),
        commands: commands.into_iter().flatten().collect(),
        figures: figures([
            ("server_pod", json!(pod.pod)),
            ("container", json!(container.container)),
            ("exit_code", json!(exit.code)),
            ("restarts", json!(exit.restarts)),
        ]),
    }
}

/// What the pod listens on, if it has refused a probe meanwhile.
fn wrong_port(cluster: &Cluster, kill: Kill) -> Option<String> {
    let error = &kill.probe?.failed.as_ref()?.message;
    let mut closed = cluster
        .node(kill.pod.node.as_ref()?)?
        .evidence
        .facts()
        .closed_ports
        .iter();
    let closed = closed.find(|of| {
        !of.udp && !of.listeners.is_empty() && error.contains(&format!("{}: connect", of.address))
    })?;
    Some(format!(
        "The pod listens on {}",
        list(closed.listeners.iter().map(ToString::to_string))
    ))
}
