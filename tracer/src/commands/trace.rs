//! `tracer trace`: this node's part of a trace, for `kubectl tracer`. It passes each line of standard input to the agent as a poll,
//! and prints the answer as a line. Arguments would put the trace's key into the API server's audit log.

use std::{
    io::{self, BufRead as _, Read as _, Write as _},
    sync::mpsc::sync_channel,
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result};
use tokio::runtime::Runtime;
use tracer_model::trace::Poll;

use crate::{client::Client, config::AgentAddr};

/// More than the polls of the longest trace.
const MAX_INPUT: u64 = 32 << 20;
/// A lost connection may leave standard input open. The agent has ended the trace long before this time.
const IDLE: Duration = Duration::from_secs(15);

/// Ends the trace with the last poll, or with its input.
pub fn run(agent: AgentAddr, runtime: &Runtime) -> Result<()> {
    let (sender, lines) = sync_channel(1);
    thread::spawn(move || {
        io::stdin()
            .lock()
            .take(MAX_INPUT)
            .lines()
            .try_for_each(|line| sender.send(line))
    });
    let (client, mut unfinished) = (Client::new(agent), None);
    while let Ok(line) = lines.recv_timeout(IDLE) {
        let poll: Poll =
            serde_json::from_str(&line?).context("standard input has no poll of a trace")?;
        let trace = runtime.block_on(client.trace(&poll));
        writeln!(io::stdout(), "{}", serde_json::to_string(&trace)?)?;
        if poll.last || trace.message.is_some() {
            return Ok(());
        }
        unfinished = Some(poll);
    }
    if let Some(poll) = unfinished {
        runtime.block_on(client.trace(&Poll { last: true, ..poll }));
    }
    Ok(())
}
