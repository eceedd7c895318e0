//! The history of one node: what is wrong, what was, and when no agent watched.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::Result;
use tokio::sync::broadcast;
use tracer_collector::export::findings::OpenFinding;
use tracer_diagnosis::notice::PodNotice;
use tracer_model::{
    facts::Onset,
    history::{Change, Entry, FindingHistory},
};

use super::{
    archive::Archive,
    clock::{Clock, Moment},
    failed::Failed,
    labels, log,
    observed::Observed,
    record::Record,
    saved::{self, Head},
    store::SavedHistory,
    tracker::Tracker,
};

/// Gaps that are kept.
const GAPS: usize = 1000;
/// Entries that a slow subscriber may be behind.
const BACKLOG: usize = 256;

/// The history of one node. The watcher writes it, and the API reads it.
#[derive(Debug)]
pub struct History {
    node: String,
    state: Mutex<State>,
    new_entries: broadcast::Sender<Arc<Entry>>,
    /// Held by the answer that is made, because all records take many times the memory of the compressed ones.
    answering: Mutex<()>,
}

#[derive(Debug)]
struct State {
    clock: Clock,
    tracker: Tracker,
    archive: Archive,
    /// When the first agent began to watch.
    began: Moment,
    /// Times in which no agent watched.
    gaps: Vec<(Moment, Moment)>,
}

impl History {
    /// Of this node: goes on with what an earlier agent left.
    pub fn new(node: &str, earlier: Option<SavedHistory>) -> Self {
        let mut clock = match &earlier {
            Some(earlier) => Clock::new().resumed(earlier.head.written),
            None => Clock::new(),
        };
        let now = clock.now();
        let mut gaps = Vec::new();
        if let Some(earlier) = &earlier {
            gaps.clone_from(&earlier.head.gaps);
            gaps.push((earlier.seen, now));
            let excess = gaps.len().saturating_sub(GAPS);
            gaps.drain(..excess);
        }
        let state = match earlier {
            Some(SavedHistory { head, archive, .. }) => State {
                clock,
                tracker: Tracker::restore(head.last_finding, head.open, now),
                archive,
                began: head.began,
                gaps,
            },
            None => State {
                clock,
                tracker: Tracker::new(now),
                archive: Archive::default(),
                began: now,
                gaps,
            },
        };
        Self {
            node: node.to_owned(),
            state: Mutex::new(state),
            new_entries: broadcast::Sender::new(BACKLOG),
            answering: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// New entries as they are recorded. A subscriber that is too slow misses some, and learns how many.
    pub fn subscribe(&self) -> broadcast::Receiver<Arc<Entry>> {
        self.new_entries.subscribe()
    }

    /// The last entry of each finding that lasts.
    pub fn open(&self) -> Vec<Entry> {
        let state = self.state();
        let open = state.tracker.open();
        open.map(|record| state.dated(record.clone())).collect()
    }

    /// The notices of all findings. Each with true if its finding still fails, so long after its first failure.
    pub fn notices(&self, long: Duration) -> Vec<(PodNotice, bool)> {
        let mut state = self.state();
        let now = state.clock.now();
        state.tracker.notices(now, long)
    }

    /// True if a new finding needs further looks soon.
    pub fn is_settling(&self) -> bool {
        self.state().tracker.is_settling()
    }

    /// True if a finding with the state `fails` or `sick` has this pod now.
    pub fn affects(&self, pod: &str) -> bool {
        self.state().tracker.affects(pod)
    }

    /// The findings that last, for the metrics.
    pub fn shown(&self) -> Vec<OpenFinding> {
        labels::of_open(&self.state().tracker)
    }

    /// When the findings that last began, for verdicts.
    pub fn onsets(&self) -> Vec<Onset> {
        let state = self.state();
        state.tracker.onsets(&state.clock)
    }

    /// The moment that it is now.
    pub fn now(&self) -> Moment {
        self.state().clock.now()
    }

    /// True if a finding lasts.
    pub fn lasts(&self) -> bool {
        !self.state().tracker.is_empty()
    }

    /// For the next agent. Leaves out what is older than `max_age`, except the findings that last.
    pub fn to_bytes(&self, max_age: Option<Duration>) -> Result<Vec<u8>> {
        let (head, mut archive) = {
            let mut state = self.state();
            let (last_finding, open) = state.tracker.saved();
            let head = Head {
                node: self.node.clone(),
                written: state.clock.now(),
                began: state.began,
                gaps: state.gaps.clone(),
                last_finding,
                open,
                ..Head::default()
            };
            (head, state.archive.clone())
        };
        if let Some(max_age) = max_age {
            archive.drop_old(|at| head.written.since(at) > max_age);
        }
        saved::to_bytes(head, &archive)
    }

    /// Takes new failures. The next update gives them to their findings.
    pub fn add_failed(&self, failed: Vec<Failed>) {
        let mut state = self.state();
        let now = state.clock.now();
        state.tracker.add_failed(now, failed);
    }

    /// Records what is new. True if there is a new entry.
    pub fn update(&self, observed: Vec<Observed>) -> bool {
        let mut state = self.state();
        let now = state.clock.now();
        let State {
            clock,
            tracker,
            archive,
            ..
        } = &mut *state;
        let records = tracker.update(now, clock, observed);
        for record in &records {
            archive.push(record.clone());
        }
        let entries: Vec<Entry> = records
            .into_iter()
            .map(|record| state.dated(record))
            .collect();
        drop(state);
        let is_new = !entries.is_empty();
        for entry in entries {
            log::finding(&entry);
            // Nobody may listen.
            let _ = self.new_entries.send(entry.into());
        }
        is_new
    }

    /// The entries of the last `since`, or all; of a pod (`NS/NAME`), or of all. Takes some milliseconds.
    pub fn answer(&self, since: Option<Duration>, pod: Option<&str>) -> FindingHistory {
        let _one_at_a_time = self
            .answering
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let (now, archive, mut records, affecting, mut answer) = {
            let mut state = self.state();
            let now = state.clock.now();
            let dropped = state.archive.dropped();
            let answer = FindingHistory {
                node: self.node.clone(),
                time: state.clock.time(now),
                since: state.clock.time(dropped.unwrap_or(state.began)),
                gaps: (state.gaps.iter())
                    .map(|(from, to)| (state.clock.time(*from), state.clock.time(*to)))
                    .collect(),
                entries: Vec::new(),
                open: state.tracker.so_far().map(|of| state.dated(of)).collect(),
            };
            let affecting = pod.map_or_else(Vec::new, |pod| state.tracker.affecting(pod));
            let lasting: Vec<Record> = state.tracker.open().cloned().collect();
            (now, state.archive.clone(), lasting, affecting, answer)
        };
        // A finding may last for so long that all its records were dropped.
        let archived = archive.records();
        let known: HashSet<u64> = archived.iter().map(|of| of.entry.finding).collect();
        records.retain(|record| !known.contains(&record.entry.finding));
        records.extend(archived);
        if let Some(pod) = pod {
            records = of_pod(records, pod, &affecting);
        }
        in_order(&mut records);
        if let Some(since) = since {
            records = latest(records, |record| now.since(record.at) <= since);
        }
        let shown: HashSet<u64> = records.iter().map(|of| of.entry.finding).collect();
        answer.open.retain(|of| shown.contains(&of.finding));
        let state = self.state();
        answer.entries = records
            .into_iter()
            .map(|record| state.dated(record))
            .collect();
        answer
    }
}

impl State {
    fn dated(&self, record: Record) -> Entry {
        Entry {
            time: self.clock.time(record.at),
            ..record.entry
        }
    }
}

/// Puts records in the order in which they happened. They come a little later, by the time that shows whether a finding
/// lasts or is over. The time of day does not matter, because it may have been set.
pub fn in_order(records: &mut [Record]) {
    for boot in records.chunk_by_mut(|a, b| a.at.boot == b.at.boot) {
        boot.sort_by_key(|record| record.at.up);
    }
}

/// The records about a pod. It may be affected later than others: what was recorded of a finding before that is left out,
/// except what concerns the whole node. `affecting`: findings that last and affect the pod, named in a record or not.
pub fn of_pod(records: Vec<Record>, pod: &str, affecting: &[u64]) -> Vec<Record> {
    // The place of each finding's first record about the pod, and of the last one before.
    let mut first: HashMap<u64, usize> = HashMap::new();
    let mut before: HashMap<u64, usize> = HashMap::new();
    for (place, record) in records.iter().enumerate() {
        let entry = &record.entry;
        if first.contains_key(&entry.finding) {
            continue;
        }
        if !record.names(pod) {
            before.insert(entry.finding, place);
            continue;
        }
        // An end names all pods. This one was affected after the last change, whose sentence has the cause.
        let cause = before.get(&entry.finding);
        let cause = cause.filter(|_| entry.change == Change::Ended);
        first.insert(entry.finding, *cause.unwrap_or(&place));
    }
    for finding in affecting {
        if let Some(place) = before.get(finding) {
            first.entry(*finding).or_insert(*place);
        }
    }
    let about_pod = |(place, mut record): (usize, Record)| {
        let first = *first.get(&record.entry.finding)?;
        if record.entry.pod_count == 0 || place >= first && record.names(pod) {
            return Some(record);
        }
        // The cause is the pod's too, but the failures in the sentence are those of others.
        let entry = &mut record.entry;
        if !entry.headline.is_empty() {
            entry.sentence = entry.title();
            entry.hit.clear();
        }
        (place == first).then_some(record)
    };
    records
        .into_iter()
        .enumerate()
        .filter_map(about_pod)
        .collect()
}

/// The records that are young enough, and the last earlier one of each finding that lasted until then.
fn latest(records: Vec<Record>, is_young: impl Fn(&Record) -> bool) -> Vec<Record> {
    let mut last: HashMap<u64, usize> = HashMap::new();
    for (place, record) in records.iter().enumerate() {
        if is_young(record) {
            continue;
        }
        let finding = record.entry.finding;
        if record.entry.change == Change::Ended {
            last.remove(&finding);
        } else {
            last.insert(finding, place);
        }
    }
    let last: HashSet<usize> = last.into_values().collect();
    let records = records.into_iter().enumerate();
    let records = records.filter(|(place, record)| last.contains(place) || is_young(record));
    records.map(|(_, record)| record).collect()
}
