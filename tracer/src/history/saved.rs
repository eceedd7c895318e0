//! The history as bytes, for the state directory and for `--history-file`: a gzip file of several members. `zcat` shows it as
//! lines of JSON. The first line has everything except the records.
//!
//! A newer version may add fields, which an older one ignores.

use std::io::Read as _;

use anyhow::{Context as _, Result, ensure};
use flate2::{Compression, bufread::GzDecoder, write::GzEncoder};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    active::ActiveFinding,
    archive::{Archive, BlockSize},
    clock::Moment,
    upgrade,
};

/// Raised when a field changes its meaning.
const FORMAT: u32 = 1;
/// Longest first line in bytes, so that a foreign file does not fill the memory.
const HEAD: u64 = 64 << 20;

/// The first line.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Head {
    /// The format. No other program has a field of this name.
    pub(super) tracer_history: u32,
    /// The node's name.
    pub node: String,
    /// When it was written.
    pub written: Moment,
    /// When the first agent began to watch.
    pub began: Moment,
    /// Times in which no agent watched.
    pub gaps: Vec<(Moment, Moment)>,
    /// The number of the last finding.
    pub last_finding: u64,
    /// The findings that last.
    pub open: Vec<ActiveFinding>,
    /// When the last record that was dropped happened.
    pub dropped: Option<Moment>,
    /// The compressed records that follow.
    pub(super) blocks: Vec<BlockSize>,
}

/// Writes everything.
pub fn to_bytes(mut head: Head, archive: &Archive) -> Result<Vec<u8>> {
    head.tracer_history = FORMAT;
    head.dropped = archive.dropped();
    let (blocks, records) = archive.to_blocks();
    head.blocks = blocks;
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    serde_json::to_writer(&mut gzip, &head)?;
    std::io::Write::write_all(&mut gzip, b"\n")?;
    let mut bytes = gzip.finish()?;
    bytes.extend_from_slice(&records);
    Ok(bytes)
}

/// Reads what [`to_bytes`] wrote.
pub fn of_bytes(bytes: &[u8]) -> Result<(Head, Archive)> {
    let mut gzip = GzDecoder::new(bytes);
    let mut text = Vec::new();
    let read = gzip.by_ref().take(HEAD).read_to_end(&mut text);
    read.context("it is no history")?;
    let head = head(&text).context("it is no history")?;
    ensure!(
        head.tracer_history == FORMAT,
        "it is of format {}, not {FORMAT}",
        head.tracer_history
    );
    let archive = Archive::of_blocks(&head.blocks, gzip.into_inner(), head.dropped)?;
    Ok((head, archive))
}

fn head(text: &[u8]) -> serde_json::Result<Head> {
    let mut head: Value = serde_json::from_slice(text)?;
    let open = head.get_mut("open").and_then(Value::as_array_mut);
    open.into_iter().flatten().try_for_each(upgrade::finding)?;
    Head::deserialize(&head)
}
