//! Gets the evidence for `tracer why` from the agent.

use std::time::{Duration, Instant};

use anyhow::Result;
use tracer_diagnosis::{
    Verdict,
    query::node_recording,
    timeline::{complaint::PastComplaint, history::History},
};
use tracer_model::snapshot::Snapshot;

use crate::{
    client::Client,
    commands::{
        fetch::{LATE, PATIENCE, fetch, fetch_all},
        history, look,
    },
    config::WhyConfig,
};

/// Asks the agent, and judges. If it is too slow, the verdict is made from the events that have arrived, and says so.
pub(super) async fn verdict(config: &WhyConfig) -> Result<Verdict> {
    let (agent, pod, trace) = (&config.agent, config.pod.as_ref(), config.trace);
    let (client, deadline) = (
        Client::new(agent.clone()),
        trace.map(|time| Instant::now() + time),
    );
    let gather = async || {
        // A complaint may select calls that no rule needs.
        let mut fetched = if config.complaint.is_empty() {
            fetch(&client, PATIENCE).await?
        } else {
            fetch_all(&client, PATIENCE).await?
        };
        if let Some(looks) = look::for_verdict(&client, &mut fetched.recording, pod).await {
            fetched.recording.snapshot.node_facts.add_looks(looks);
        }
        anyhow::Ok(fetched)
    };
    let mut fetched = gather().await?;
    while trace != Some(Duration::ZERO)
        && !super::trace::add(&client, &mut fetched.recording, pod, deadline).await?
    {
        fetched = gather().await?;
    }
    let mut verdict = config.complaint.verdict_on_node(&fetched.recording, pod)?;
    if !fetched.is_complete {
        let unknown =
            format!("the causes of the latest failures, and whether a fault is over: {LATE}");
        (verdict.is_complete, verdict.gaps) = (false, Some(LATE.to_owned()));
        verdict.blind_spots.push(unknown.clone());
        verdict.unknown.push(unknown);
    }
    Ok(verdict)
}

/// The complaint for a timeline, with what matches it now. A timeline is useful without that.
pub(super) async fn past_complaint(config: &WhyConfig) -> PastComplaint {
    let (complaint, mut present) = (config.complaint.clone(), None);
    if !complaint.is_empty()
        && let Ok(fetched) = fetch_all(&Client::new(config.agent.clone()), PATIENCE).await
        && let Ok(verdict) = complaint.verdict_on_node(&fetched.recording, config.pod.as_ref())
    {
        present = verdict.sentences.into_iter().next();
    }
    PastComplaint { complaint, present }
}

/// The history of the node, or of the pod.
pub(super) async fn history(config: &WhyConfig) -> Result<History> {
    let pod = config.pod.as_ref();
    let pod = pod.map(|pod| format!("{}/{}", pod.namespace, pod.name));
    let history = history::read(&config.agent, pod.as_deref()).await?;
    // A name with a typing error has no history either.
    if let Some(pod) = config.pod.as_ref().filter(|_| history.findings.is_empty()) {
        let client = Client::new(config.agent.clone());
        let snapshot: Snapshot = client.get_json("/api/v1/snapshot").await?;
        node_recording::find(&snapshot, pod)?;
    }
    Ok(history)
}
