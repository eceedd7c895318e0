//! A thread that runs traces. Concurrent traces share the programs and their filters; each has a [`session`] with its own key.

mod budget;
mod packets;
mod session;
mod ways;

use std::{
    sync::{
        Arc, Mutex,
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use tokio::sync::oneshot;
use tracer_model::trace::{Key, LONGEST, MOST_TARGETS, Poll, ROUND, Target, Trace};

pub(super) use self::ways::Names;
use self::{budget::Budget, session::Session};
use super::locks::lock;
use crate::bpf::trace::Probe;

/// Most traces at a time.
const MOST_SESSIONS: usize = 32;
/// A trace ends if its requester has not polled for this long.
const LEASE: Duration = Duration::from_secs(7);
/// How long the agent's own traces last.
const AUTOMATIC: Duration = Duration::from_secs(10);
/// How often the ring is read during a trace.
const READ_INTERVAL: Duration = Duration::from_millis(10);
/// How long a finished trace stays in the snapshot.
const KEPT_FOR: Duration = Duration::from_mins(10);
/// Most finished traces that are kept, and most packets in all of them.
const KEPT_TRACES: usize = 16;
const KEPT_PACKETS: usize = 4096;

/// Finished traces with their end times, the newest first.
type Kept = Arc<Mutex<Vec<(Instant, Trace)>>>;

enum Request {
    Poll(Poll, oneshot::Sender<Result<Trace>>),
    /// The targets of calls that have been getting lost for a while.
    Suggest(Vec<Target>),
}

/// The handle of the tracing thread. The thread ends when this is dropped.
pub struct Traces {
    /// The error is the reason why this agent does not trace.
    requests: Result<SyncSender<Request>, String>,
    kept: Kept,
}

/// A key for a new trace.
pub fn new_key() -> Result<Key> {
    let word = || getrandom::u32().map_err(|why| anyhow!("cannot get random numbers: {why}"));
    Ok(Key([word()?, word()?, word()?, word()?]))
}

impl Traces {
    pub(super) fn start(probe: Result<Probe>, names: Names) -> Self {
        let kept = Kept::default();
        let start = |probe| {
            let (requests, received) = sync_channel(2 * MOST_SESSIONS);
            let tracer = Tracer {
                probe,
                names,
                sessions: Vec::new(),
                budget: Budget::default(),
                kept: kept.clone(),
            };
            let thread = thread::Builder::new().name("tracer-trace".to_owned());
            thread
                .spawn(move || tracer.run(&received))
                .context("cannot start a thread")?;
            Ok(requests)
        };
        Self {
            requests: probe.and_then(start).map_err(|why| format!("{why:#}")),
            kept,
        }
    }

    /// Starts, continues or ends a trace, and returns what it has seen so far.
    pub async fn poll(&self, poll: Poll) -> Result<Trace> {
        let requests = self.requests.as_ref().map_err(|why| anyhow!("{why}"))?;
        let (reply, answer) = oneshot::channel();
        ensure!(
            requests.try_send(Request::Poll(poll, reply)).is_ok(),
            "the agent is busy with other traces"
        );
        answer.await?
    }

    /// Traces these targets if the budget allows it.
    pub fn suggest(&self, targets: Vec<Target>) {
        if let (Ok(requests), false) = (&self.requests, targets.is_empty()) {
            // If the queue is full, the next check suggests the targets again.
            let _ = requests.try_send(Request::Suggest(targets));
        }
    }

    /// The recent traces, the newest first.
    pub(super) fn recent(&self) -> Vec<Trace> {
        let mut kept = lock(&self.kept);
        kept.retain(|(ended, _)| ended.elapsed() < KEPT_FOR);
        kept.iter().map(|(_, trace)| trace.clone()).collect()
    }
}

struct Tracer {
    probe: Probe,
    names: Names,
    sessions: Vec<Session>,
    budget: Budget,
    kept: Kept,
}

impl Tracer {
    fn run(mut self, requests: &Receiver<Request>) {
        loop {
            let request = requests.recv_timeout(if self.sessions.is_empty() {
                Duration::MAX
            } else {
                READ_INTERVAL
            });
            // Read before a poll is answered, so that the answer has all packets up to the poll.
            let records = self.probe.read();
            for session in &mut self.sessions {
                session.note(&records, &mut self.probe);
            }
            match request {
                // If the requester is gone, its lease expires and ends the trace.
                Ok(Request::Poll(poll, reply)) => {
                    let began = Instant::now();
                    drop(reply.send(self.poll(&poll)));
                    // Attaching may take seconds on a busy node. No poll is received in that time, so extend the leases.
                    for session in &mut self.sessions {
                        session.polled += began.elapsed();
                    }
                }
                Ok(Request::Suggest(targets)) => {
                    if let Err(why) = self.start_automatic(&targets) {
                        tracing::warn!("cannot trace: {why:#}");
                    }
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            for session in self
                .sessions
                .iter_mut()
                .filter(|running| running.is_automatic && running.polled.elapsed() >= ROUND)
            {
                (session.round, session.polled) = (session.round + 1, Instant::now());
            }
            self.end(|running| {
                running.is_automatic && running.started.elapsed() > AUTOMATIC
                    || running.polled.elapsed() > LEASE
            });
        }
    }

    fn poll(&mut self, poll: &Poll) -> Result<Trace> {
        ensure!(
            poll.targets.len() <= MOST_TARGETS,
            "a trace has at most {MOST_TARGETS} targets"
        );
        // A user's trace gets the whole ring and all maps, so automatic traces end.
        if self.sessions.iter().any(|running| running.is_automatic) {
            self.budget.interrupt(&poll.targets);
            self.end(|running| running.is_automatic);
        }
        let known = self
            .sessions
            .iter()
            .position(|running| running.key == poll.key);
        if known.is_none() {
            ensure!(
                self.sessions.len() < MOST_SESSIONS,
                "{MOST_SESSIONS} other traces are running"
            );
            self.sessions.push(Session::new(poll.key, false));
        }
        let place = known.unwrap_or(self.sessions.len() - 1);
        let session = &mut self.sessions[place];
        (session.round, session.polled) = (poll.round, Instant::now());
        let trace = if session.started.elapsed() > LONGEST + LEASE {
            Err(anyhow!("a trace lasts at most {} s", LONGEST.as_secs()))
        } else {
            (session.watch(&poll.targets, &mut self.probe, &self.names))
                .and_then(|()| session.trace(&self.probe, &self.names))
        };
        if poll.last || trace.is_err() {
            self.end(|running| running.key == poll.key);
        }
        trace
    }

    fn start_automatic(&mut self, targets: &[Target]) -> Result<()> {
        if !self.sessions.is_empty() || !self.budget.allows(targets, Instant::now()) {
            return Ok(());
        }
        let mut session = Session::new(new_key()?, true);
        let result = session.watch(targets, &mut self.probe, &self.names);
        self.sessions.push(session);
        result
    }

    fn end(&mut self, is_due: impl Fn(&Session) -> bool) {
        for mut session in self.sessions.extract_if(.., |running| is_due(running)) {
            let trace = session.trace(&self.probe, &self.names);
            match session.end(&mut self.probe).and(trace) {
                Ok(trace) if trace.watches.is_empty() => {}
                Ok(trace) => keep(&mut lock(&self.kept), trace),
                Err(why) => tracing::warn!("a trace has failed: {why:#}"),
            }
        }
    }
}

fn keep(kept: &mut Vec<(Instant, Trace)>, trace: Trace) {
    kept.insert(0, (Instant::now(), trace));
    kept.truncate(KEPT_TRACES);
    while kept
        .iter()
        .map(|(_, kept_trace)| kept_trace.packets())
        .sum::<usize>()
        > KEPT_PACKETS
    {
        kept.pop();
    }
}
