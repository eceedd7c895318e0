//! Keeps the history for the next agent: in the state directory, where it survives everything except a reboot, and in the
//! file of `--history-file` or `--history-dir`.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use tracer_collector::{aggregate::past::Table, bpf::state::blob};

use super::{
    archive::Archive,
    clock::Moment,
    file,
    saved::{self, Head},
};

/// How often the figures of findings that last are written into the state directory.
const LASTING: Duration = Duration::from_secs(10);
/// How often new entries are written into the file.
const FILE: Duration = Duration::from_secs(30);
/// How often the file is written without a new entry, because its age shows how long no agent has run.
const IDLE: Duration = Duration::from_mins(5);
/// The oldest entries in the file that tracer chooses.
const MAX_AGE: Duration = Duration::from_hours(7 * 24);
/// After a writing, this many times as long as it took passes until the next.
const PAUSE_FACTOR: u32 = 10;

/// How much has changed since the last look.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unsaved {
    /// Nothing is wrong.
    Nothing,
    /// The figures of a finding that lasts.
    Figures,
    /// An entry.
    Entry,
    /// The agent ends.
    Shutdown,
}

/// A place where the history is written.
#[derive(Debug)]
struct Place {
    path: PathBuf,
    write: fn(&Path, &[u8]) -> Result<()>,
    /// How long each kind of change may wait.
    may_wait: fn(Unsaved) -> Duration,
    /// Older entries are not written.
    max_age: Option<Duration>,
    /// The most that has changed since the last writing.
    unsaved: Unsaved,
    at: Option<Instant>,
    took: Duration,
    failed: bool,
}

/// See the module.
#[derive(Debug)]
pub struct Store {
    state: Option<Place>,
    /// Where the time of the last look is.
    seen: Option<PathBuf>,
    file: Option<Place>,
    /// The past of the calls: beside the file, or else in the state directory.
    past: Option<(Place, Read)>,
}

type Read = fn(&Path) -> Result<Option<Vec<u8>>>;

/// What an earlier agent left.
pub struct SavedHistory {
    /// Everything except the records.
    pub head: Head,
    /// The records.
    pub archive: Archive,
    /// When that agent last looked.
    pub seen: Moment,
}

impl Store {
    /// In the state directory, if there is one. Also in the user's file, or else in a file in tracer's own folder.
    pub fn new(state: Option<[PathBuf; 3]>, named: Option<&Path>, folder: Option<&Path>) -> Self {
        let own = |folder| Place {
            max_age: Some(MAX_AGE),
            ..Place::new(file::in_folder(folder), file::write, on_disk)
        };
        let named = named.map(|path| Place::new(path.to_owned(), file::write, on_disk));
        let file = named.or_else(|| folder.map(own));
        let in_state = state.as_ref().map(|[.., past]| {
            (
                Place::new(past.clone(), blob::write, seldom),
                blob::read as Read,
            )
        });
        let beside = |history: &Place| {
            (
                Place::new(file::past(&history.path), file::write, seldom),
                file::read as Read,
            )
        };
        let (state, seen) = state.map(|[state, seen, _]| (state, seen)).unzip();
        Self {
            state: state.map(|path| Place::new(path, blob::write, in_memory)),
            seen,
            past: file.as_ref().map(beside).or(in_state),
            file,
        }
    }

    /// Reads the later of the two. What cannot be read is reported, and is no reason not to start.
    pub fn load(&mut self, node: &str) -> Option<SavedHistory> {
        let state = self.state.as_ref().and_then(|place| {
            let read = blob::read(&place.path).and_then(|bytes| bytes.map(|bytes| saved::of_bytes(&bytes)).transpose());
            read.unwrap_or_else(|error| {
                tracing::warn!("the history of findings begins anew, because the state directory has one that cannot be read: {error:#}");
                None
            })
        });
        let state = state.map(|(head, archive)| {
            let seen = self.seen.as_ref().and_then(|path| blob::read(path).ok()?);
            let seen = seen.and_then(|bytes| serde_json::from_slice(&bytes).ok());
            SavedHistory {
                seen: seen.unwrap_or(head.written),
                head,
                archive,
            }
        });
        let file = self.load_file(node);
        let is_aged = (self.file.as_ref()).is_some_and(|place| place.max_age.is_some());
        match (state, file) {
            // The state directory also has the entries that are too old for the file.
            (Some(state), _) if is_aged => Some(state),
            (Some(state), Some(file)) => Some(later(state, file)),
            (state, file) => state.or(file),
        }
    }

    fn load_file(&mut self, node: &str) -> Option<SavedHistory> {
        let path = self.file.as_ref()?.path.clone();
        let error = match read_file(&path, node) {
            Ok(earlier) => return earlier,
            Err(error) => error,
        };
        let shown = path.display();
        match file::keep_aside(&path) {
            Ok(aside) => tracing::warn!(
                "cannot use the history in {shown}: {error:#}. It is now in {}, and a new one begins",
                aside.display()
            ),
            Err(why) => {
                tracing::warn!(
                    "cannot use the history in {shown}: {error:#}. The history is not kept there, because {why:#}"
                );
                self.file = None;
            }
        }
        None
    }

    /// The past of the calls, as an earlier agent left it. One that cannot be read is reported, and a file is kept aside.
    pub fn load_past(&self, node: &str) -> Option<Table> {
        let (Place { path, .. }, read) = self.past.as_ref()?;
        let table = read(path)
            .and_then(|bytes| bytes.map(|bytes| Table::of_bytes(&bytes, node)).transpose());
        table.unwrap_or_else(|error| {
            let aside = self.file.as_ref().and_then(|_| file::keep_aside(path).ok());
            let aside = aside.map_or_default(|aside| format!(". It is now in {}", aside.display()));
            tracing::warn!(
                "the past of the calls begins anew, because {} cannot be used: {error:#}{aside}",
                path.display()
            );
            None
        })
    }

    /// Writes it if that is due.
    pub fn save_past(&mut self, unsaved: Unsaved, to_bytes: impl Fn() -> Result<Vec<u8>>) {
        if let Some((place, _)) = &mut self.past
            && place.is_due(unsaved)
        {
            place.save(|_| to_bytes());
        }
    }

    /// Notes that an agent looks, so that the next one knows how long none did.
    pub fn note_look(&self, now: Moment) {
        let Some(path) = &self.seen else { return };
        let Ok(bytes) = serde_json::to_vec(&now) else {
            return;
        };
        if let Err(error) = blob::renew(path, &bytes).or_else(|_| blob::write(path, &bytes)) {
            tracing::debug!("cannot write down when the agent last looked: {error:#}");
        }
    }

    /// Writes where it is due.
    pub fn save(
        &mut self,
        unsaved: Unsaved,
        to_bytes: impl Fn(Option<Duration>) -> Result<Vec<u8>>,
    ) {
        for place in self.state.iter_mut().chain(&mut self.file) {
            if place.is_due(unsaved) {
                place.save(&to_bytes);
            }
        }
    }
}

/// The one that was written later. It may have been written long before the agent looked last.
fn later(state: SavedHistory, file: SavedHistory) -> SavedHistory {
    let seen = if file.seen.is_after(state.seen) {
        file.seen
    } else {
        state.seen
    };
    let later = if file.head.written.is_after(state.head.written) {
        file
    } else {
        state
    };
    SavedHistory { seen, ..later }
}

fn read_file(path: &Path, node: &str) -> Result<Option<SavedHistory>> {
    let Some(bytes) = file::read(path)? else {
        return Ok(None);
    };
    let (head, archive) = saved::of_bytes(&bytes)?;
    ensure!(head.node == node, "it is of the node {:?}", head.node);
    Ok(Some(SavedHistory {
        seen: head.written,
        head,
        archive,
    }))
}

/// In the state directory.
fn in_memory(unsaved: Unsaved) -> Duration {
    match unsaved {
        Unsaved::Nothing => Duration::MAX,
        Unsaved::Figures => LASTING,
        Unsaved::Entry | Unsaved::Shutdown => Duration::ZERO,
    }
}

/// In the file.
fn on_disk(unsaved: Unsaved) -> Duration {
    match unsaved {
        Unsaved::Nothing | Unsaved::Figures => IDLE,
        Unsaved::Entry => FILE,
        Unsaved::Shutdown => Duration::ZERO,
    }
}

/// For the past, which may be large. A new entry may have an outage's start, so it is written sooner.
fn seldom(unsaved: Unsaved) -> Duration {
    on_disk(unsaved).saturating_mul(if unsaved == Unsaved::Entry { 2 } else { 1 })
}

impl Place {
    fn new(
        path: PathBuf,
        write: fn(&Path, &[u8]) -> Result<()>,
        may_wait: fn(Unsaved) -> Duration,
    ) -> Self {
        Self {
            path,
            write,
            may_wait,
            max_age: None,
            unsaved: Unsaved::Entry, // the agent has started
            at: None,
            took: Duration::ZERO,
            failed: false,
        }
    }

    /// Notes what has changed. True if it is time to write that.
    fn is_due(&mut self, unsaved: Unsaved) -> bool {
        self.unsaved = self.unsaved.max(unsaved);
        let Some(at) = self.at else { return true };
        let wait = (self.may_wait)(self.unsaved).max(self.took * PAUSE_FACTOR);
        unsaved == Unsaved::Shutdown || at.elapsed() >= wait
    }

    fn save(&mut self, to_bytes: impl Fn(Option<Duration>) -> Result<Vec<u8>>) {
        let start = Instant::now();
        match to_bytes(self.max_age).and_then(|bytes| (self.write)(&self.path, &bytes)) {
            Ok(()) => {
                self.failed = false;
                self.unsaved = Unsaved::Nothing;
            }
            // Logged once. The next try may succeed.
            Err(error) if !self.failed => {
                self.failed = true;
                tracing::warn!(
                    "cannot write the history to {}: {error:#}",
                    self.path.display()
                );
            }
            Err(_) => {}
        }
        self.at = Some(Instant::now());
        self.took = start.elapsed();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_timestamp_of_state_and_file_is_used() {
        let at = |up| Moment {
            up,
            ..Moment::default()
        };
        let earlier = |written, seen| SavedHistory {
            head: Head {
                written: at(written),
                ..Head::default()
            },
            archive: Archive::default(),
            seen: at(seen),
        };
        for (state, file, expected) in [
            ([1000, 9000], [5000, 5000], [5000, 9000]),
            ([5000, 5000], [1000, 1000], [5000, 5000]),
            ([1000, 1000], [5000, 5000], [5000, 5000]),
        ] {
            let found = later(earlier(state[0], state[1]), earlier(file[0], file[1]));
            assert_eq!([found.head.written, found.seen], expected.map(at));
        }
    }
}
