//! What is wrong now: the verdict on the recording of one node.

use anyhow::{anyhow, bail};

use crate::{Verdict, evidence::Failure, judge, words};
use tracer_model::{
    question::PodName,
    recording::Recording,
    snapshot::{Pod, Snapshot},
    text::printable,
    typo,
};

/// Judges the node, or one pod of it.
pub fn verdict(recording: &Recording, pod: Option<&PodName>) -> anyhow::Result<Verdict> {
    let snapshot = &recording.snapshot;
    let failures: Vec<Failure> = recording.events.iter().map(Failure::of).collect();
    let Some(asked) = pod else {
        return Ok(judge(snapshot, &failures, None));
    };
    // A server that no packet reaches has no figures, nor has a pod above `--max-pods`. Events still name them.
    let bare = Pod {
        namespace: asked.namespace.clone(),
        pod: asked.name.clone(),
        ..Pod::default()
    };
    match find(snapshot, asked) {
        Ok(pod) => Ok(judge(snapshot, &failures, Some(pod))),
        Err(unknown) => {
            let verdict = judge(snapshot, &failures, Some(&bare));
            let name = words::name(&bare);
            let is_named = verdict.findings.iter().any(|f| f.pods.contains(&name));
            let has_flows = snapshot.flows.iter().any(|of| of.pod == name);
            let is_new = snapshot
                .new_pods
                .iter()
                .any(|of| of.namespace == asked.namespace && of.pod == asked.name);
            (has_flows
                || is_new && verdict.proof.is_some()
                || is_named && !verdict.has_no_fault()
                || snapshot.node_facts.sandboxes.contains(&name))
            .then_some(verdict)
            .ok_or(unknown)
        }
    }
}

/// The pod, or an error that names the likeliest ones.
pub fn find<'a>(snapshot: &'a Snapshot, asked: &PodName) -> anyhow::Result<&'a Pod> {
    let PodName { namespace, name } = asked;
    let found = snapshot
        .pods
        .iter()
        .find(|pod| pod.namespace == *namespace && pod.pod == *name);
    if let Some(pod) = found {
        return Ok(pod);
    }
    let similar = typo::closest(name, snapshot.pods.iter().map(|pod| &pod.pod));
    let near: Vec<String> = snapshot
        .pods
        .iter()
        .filter(|pod| {
            pod.pod.contains(&**name) || name.contains(&*pod.pod) || similar == Some(&pod.pod)
        })
        .take(3)
        .map(|pod| printable(&words::name(pod)).into_owned())
        .collect();
    let node = printable(&snapshot.node);
    if near.is_empty() {
        bail!(
            "no pod {namespace}/{name} has had traffic on node {node} since tracer began to count: \
             is it on this node? `tracer top --once` lists those that had"
        );
    }
    Err(anyhow!(
        "no pod {namespace}/{name} has had traffic on node {node}; did you mean {}?",
        near.join(" or ")
    ))
}
