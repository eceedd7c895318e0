//! Makes the agent look at the addresses of failing calls: for `kubectl tracer` as `tracer look`, and before `tracer why` judges or
//! `tracer record` saves.

use std::mem;

use anyhow::{Result, ensure};
use tracer_diagnosis::{Answer, Answers};
use tracer_model::{
    facts::{LookTarget, MOST_LOOKS, NodeFacts},
    observation::Observation,
    question::{PodName, Scope, Subject},
    recording::Recording,
};

use crate::{client::Client, config::AgentAddr, config::UsageError};

/// Returns the facts as one line of JSON.
pub async fn run(agent: AgentAddr, targets: &[LookTarget]) -> Result<String> {
    ensure!(
        targets.len() <= MOST_LOOKS,
        UsageError(format!("look: at most {MOST_LOOKS} targets"))
    );
    let facts = Client::new(agent).look(targets).await?;
    Ok(serde_json::to_string(&facts)? + "\n")
}

/// Moves a recording's evidence into a question about its node, or about a pod. [`restore`] moves it back.
pub(super) fn question(recording: &mut Recording, pod: Option<&PodName>) -> Answers {
    let subject = pod.map_or_else(
        || Subject::Node(recording.snapshot.node.clone()),
        |pod| Subject::Pod(format!("{}/{}", pod.namespace, pod.name)),
    );
    let observation = Observation {
        snapshot: mem::take(&mut recording.snapshot),
        events: mem::take(&mut recording.events),
        ..Observation::default()
    };
    Answers {
        scope: Scope::from_iter([subject]),
        observations: vec![Answer::of(observation)],
        ..Answers::default()
    }
}

pub(super) fn restore(recording: &mut Recording, mut answers: Answers) {
    let observation = answers.observations.swap_remove(0).observation;
    (recording.snapshot, recording.events) = (observation.snapshot, observation.events);
}

/// The facts that the verdict on a recording lacks. `None` if it needs none, or if the agent gives none: it may be older, or be
/// asked over TCP.
pub(super) async fn for_verdict(
    client: &Client,
    recording: &mut Recording,
    pod: Option<&PodName>,
) -> Option<NodeFacts> {
    let answers = question(recording, pod);
    let targets = answers
        .next_steps()
        .looks
        .remove(&answers.observations[0].name);
    restore(recording, answers);
    client.look(&targets?).await.ok()
}
