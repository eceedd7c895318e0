//! A command that keeps running in an agent's pod, and its output line by line.

use std::{mem, time::Duration};

use tokio::time::timeout;
use tracer_model::{nodes::NoAnswer, watch::Request};

use crate::{
    api::{
        Api,
        exec::{Event, Input, Output, PodName, Session},
    },
    ask::requests::{Failure, stdout},
};

/// After so much silence, an empty line keeps the command running and the connection open.
const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// Most of stderr that is kept.
const MAX_STDERR: usize = 4096;

/// What a command has printed next.
pub enum Next {
    Line(String),
    Exit(Output),
}

/// See the module.
pub struct Link {
    session: Session,
    /// Output that was not returned yet.
    pending: Vec<u8>,
    /// So many of its bytes have no line end.
    searched: usize,
    stderr: Vec<u8>,
}

impl Link {
    /// Starts `tracer ARGUMENTS`.
    pub async fn open(
        api: &Api,
        pod: &PodName,
        arguments: &[String],
        patience: Duration,
    ) -> Result<Self, Failure> {
        let start = Session::start(api, pod, arguments, Input::Pipe);
        Ok(Self {
            session: timeout(patience, start)
                .await
                .map_err(|_| late(patience))??,
            pending: Vec::new(),
            searched: 0,
            stderr: Vec::new(),
        })
    }

    /// Starts `tracer watch`.
    pub async fn watch(api: &Api, pod: &PodName, patience: Duration) -> Result<Self, Failure> {
        Self::open(api, pod, &["watch".to_owned()], patience).await
    }

    pub async fn send(&mut self, request: &Request) {
        let line = serde_json::to_string(request).expect("a request is JSON") + "\n";
        self.session.write(line.as_bytes()).await;
    }

    /// The next line of at most `limit` bytes, or the end. It can be cancelled without losing any.
    pub async fn next(&mut self, limit: usize) -> Result<Next, Failure> {
        loop {
            let mut new = self.pending[self.searched..].iter();
            let end = new
                .position(|byte| *byte == b'\n')
                .map(|at| self.searched + at);
            if end.unwrap_or(self.pending.len()) > limit {
                return Err(Failure::Final(NoAnswer::TooLarge));
            }
            if let Some(end) = end {
                let line = String::from_utf8_lossy(&self.pending[..end]).into_owned();
                (self.pending, self.searched) = (self.pending.split_off(end + 1), 0);
                return Ok(Next::Line(line));
            }
            self.searched = self.pending.len();
            let Ok(event) = timeout(KEEP_ALIVE, self.session.next()).await else {
                self.session.write(b"\n").await;
                continue;
            };
            match event? {
                Event::Stdout(bytes) => self.pending.extend_from_slice(&bytes),
                Event::Stderr(bytes) => {
                    let free = MAX_STDERR - self.stderr.len();
                    self.stderr.extend(bytes.iter().take(free));
                }
                Event::Exit(code) => {
                    return Ok(Next::Exit(Output {
                        code,
                        stdout: String::new(),
                        stderr: self.take_stderr(),
                    }));
                }
            }
        }
    }

    /// The same for a command that should not end.
    pub async fn line(&mut self, limit: usize) -> Result<String, Failure> {
        match self.next(limit).await? {
            Next::Line(line) => Ok(line),
            Next::Exit(output) => Err(stdout(output)
                .err()
                .unwrap_or_else(|| Failure::Passing(NoAnswer::Failed("tracer has ended".into())))),
        }
    }

    /// Waits for something else, while the command has nothing to answer.
    pub async fn idle(&mut self, until: impl Future) -> Result<(), Failure> {
        tokio::select! {
            _ = until => Ok(()),
            line = self.line(MAX_STDERR) => line.and(Err(Failure::Final(NoAnswer::Malformed))),
        }
    }

    /// What the command has logged since the last call.
    pub fn take_stderr(&mut self) -> String {
        String::from_utf8_lossy(&mem::take(&mut self.stderr)).into_owned()
    }
}

/// The failure of a node that has not answered in this time.
pub fn late(waited: Duration) -> Failure {
    Failure::Passing(NoAnswer::Late {
        seconds: waited.as_secs(),
    })
}
