//! The tools that follow the traced calls. A run counts only if the tool has seen such a call.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde::Serialize;
use serde_json::{Value, json};
use tests::{Agent, http};

use super::load::{Network, Rates};

const POLL: Duration = Duration::from_millis(200);
/// The kernel frees a tool's resources after it has ended. Every run waits this long first.
const SETTLE: Duration = Duration::from_millis(30);

/// What runs beside the agent.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Tool {
    /// Shows the noise: its ratios should be 1.
    Nothing,
    TraceConnects,
    /// Follows open connections too, so it cannot skip packets without a SYN.
    TraceSegments,
}

impl Tool {
    pub const ALL: [Self; 3] = [Self::Nothing, Self::TraceConnects, Self::TraceSegments];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Nothing => "nothing (shows the noise)",
            Self::TraceConnects => "trace of connects",
            Self::TraceSegments => "trace of connects and segments",
        }
    }

    /// Starts it, measures the other traffic, and stops it.
    pub fn measure(self, agent: &Agent, network: &Network) -> Result<Vec<Rates>> {
        let rates = match self {
            Self::Nothing => load(network),
            Self::TraceConnects => with_trace(agent, network, &["connects"]),
            Self::TraceSegments => with_trace(agent, network, &["connects", "segments"]),
        };
        rates.context(self.name())
    }
}

/// The traced call comes last, so a tool that sees it was active until the end.
fn load(network: &Network) -> Result<Vec<Rates>> {
    thread::sleep(SETTLE);
    let rates = network.measure()?;
    network.call()?;
    Ok(rates)
}

fn with_trace(agent: &Agent, network: &Network, kinds: &[&str]) -> Result<Vec<Rates>> {
    static TRACES: AtomicU32 = AtomicU32::new(0);
    let key = [1, 2, 3, TRACES.fetch_add(1, Ordering::Relaxed)];
    let (client, server) = network.traced()?;
    let target = |kind| json!({"kind": kind, "client": client, "server": server});
    let targets: Vec<Value> = kinds.iter().map(target).collect();
    let mut rounds = 0_u32..;
    let mut poll = |last: bool| {
        let request = json!({"key": key, "round": rounds.next(), "targets": targets, "last": last});
        let body = Some(("application/json", &*request.to_string()));
        let answer = http::ask(http::connect(&agent.socket())?, "POST /api/v1/trace", body)?;
        let answer: Value = serde_json::from_str(&answer)?;
        let message = answer["message"].as_str().unwrap_or_default();
        ensure!(message.is_empty(), "the agent cannot trace: {message}");
        Ok(answer)
    };
    poll(false)?;
    let rates = thread::scope(|scope| {
        let (sender, result) = mpsc::channel();
        scope.spawn(move || sender.send(load(network)).ok());
        loop {
            match result.recv_timeout(POLL) {
                Err(RecvTimeoutError::Timeout) => poll(false)?,
                result => return result?,
            };
        }
    })?;
    let answer = poll(true)?;
    let has_ways = answer["ways"].as_array().is_some_and(|of| !of.is_empty());
    ensure!(has_ways, "the trace has not seen the call: {answer}");
    Ok(rates)
}
