//! Questions to the evidence of a single node.

use tracer_model::directory::Directory;
use tracer_model::question::{Scope, Subject};
use tracer_model::snapshot::{Pod, Snapshot};

use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::{Evidence, Failure};
use crate::judge::{Judgement, Question, explain};
use crate::link::fault::{Scale, Weight, faults};
use crate::render;
use crate::verdict::Verdict;
use crate::words::name;

/// Those of these pods for which, or towards which, something fails.
pub fn reported<'a, 's>(
    snapshot: &'s Snapshot,
    failures: impl IntoIterator<Item = &'a Failure>,
    pods: impl IntoIterator<Item = &'s Pod>,
) -> Vec<&'s Pod> {
    let evidence = Evidence::of(snapshot, Vec::from_iter(failures));
    explain(&evidence, |diagnoses| {
        let fails = |pod: &&Pod| {
            let pod = name(pod);
            let mut seen = diagnoses.pod(&pod);
            seen.retain(|of| of.is_incoming || !of.symptom.is_pod_replaced);
            let faults = faults(&evidence, seen, Scale::Pod(&pod));
            faults.iter().any(|fault| {
                matches!(
                    fault.weight,
                    Weight::Node | Weight::Elsewhere | Weight::Noted
                )
            })
        };
        pods.into_iter().filter(fails).collect()
    })
}

/// Judges one node alone, or a pod of it. `failures`: those that the agent holds, of all pods.
pub fn judge<'a>(
    snapshot: &Snapshot,
    failures: impl IntoIterator<Item = &'a Failure>,
    pod: Option<&Pod>,
) -> Verdict {
    let subject = pod.map_or_else(
        || Subject::Node(snapshot.node.clone()),
        |pod| Subject::Pod(name(pod)),
    );
    let scope = Scope::from_iter([subject]);
    about(
        snapshot,
        failures,
        &scope,
        |cluster, question, judgement| {
            render::verdict::verdict(cluster, question, judgement, (None, Vec::new()))
        },
    )
}

/// The same with the judgement, which `then` gets.
pub(crate) fn about<'a, T>(
    snapshot: &Snapshot,
    failures: impl IntoIterator<Item = &'a Failure>,
    scope: &Scope,
    then: impl FnOnce(&Cluster, &Question, &Judgement) -> T,
) -> T {
    let evidence = &Evidence::of(snapshot, Vec::from_iter(failures));
    let node = Node {
        name: &snapshot.node,
        addresses: &[],
        evidence,
    };
    let (question, directory) = (
        Question {
            scope,
            home: Some(node),
        },
        Directory::default(),
    );
    let cluster = Cluster::of(vec![node], None, true, (scope, &directory));
    crate::judge::judge(&cluster, &question, |of| then(&cluster, &question, of))
}
