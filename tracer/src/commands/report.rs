//! `tracer report`: this node's part of a question about several nodes, for `kubectl tracer`.

use std::time::Duration;

use anyhow::Result;
use tracer_diagnosis::{Answer, Answers, Lead};
use tracer_model::{observation::Observation, question::Scope, text::printable};

use crate::{
    client::Client, commands::fetch::fetch_recent, config::AgentAddr,
    engine::node_facts::nodes_with_unfinished_transfers,
};

/// How long the events may take. Those that have arrived by then are enough: the node has a deadline.
const PATIENCE: Duration = Duration::from_secs(2);
/// Most leads from the findings.
const MOST_LEADS: usize = 8;

/// Asks the agent. Returns the line of the observation, of at most `limit` bytes, and a line for each lead.
pub async fn run(agent: AgentAddr, scope: Scope, limit: usize) -> Result<String> {
    let fetched = fetch_recent(&Client::new(agent), PATIENCE).await?;
    let observation = Observation::of(fetched.recording, &scope, limit);
    let mut lines = vec![observation.to_line()];
    let answers = Answers {
        scope,
        observations: vec![Answer::of(observation)],
        ..Answers::default()
    };
    let mut leads = answers.leads();
    leads.truncate(MOST_LEADS);
    if !answers.scope.asks_all_nodes() {
        leads.extend(
            nodes_with_unfinished_transfers()
                .into_iter()
                .map(Lead::Address),
        );
    }
    lines.extend(leads.iter().map(|lead| match lead {
        Lead::Node(node) => format!("ask node {}", printable(node)),
        Lead::Pod(pod) => format!("ask pod {}", printable(pod)),
        Lead::Service(service) => format!("ask service {}", printable(service)),
        Lead::Address(address) => format!("ask address {address}"),
    }));
    Ok(lines.join("\n") + "\n")
}
