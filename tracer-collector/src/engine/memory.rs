//! The state that only the agent has, not the kernel: the pod that each kernel key belongs to, and the counts of removed
//! keys. It is saved in the state directory whenever it changes, so that a restart affects the figures no more than a pause.
//! It cannot show which pod got an address while no agent ran (docs/tasks/upgrade.md).

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, bail};
use serde::{Deserialize, Serialize};

use crate::{
    aggregate::{Aggregate, peers::PeerCounts, pressure::PressureState},
    bpf::state::StateDir,
    export::report::NameCounts,
    moment,
    pods::{GoneAddresses, SavedPod},
};

/// The version of the saved format. It stays the same when a field is added with `#[serde(default)]`, and is raised when a
/// field changes its meaning.
const FORMAT: u32 = 1;
/// How old the saved state may get while the attribution does not change. The counters themselves are in the kernel.
pub const STALE: Duration = Duration::from_secs(10);
/// The pause after a save is this many times as long as the save took.
const PAUSE_FACTOR: u32 = 10;

/// The saved state, as it is read.
#[derive(Deserialize)]
pub struct Memory {
    /// When counting began.
    pub since: SystemTime,
    /// The moment from which `aggregate` counts its seconds.
    #[serde(with = "moment")]
    pub epoch: Instant,
    /// Highest `gc_entries`, by family.
    pub highest: [u32; 2],
    /// The pressure on each table that was reported last.
    #[serde(default)]
    pub pressures: [PressureState; 2],
    /// Owners and figures.
    pub aggregate: Aggregate,
    /// Failures by peer.
    #[serde(rename = "tally")]
    pub peers: PeerCounts,
    /// Addresses that pods have and had.
    pub gone: GoneAddresses,
    /// The pods' network namespaces and cgroups.
    #[serde(default)]
    pub pods: Vec<SavedPod>,
    /// Names that did not resolve.
    #[serde(default)]
    pub names: NameCounts,
}

/// [`Memory`] as it is written.
#[derive(Serialize)]
pub struct Written<'a> {
    pub since: SystemTime,
    #[serde(with = "moment")]
    pub epoch: Instant,
    pub highest: [u32; 2],
    pub pressures: [PressureState; 2],
    pub aggregate: &'a Aggregate,
    #[serde(rename = "tally")]
    pub peers: &'a PeerCounts,
    pub gone: &'a GoneAddresses,
    pub pods: Vec<SavedPod>,
    pub names: &'a NameCounts,
}

impl Memory {
    /// Reads what [`Written::to_bytes`] wrote.
    pub fn of(bytes: &[u8]) -> Result<Self> {
        let (format, rest) = bytes.split_first_chunk().context("it is empty")?;
        match u32::from_ne_bytes(*format) {
            FORMAT => rmp_serde::from_slice(rest).context("it cannot be read"),
            format => bail!("it is of format {format}, not {FORMAT}"),
        }
    }
}

impl Written<'_> {
    /// Encodes as MessagePack with field names, because another version of tracer may have more fields.
    pub fn to_bytes(&self) -> Result<Vec<u8>> {
        let mut bytes = FORMAT.to_ne_bytes().to_vec();
        rmp_serde::encode::write_named(&mut bytes, self)?;
        Ok(bytes)
    }
}

/// Saves the state for the next agent, and remembers when it did.
#[derive(Default)]
pub struct Writer {
    at: Option<Instant>,
    /// How long the last save took.
    took: Duration,
    /// The number of attribution decisions that the last save includes.
    decisions: u64,
    failed: bool,
}

impl Writer {
    /// True if the last save is older than `age`, or if there are new decisions. New decisions wait for ten times as long as
    /// the last save took, so that saving takes at most a tenth of one CPU even if pods change constantly.
    pub fn is_due(&self, decisions: u64, age: Duration) -> bool {
        let elapsed = self.at.map_or(Duration::MAX, |at| at.elapsed());
        elapsed >= age || (decisions != self.decisions && elapsed >= self.took * PAUSE_FACTOR)
    }

    /// True if a save has been postponed. False while saving fails, because readers cannot wait for it to work again.
    pub fn is_behind(&self, decisions: u64) -> bool {
        decisions != self.decisions && !self.failed
    }

    /// Saves the state.
    pub fn write(
        &mut self,
        state: &StateDir,
        decisions: u64,
        to_bytes: impl FnOnce() -> Result<Vec<u8>>,
    ) {
        let start = Instant::now();
        match to_bytes().and_then(|bytes| state.remember(&bytes)) {
            Ok(()) => {
                self.failed = false;
                self.decisions = decisions;
            }
            // Logged once: the counters themselves are safe in the kernel.
            Err(error) if !self.failed => {
                self.failed = true;
                tracing::error!("cannot save pod attribution to the state directory: {error:#}");
            }
            Err(_) => {}
        }
        self.at = Some(Instant::now());
        self.took = start.elapsed();
    }
}

/// Reads the state that the previous agent saved.
pub fn recall(state: &mut StateDir) -> Option<Memory> {
    let read = state
        .memory()
        .and_then(|bytes| bytes.map(|bytes| Memory::of(&bytes)).transpose());
    read.unwrap_or_else(|error| {
        tracing::warn!(
            "cannot read the pod attribution that the previous agent saved, so deleted pods lose their names and counters: {error:#}"
        );
        state.note_reset();
        None
    })
}

#[cfg(test)]
mod tests {
    use std::{fs::File, io::Read as _};

    use flate2::read::GzDecoder;

    use super::*;

    #[test]
    fn a_memory_of_schema_7_is_read() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../tests/fixtures/schema-7.memory.gz"
        );
        let mut bytes = Vec::new();
        let mut packed = GzDecoder::new(File::open(path).unwrap());
        packed.read_to_end(&mut bytes).unwrap();
        let memory = Memory::of(&bytes).unwrap();
        assert_eq!(memory.highest, [64, 36]);
    }

    #[test]
    fn state_round_trips_and_other_formats_are_refused() {
        let aggregate = Aggregate::new(Duration::from_mins(1), 10);
        let peers = PeerCounts::default();
        let gone = GoneAddresses::default();
        let written = Written {
            since: SystemTime::UNIX_EPOCH,
            epoch: Instant::now(),
            highest: [5, 7],
            pressures: [PressureState::Normal, PressureState::Critical],
            aggregate: &aggregate,
            peers: &peers,
            gone: &gone,
            pods: Vec::new(),
            names: &NameCounts::default(),
        };
        let mut bytes = written.to_bytes().unwrap();
        let memory = Memory::of(&bytes).unwrap();
        assert_eq!(memory.highest, [5, 7]);
        assert_eq!(memory.pressures[1], PressureState::Critical);
        assert_eq!(memory.since, SystemTime::UNIX_EPOCH);
        bytes.truncate(bytes.len() - 1);
        assert!(Memory::of(&bytes).is_err());
        bytes[0] ^= 0xff;
        let error = Memory::of(&bytes).err().unwrap().to_string();
        assert!(error.contains("format"), "{error}");
    }
}
