//! Traces the calls that this node loses, before `tracer why` judges.

use std::{
    io::{self, IsTerminal as _, Write as _},
    time::{Duration, Instant},
};

use anyhow::Result;
use tokio::time::{sleep, timeout_at};
use tracer_collector::engine::traces::new_key;
use tracer_diagnosis::query::tracing::{Tracing, WAITING, lost_calls};
use tracer_model::{
    question::PodName,
    recording::Recording,
    trace::{ROUND, Trace},
};

use crate::{client::Client, commands::look};

/// How often the agent is asked while no call has failed yet.
const WAIT: Duration = Duration::from_secs(1);

/// A line on a terminal. Dropping it erases the line.
#[derive(Default)]
pub(super) struct Progress(usize);

impl Progress {
    fn show(&mut self, line: &str) {
        if io::stderr().is_terminal() {
            self.0 = self.0.max(line.len());
            // The verdict does not need stderr.
            let _ = write!(io::stderr(), "\r{line:0$}\r", self.0);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.0 > 0 {
            self.show("");
        }
    }
}

/// Adds a trace to the recording if calls are being lost. False if the user's `deadline` leaves time to wait for a first failure.
pub(super) async fn add(
    client: &Client,
    recording: &mut Recording,
    pod: Option<&PodName>,
    deadline: Option<Instant>,
) -> Result<bool> {
    let node = recording.snapshot.node.clone();
    let mut answers = look::question(recording, pod);
    let (calls, mut progress) = (
        lost_calls(&answers, deadline.is_some()),
        Progress::default(),
    );
    if !calls.is_empty() {
        let mut tracing = Tracing::new(new_key()?, calls, deadline);
        loop {
            let answer = timeout_at(
                (tracing.deadline() + WAIT).into(),
                client.trace(&tracing.poll(&node)),
            )
            .await;
            tracing.take(&node, answer.unwrap_or_else(|_| Trace::of_late_agent()));
            if !tracing.next_round(&answers) {
                break;
            }
            progress.show(&tracing.progress());
            sleep(ROUND).await;
        }
        tracing.finish(&mut answers);
    } else if deadline.is_some_and(|end| Instant::now() + WAIT < end)
        && !answers.has_present_failures()
    {
        progress.show(WAITING);
        sleep(WAIT).await;
        return Ok(false);
    }
    look::restore(recording, answers);
    Ok(true)
}
