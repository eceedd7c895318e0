//! Where snapshots and events come from: an agent's API, or the engine in this process.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tracer_collector::engine::Engine;
use tracer_collector::export::events::Follower;
use tracer_model::snapshot::Snapshot;

use crate::client::{Client, Lines};

/// A source of snapshots and events. Clones use the same agent or engine.
pub trait Source: Clone + Send + Sync + 'static {
    /// Returns the current figures.
    fn snapshot(&mut self) -> impl Future<Output = anyhow::Result<Snapshot>> + Send;
    /// Returns the failures of this time range, then the new ones.
    fn events(&mut self, since: Duration) -> impl Future<Output = anyhow::Result<Stream>> + Send;
    /// Undoes what creating the source changed on the node.
    fn stop(self) -> impl Future<Output = ()> + Send;
    /// True if this process traces.
    fn in_process(&self) -> bool;
}

/// An agent's API.
#[derive(Clone)]
pub(super) struct Agent(pub Client);

impl Source for Agent {
    async fn snapshot(&mut self) -> anyhow::Result<Snapshot> {
        Ok(self.0.get_json("/api/v1/snapshot").await?)
    }

    async fn events(&mut self, since: Duration) -> anyhow::Result<Stream> {
        let path = format!("/api/v1/events?since={}ms", since.as_millis());
        Ok(Stream::Agent(self.0.stream_lines(&path).await?))
    }

    async fn stop(self) {}

    fn in_process(&self) -> bool {
        false
    }
}

/// The engine in this process.
impl Source for Arc<Engine> {
    async fn snapshot(&mut self) -> anyhow::Result<Snapshot> {
        let engine = Arc::clone(self);
        tokio::task::spawn_blocking(move || engine.snapshot_now()).await?
    }

    async fn events(&mut self, since: Duration) -> anyhow::Result<Stream> {
        Ok(Stream::Engine(VecDeque::new(), self.follow(Some(since))))
    }

    async fn stop(self) {
        Engine::stop(self).await;
    }

    fn in_process(&self) -> bool {
        true
    }
}

/// Events, one JSON object a line.
pub enum Stream {
    /// From an agent's API.
    Agent(Lines),
    /// From the engine in this process, with the lines that were read but not yet returned.
    Engine(VecDeque<String>, Follower),
}

impl Stream {
    /// Returns the next line; `None` at the end. Cancelling this loses nothing.
    pub async fn next(&mut self) -> anyhow::Result<Option<String>> {
        match self {
            Self::Agent(lines) => Ok(lines.next().await?),
            Self::Engine(read, follower) => loop {
                if let Some(line) = read.pop_front() {
                    return Ok(Some(line));
                }
                let batch = follower.next().await;
                if batch.missed > 0 {
                    // The same line as from the API.
                    let missed = serde_json::json!({"kind": "missed", "count": batch.missed});
                    read.push_back(missed.to_string());
                }
                read.extend(batch.lines());
            },
        }
    }
}
