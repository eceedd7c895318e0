//! Reads the agent's history: for `tracer why`, and for `tracer history`, which is this node's part of a timeline of
//! `kubectl tracer`.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tracer_diagnosis::timeline::{
    history::History,
    part::{Answer, Question},
};
use tracer_model::history::{FindingHistory, PastObservation};

use crate::{
    client::Client,
    config::{AgentAddr, UsageError},
};

/// The answer to the words of a [`Question`].
pub async fn run(agent: &AgentAddr, words: &[String]) -> Result<Answer> {
    let question = Question::of(words).map_err(UsageError)?;
    let history = read(agent, None).await?;
    let observations = match question.observations() {
        Some((since, limit)) => observations(agent, since, limit).await,
        None => Vec::new(),
    };
    Ok(question.answer(history, observations).map_err(UsageError)?)
}

/// Asks the agent for all that it has: what began before the time that is asked for may not be over by then.
pub(super) async fn read(agent: &AgentAddr, pod: Option<&str>) -> Result<History> {
    let mut path = "/api/v1/findings".to_owned();
    if let Some(pod) = pod {
        path = format!("{path}?pod={}", utf8_percent_encode(pod, NON_ALPHANUMERIC));
    }
    let answer: FindingHistory = match Client::new(agent.clone()).get_json(&path).await {
        Err(error) if error.is_not_found() => Err(anyhow!(
            "the agent at {agent} is too old to know what was wrong before now: upgrade it to tracer {}; \
                 `tracer events --since 1h` shows the failures that it still has",
            env!("CARGO_PKG_VERSION")
        ))?,
        answer => answer?,
    };
    History::new(answer, pod).with_context(|| format!("the agent at {agent} sent a wrong answer"))
}

/// Up to `limit` bytes of the evidence that the agent has kept in this time. A timeline is useful without it.
pub(super) async fn observations(
    agent: &AgentAddr,
    since: Duration,
    limit: usize,
) -> Vec<PastObservation> {
    if limit == 0 {
        return Vec::new();
    }
    let seconds = since.as_secs();
    let path = format!("/api/v1/observations?since={seconds}s&limit={limit}");
    let client = Client::new(agent.clone());
    client.get_json(&path).await.unwrap_or_default()
}
