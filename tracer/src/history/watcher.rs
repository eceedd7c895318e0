//! The thread that looks once a second whether something is wrong, and writes the history.

use std::{
    sync::{
        Arc,
        mpsc::{Receiver, RecvTimeoutError, Sender, channel},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result};
use tracer_collector::{
    aggregate::{Figures, pressure::PressureState},
    engine::Engine,
    export::{assessment::Assessment, report::NodeReport},
    host::clock::thread_time,
    sys,
};
use tracer_diagnosis::{evidence::Evidence, judge::explain, query::tracing::lasting_targets};
use tracer_model::facts::NameFacts;

use super::{
    assessment::assess,
    failed,
    failures::Failures,
    journal::History,
    observations::Observations,
    observer::Observer,
    pace::{self, Pace},
    schedule::{Failing, Schedule},
    store::{Store, Unsaved},
};

/// How often the thread looks.
const INTERVAL: Duration = Duration::from_secs(1);
/// After a look, this many times its CPU time passes until the next. So the thread takes at most 1 % of one CPU, unless
/// a look takes more than 50 ms.
const PAUSE_FACTOR: u32 = 100;
/// The same after a look at [`MANY_EVENTS`]: the node is in an outage, and needs its CPUs.
const OUTAGE_PAUSE_FACTOR: u32 = 300;
/// The longest pause.
const LONGEST: Duration = Duration::from_secs(5);

/// A look at so many events frees megabytes, which the allocator would keep.
const MANY_EVENTS: usize = 2_000;

/// The running thread.
pub struct Watcher {
    history: Arc<History>,
    requests: Sender<Request>,
    thread: JoinHandle<()>,
}

enum Request {
    /// Somebody waits for current findings, until the sender is dropped.
    Look(Sender<()>),
    Stop,
}

/// Reads the history for a question.
#[derive(Clone)]
pub struct Asker {
    history: Arc<History>,
    requests: Sender<Request>,
}

impl Asker {
    /// The history after a recent look. Blocks for that look.
    pub fn current(&self) -> &History {
        let (done, wait) = channel();
        // Without the thread the request is dropped, and `done` with it.
        let _ = self.requests.send(Request::Look(done));
        let _ = wait.recv_timeout(pace::INTERVAL);
        &self.history
    }
}

impl Watcher {
    /// Starts the thread. The history goes on with what the store has of an earlier agent.
    pub fn start(
        engine: Arc<Engine>,
        mut store: Store,
        observations: Arc<Observations>,
    ) -> Result<Self> {
        let earlier = store.load(engine.node());
        if let Some(past) = store.load_past(engine.node()) {
            *engine.past() = past;
        }
        if earlier.is_none() {
            observations.clear();
        }
        let history = Arc::new(History::new(engine.node(), earlier));
        engine.show_onsets(history.onsets());
        let watched = Arc::clone(&history);
        let (requests, received) = channel();
        let thread = thread::Builder::new()
            .name("tracer-history".to_owned())
            .spawn(move || watch(&engine, (&watched, &observations), store, &received))
            .context("cannot start a thread")?;
        Ok(Self {
            history,
            requests,
            thread,
        })
    }

    /// What the thread writes.
    pub fn history(&self) -> Arc<History> {
        Arc::clone(&self.history)
    }

    /// A handle with which the API requests a look.
    pub fn asker(&self) -> Asker {
        Asker {
            history: self.history(),
            requests: self.requests.clone(),
        }
    }

    /// Ends the thread after a last look.
    pub fn stop(self) {
        // It fails only if the thread has ended.
        let _ = self.requests.send(Request::Stop);
        if self.thread.join().is_err() {
            tracing::error!("the history's thread ended badly");
        }
    }
}

fn watch(
    engine: &Engine,
    (history, observations): (&History, &Observations),
    mut store: Store,
    requests: &Receiver<Request>,
) {
    let window = engine.report().agent.window;
    let mut failures = Failures::new(engine.follow(Some(window)), window);
    let mut observer = Observer::default();
    let has_all_calls = engine.counts_calls();
    let take_failed_calls = || {
        let calls = engine.past().take_failed();
        history.add_failed(failed::of_table(calls, has_all_calls));
    };
    let mut schedule = Schedule::default();
    let mut pace = Pace::new(Instant::now());
    let (mut next, mut was_wrong) = (Instant::now() + INTERVAL, false);
    loop {
        let (waiting, is_last) =
            match requests.recv_timeout(next.saturating_duration_since(Instant::now())) {
                Ok(Request::Look(waiting)) => (Some(waiting), false),
                Err(RecvTimeoutError::Timeout) => (None, false),
                Ok(Request::Stop) | Err(RecvTimeoutError::Disconnected) => (None, true),
            };
        // Questions must not make the thread work more than it does after news.
        if waiting.is_some() && Instant::now() < next && !pace.is_stale(Instant::now()) {
            continue;
        }
        if !is_last {
            engine.catch_up();
        }
        let start = Instant::now();
        next = start + INTERVAL;
        pace.note(
            start,
            &engine.report(),
            failures.update(start),
            engine.last_news(),
        );
        store.note_look(history.now());
        take_failed_calls();
        let begins_slot = !is_last && schedule.begins_slot(SystemTime::now());
        let is_wanted = waiting.is_some() || !was_wrong || history.is_settling();
        if !is_last && !begins_slot && !pace.is_due(start, window, is_wanted) {
            continue;
        }
        pace.note_look(start);
        let began = thread_time();
        was_wrong = is_wrong(&engine.report()) || failures.are_recent();
        let report = if was_wrong && !is_last {
            engine.recent_report()
        } else {
            engine.report()
        };
        let mut looked_at = 0;
        let mut failing = None;
        let (found, assessment) = if was_wrong {
            let snapshot = engine.snapshot_of(&report);
            // A snapshot reads the counters again.
            take_failed_calls();
            let failures = failures.all();
            looked_at = failures.len();
            failing = begins_slot.then(|| Failing::of_drops(&failures));
            let evidence = &Evidence::of(&snapshot, &failures);
            explain(evidence, |diagnoses| {
                let assessment = assess(evidence, diagnoses, |address| engine.peer_name(address));
                engine
                    .traces()
                    .suggest(lasting_targets(evidence, diagnoses));
                let (found, failed) = observer.observe(evidence, diagnoses);
                history.add_failed(failed);
                (found, assessment)
            })
        } else {
            (Vec::new(), Assessment::default())
        };
        engine.show_assessment(assessment);
        let is_new = (!found.is_empty() || history.lasts()) && history.update(found);
        engine.show_findings(history.shown());
        let onsets = history.onsets();
        let failing = failing.map(|of| of.with(&onsets));
        engine.show_onsets(onsets);
        drop(waiting);
        let trim = || {
            if looked_at >= MANY_EVENTS {
                sys::trim_memory();
            }
        };
        // Also before an observation, so that the peaks of both do not add up.
        trim();
        let due = failing.and_then(|failing| schedule.due(failing));
        // The history is saved before the observation, because the next agent discards observations without a history.
        let unsaved = match (is_last, is_new) {
            (true, _) => Unsaved::Shutdown,
            (_, true) => Unsaved::Entry,
            _ if history.lasts() => Unsaved::Figures,
            _ => Unsaved::Nothing,
        };
        store.save(unsaved, |max_age| history.to_bytes(max_age));
        store.save_past(unsaved, || engine.past().to_bytes(engine.node()));
        if let Some(time) = due {
            let recording = engine.recording();
            if let Err(error) = recording.and_then(|of| observations.keep(time, of)) {
                tracing::debug!("cannot keep an observation: {error:#}");
            }
            trim();
        }
        let factor = if looked_at >= MANY_EVENTS {
            OUTAGE_PAUSE_FACTOR
        } else {
            PAUSE_FACTOR
        };
        next = Instant::now()
            + (thread_time().saturating_sub(began) * factor).clamp(INTERVAL, LONGEST);
        if is_last {
            break;
        }
    }
}

/// True if something has failed in the window, or a table or a name warns.
fn is_wrong(report: &NodeReport) -> bool {
    let fails = |figures: &Figures| figures.failing_kinds() > 0;
    let mut tables = report.tables.iter();
    fails(&report.figures.total)
        || report.figures.owners.values().any(fails)
        || warns(&report.names.facts)
        || tables.any(|table| table.pressure != PressureState::Normal)
        || pace::is_conntrack_nearly_full(report)
}

/// A DNS server always has samples of its queries, so those count only if some have failed.
fn warns(names: &NameFacts) -> bool {
    let NameFacts {
        missing,
        captures,
        detours,
        answering,
        wrong_addresses,
        queries,
        paths,
    } = names;
    !missing.is_empty()
        || !captures.is_empty()
        || !detours.is_empty()
        || !answering.is_empty()
        || !wrong_addresses.is_empty()
        || !paths.is_empty()
        || queries.iter().any(|of| of.failed() > 0)
}
