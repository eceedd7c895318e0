//! Mentions that the server's node is short of CPU, memory or I/O, where that may be why the server is late. The client's node
//! does not matter: its kernel sees an answer arrive, however long the client then waits for a CPU.

use std::collections::BTreeMap;

use tracer_model::facts::{Resource, Shortage};

use crate::cause_id::Trait;
use crate::causes::diagnoses::Seen;
use crate::causes::explanation::Blame;
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::counters::Counters;
use crate::link::incident::Incident;
use crate::thresholds::{BEGAN_TOGETHER, CLIENTS_STOPPED};
use crate::words::clock;

/// Most lines of a finding.
const MOST: usize = 3;

const ANY: &[Resource] = &[Resource::Cpu, Resource::Memory, Resource::Io];
/// One line for each node and resource.
pub(super) fn lines<'a>(incident: &Incident<'a>, cluster: &Cluster<'a>) -> Vec<String> {
    let mut found = BTreeMap::new();
    for part in &incident.parts {
        let counters = &part.node.evidence.counters;
        let times = part.fault.first().zip(part.fault.last());
        let ages = times.map_or([0.0; 2], |(first, last)| {
            [first, last].map(|at| counters.age(at))
        });
        // A symptom without details does not reopen the question of the fault's cause.
        let id = part.fault.cause().id;
        for seen in part.fault.seen.iter().filter(|of| of.cause.id == id) {
            let resources = resources(seen);
            let node = resources
                .first()
                .and_then(|_| late_node(part.node, seen, cluster));
            let Some(node) = node else {
                continue;
            };
            for shortage in &node.evidence.facts().shortages {
                if resources.contains(&shortage.kind)
                    && covers(shortage, &node.evidence.counters, ages)
                {
                    found.insert((node.name, shortage.kind), (node, shortage));
                }
            }
        }
    }
    found
        .into_values()
        .take(MOST)
        .filter_map(|(node, shortage)| line(node, shortage))
        .collect()
}

/// The resources whose shortage may explain these failures.
fn resources(Seen { symptom, cause, .. }: &Seen) -> &'static [Resource] {
    if cause.blame <= Blame::Nobody {
        return &[];
    }
    // The kernel completes handshakes and acknowledges data without the server's process.
    let needs_process =
        symptom.lookup_cause().is_some() || !symptom.is_cut_off() && !symptom.is_slow();
    if cause.id.has(Trait::SilenceUnexplained) && symptom.lacks_answer() && needs_process {
        return ANY;
    }
    match cause.id {
        id if id.has(Trait::LackOfAnything) => ANY,
        id if id.has(Trait::LackOfCpu) => &[Resource::Cpu],
        id if id.has(Trait::LackOfMemory) => &[Resource::Memory],
        _ => &[],
    }
}

/// The node of the process that is late, if it has answered. `own` has seen the failures.
fn late_node<'a>(
    own: Node<'a>,
    Seen { symptom, cause, .. }: &Seen,
    cluster: &Cluster<'a>,
) -> Option<Node<'a>> {
    let name = if !cause.id.has(Trait::SilenceUnexplained) {
        cause.cause_node.unwrap_or(own.name)
    } else if symptom.is_server_here(own.evidence) {
        own.name
    } else {
        symptom
            .peer_node()
            .or_else(|| cluster.connections.node_of(symptom.called_pod()?))?
    };
    cluster.node(name)
}

/// True if it lasted from the first failure to the last. Nodes are compared by ages, because their clocks may differ.
fn covers(shortage: &Shortage, counters: &Counters, [first, last]: [f64; 2]) -> bool {
    first <= counters.age(shortage.since) + BEGAN_TOGETHER
        && counters.age(shortage.time) <= last + CLIENTS_STOPPED
}

fn line(node: Node, shortage: &Shortage) -> Option<String> {
    let (what, usage) = match shortage.kind {
        Resource::Cpu => (
            "CPU time",
            "all CPUs were busy, with more threads in their queues",
        ),
        Resource::Memory => ("memory", "almost none was available"),
        Resource::Io => (
            "disk I/O",
            "the CPUs often stood idle until a disk answered",
        ),
        Resource::Other => return None,
    };
    let counters = &node.evidence.counters;
    let (since, end) = (clock(*shortage.since, counters.now), *shortage.time);
    let state = if counters.age(end) > CLIENTS_STOPPED {
        format!(
            "was short of {what} from {since} until {}",
            clock(end, counters.now)
        )
    } else {
        format!("has been short of {what} since {since}")
    };
    let evidence = match shortage.waiting {
        Some(share) => format!(
            "processes waited for it up to {:.0} % of the time",
            100.0 * share
        ),
        None => format!("{usage} (inferred: the kernel has no PSI)"),
    };
    Some(format!(
        "node {} {state}, which may be the reason: {evidence}",
        node.name
    ))
}
