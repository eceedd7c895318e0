//! `tracer watch`: this node's part of `kubectl tracer top`. It passes each line of standard input to the agent, and prints the
//! answer. So one process serves all refreshes of a view.

use std::{
    io::{self, BufRead as _, Read as _, Write as _},
    sync::mpsc::sync_channel,
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow};
use tokio::runtime::Runtime;
use tracer_model::watch::Request;

use crate::{
    agent::{report::Question, watch::PATH},
    client::Client,
    config::AgentAddr,
};

/// Most bytes of a request.
const LONGEST_LINE: u64 = 64 << 10;
/// A lost connection may leave standard input open. The plugin sends a line at least every 20 s.
const IDLE: Duration = Duration::from_mins(2);

/// Ends with its input.
pub fn run(agent: AgentAddr, runtime: &Runtime) -> Result<()> {
    let (sender, lines) = sync_channel(1);
    thread::spawn(move || {
        loop {
            let mut line = String::new();
            let read = io::stdin().lock().take(LONGEST_LINE).read_line(&mut line);
            if matches!(read, Ok(0)) || sender.send(read.map(|_| line)).is_err() {
                return;
            }
        }
    });
    // The plugin decides how long a node may take.
    let client = Client::new(agent).with_patience(IDLE);
    while let Ok(line) = lines.recv_timeout(IDLE) {
        let line = line.context("cannot read standard input")?;
        if line.trim().is_empty() {
            continue;
        }
        let request = serde_json::from_str(&line).context("standard input has no request")?;
        let answer = runtime.block_on(client.get_text(&path(request)?))?;
        writeln!(io::stdout(), "{}", answer.trim_end())?;
    }
    Ok(())
}

fn path(request: Request) -> Result<String> {
    let Request::Report {
        subjects,
        limit,
        pods,
    } = request
    else {
        return Ok("/api/v1/snapshot".to_owned());
    };
    let subjects: Result<_, String> = subjects.iter().map(|word| word.parse()).collect();
    let subjects = subjects.map_err(|why| anyhow!("subject: {why}"))?;
    let query = Question { subjects, limit }.to_query();
    Ok(format!("{PATH}?{query}&pods={pods}"))
}
