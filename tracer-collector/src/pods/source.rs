//! The interface of a pod source, and each source's last answer.

use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

use anyhow::Result;
use tracer_model::text::printable;

use super::record::{Lives, PodRecord};

/// The status message of the source `kubernetes` until its first answer.
pub(super) const WAITING_FOR_LIST: &str = "waiting for the first list of pods";
/// The status message of the source `cri` until its first answer.
pub(super) const WAITING_FOR_RUNTIME: &str = "waiting for the container runtime's first answer";
/// How long a source may wait for its first answer without a warning.
const USUAL_WAIT: Duration = Duration::from_secs(10);

/// A source of information about the node's pods.
pub trait PodSource: Send {
    /// Label value in metrics.
    fn name(&self) -> &'static str;
    /// All current pods. `addresses` is true if the caller must attribute an address that has no known owner. Otherwise, a
    /// source for which the pods' addresses are expensive to read may return the previous ones.
    fn pods(&mut self, addresses: bool) -> Result<Vec<PodRecord>>;
    /// True if the source has noticed a change lately. It is called many times a second, so it must be cheap.
    fn has_changed(&mut self) -> bool {
        false
    }
    /// True if `pods` would return the same as last time, apart from changes that depend only on the time.
    fn is_unchanged(&mut self) -> bool {
        false
    }
    /// True if the source learns of changes only when it is asked for its pods.
    fn must_be_asked(&self) -> bool {
        false
    }
    /// When the last result of `pods` was known to be up to date. A source with its own task returns pods that the task has
    /// read earlier.
    fn answered(&self) -> Instant {
        Instant::now()
    }
    /// Why the source cannot learn anything new at the moment, although `pods` returns what it knew. Empty if it can.
    fn complaint(&self) -> String {
        String::new()
    }
    /// Which server or runtime the source asks. Empty if the source's name is enough.
    fn detail(&self) -> String {
        String::new()
    }
    /// Called if an owner is not known, or if another source has noticed a change. A source that polls should poll soon.
    fn look(&mut self, _why: Ask) {}
    /// True if the source names all pods. No other source then names a pod before this one does.
    fn names_pods(&self) -> bool {
        false
    }
    /// The stages of its pods, if it knows them.
    fn lives(&self) -> Lives {
        Vec::new()
    }
    /// The node's own addresses; `None` if the source does not know them.
    fn node_addresses(&self) -> Option<Vec<IpAddr>> {
        None
    }
    /// True if the source has nothing that it could ask. Nothing then waits for it.
    fn is_idle(&self) -> bool {
        false
    }
}

/// Why the sources are asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ask {
    /// The regular interval is over.
    Regularly,
    /// A source reports that something has changed.
    Changed,
    /// The owner of a failure is not known.
    Unknown,
    /// An address must be attributed, so the sources must read the pods' addresses even if that is expensive.
    Addresses,
}

impl Ask {
    /// How old the last answer must be before the sources are asked again.
    pub(super) const fn interval(self) -> Duration {
        match self {
            Self::Regularly => Duration::from_secs(1),
            Self::Changed | Self::Addresses => Duration::ZERO,
            Self::Unknown => Duration::from_millis(100),
        }
    }
}

/// State of a source, for `doctor`, metrics and API.
#[derive(Clone, Debug)]
pub struct SourceStatus {
    /// Its name.
    pub name: &'static str,
    /// Number of pods it knows.
    pub pods: usize,
    /// Time since its last answer.
    pub age: Option<Duration>,
    /// Why it does not answer; empty if it does.
    pub reason: String,
    /// True if there is nothing that it could ask.
    pub idle: bool,
    /// Which server or runtime it asks; empty if the source's name is enough.
    pub detail: String,
}

/// A source and its last answer.
pub(super) struct SourceState {
    pub(super) source: Box<dyn PodSource>,
    pub(super) records: Vec<PodRecord>,
    pub(super) answered: Option<Instant>,
    reason: String,
    /// True once `reason` is in the log.
    is_logged: bool,
    started: Instant,
}

impl SourceState {
    pub(super) fn of(source: Box<dyn PodSource>) -> Self {
        Self {
            source,
            records: Vec::new(),
            answered: None,
            reason: "not asked yet".to_owned(),
            is_logged: false,
            started: Instant::now(),
        }
    }

    pub(super) fn ask(&mut self, addresses: bool) {
        match self.source.pods(addresses) {
            Ok(records) => {
                self.records = records;
                self.note_answer();
            }
            // The last known pods stay.
            Err(why) => self.complain(format!("{why:#}")),
        }
    }

    /// Notes that the records are still what the source knows.
    pub(super) fn note_answer(&mut self) {
        self.answered = Some(self.source.answered());
        self.complain(self.source.complaint());
    }

    pub(super) fn status(&self) -> SourceStatus {
        let idle = self.source.is_idle();
        SourceStatus {
            name: self.source.name(),
            pods: self.records.len(),
            age: self.answered.map(|at| at.elapsed()),
            // It may have become idle since it was last asked.
            reason: if idle {
                self.source.complaint()
            } else {
                self.reason.clone()
            },
            idle,
            detail: self.source.detail(),
        }
    }

    fn complain(&mut self, why: String) {
        self.is_logged &= self.reason == why;
        if !self.is_logged && is_problem(&why, self.started.elapsed()) && !self.source.is_idle() {
            self.is_logged = true;
            tracing::warn!("pod source {}: {}", self.source.name(), printable(&why));
        }
        self.reason = why;
    }
}

/// True if this reason deserves a warning, given the time since the source started.
fn is_problem(why: &str, since_start: Duration) -> bool {
    match why {
        "" => false,
        WAITING_FOR_LIST | WAITING_FOR_RUNTIME => since_start >= USUAL_WAIT,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_wait_for_the_first_answer_is_a_problem() {
        for waiting in [WAITING_FOR_LIST, WAITING_FOR_RUNTIME] {
            assert!(!is_problem(waiting, Duration::ZERO));
            assert!(is_problem(waiting, USUAL_WAIT));
        }
        assert!(is_problem("pods is forbidden", Duration::ZERO));
        assert!(!is_problem("", USUAL_WAIT));
    }
}
