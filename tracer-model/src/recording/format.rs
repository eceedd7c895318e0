//! The file of `tracer record`: a head, the snapshot, and as many events as the head states, one JSON object per line.
//!
//! Every later release must read format 1. New fields need no new format, because readers ignore fields they do not know.

use std::io::Read;

use anyhow::{Result, anyhow, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    Raw, Recording, bundle,
    checksum::Checksum,
    encoding::{self, MAX_BYTES, excerpt},
};
use crate::{event::Line, snapshot::Snapshot, text::plain_json};

/// The format of one node's recording.
const FORMAT: u64 = 1;
/// The format of several nodes' evidence, and the newest that this version reads.
const BUNDLE: u64 = 2;
/// The field of the head that holds the format.
const MARK: &str = "tracer_recording";
/// Ten times what an agent holds. An event takes much more memory than its shortest line, so [`MAX_BYTES`] is not enough.
pub const MAX_EVENTS: usize = 100_000;

/// The first line.
#[derive(Serialize, Deserialize)]
struct Head {
    tracer_recording: u64,
    /// Lines after the snapshot. It shows that a file was cut off at a line end.
    events: usize,
    #[serde(default)]
    redacted: bool,
    #[serde(default)]
    redacted_names: bool,
    /// Version of the tracer that wrote the file. The snapshot has the agent's version.
    #[serde(default)]
    written_by: String,
    /// Of the lines after the head. Older files have none.
    #[serde(default)]
    checksum: Option<String>,
}

impl Raw {
    /// Splits the text of a file into its lines. It fails if [`Recording::parse`] does.
    pub fn parse(text: &str) -> Result<Self> {
        Recording::parse(text)?;
        let head = head(text)?;
        let mut lines = lines(text).skip(1).map(|(_, line)| line.to_owned());
        Ok(Self {
            snapshot: lines.next().unwrap_or_default(),
            events: lines.collect(),
            is_redacted: head.redacted,
            has_redacted_names: head.redacted_names,
        })
    }

    /// The text of the file: only printable ASCII and line ends. Fails if [`Recording::read`] would refuse its size.
    pub fn to_file(&self) -> Result<String> {
        check_count(self.events.len())?;
        let mut body = String::new();
        for json in std::iter::once(&self.snapshot).chain(&self.events) {
            // In JSON, a line end can only be between values.
            body += &plain_json(json.trim().replace('\n', " "));
            body.push('\n');
        }
        let head = serde_json::to_string(&Head {
            tracer_recording: FORMAT,
            events: self.events.len(),
            redacted: self.is_redacted,
            redacted_names: self.has_redacted_names,
            written_by: env!("CARGO_PKG_VERSION").to_owned(),
            checksum: Some(Checksum::of(body.lines())),
        })?;
        let text = format!("{head}\n{body}");
        ensure!(text.len() <= MAX_BYTES, encoding::too_large(MAX_BYTES));
        Ok(text)
    }
}

/// What a file has.
#[derive(Debug)]
pub enum Saved {
    /// The evidence of one node.
    Node(Box<Recording>),
    /// The text of a [`bundle::Bundle`].
    Bundle(String),
}

impl Saved {
    /// Reads a file of any format. An error is one line that calls the file "it".
    pub fn read(reader: impl Read) -> Result<Self> {
        let limit = |start: &str| {
            if is_bundle(start) {
                return Ok(bundle::MAX_BYTES);
            }
            head(start).map(|_| MAX_BYTES)
        };
        let text = encoding::read(reader, limit)?;
        if is_bundle(&text) {
            return Ok(Self::Bundle(text));
        }
        Ok(Self::Node(Box::new(Recording::parse(&text)?)))
    }
}

fn is_bundle(text: &str) -> bool {
    let first = lines(text).next().map_or("", |(_, line)| line);
    serde_json::from_str::<Value>(first).is_ok_and(|head| head[MARK] == BUNDLE)
}

impl Recording {
    /// Reads a file of `tracer record`. An error is one line that calls the file "it".
    pub fn read(reader: impl Read) -> Result<Self> {
        match Saved::read(reader)? {
            Saved::Node(recording) => Ok(*recording),
            Saved::Bundle(_) => bail!("it has the evidence of several nodes"),
        }
    }

    /// The same for its text.
    pub fn parse(text: &str) -> Result<Self> {
        let Head {
            events: expected,
            redacted,
            checksum,
            ..
        } = head(text)?;
        let body = lines(text).skip(1).map(|(_, line)| line);
        let is_changed = checksum.is_some_and(|of| of != Checksum::of(body));
        let mut lines = lines(text).skip(1).peekable();
        let cut = |place: &str| anyhow!("it is cut off: it ends {place}; copy or record it again");

        let (number, line) = lines.next().ok_or_else(|| cut("before the snapshot"))?;
        let snapshot = serde_json::from_str(line).and_then(Snapshot::from_stored);
        let snapshot = snapshot.map_err(|error| {
            if error.is_eof() && lines.peek().is_none() {
                return cut("inside the snapshot");
            }
            let error = excerpt(&error.to_string().replace(" at line 1 ", " at "), 200);
            anyhow!("it is damaged: line {number} is not a snapshot: {error}")
        })?;

        let mut recording = Self::of(snapshot);
        recording.is_redacted = redacted;
        // Some JSON tools rewrite times. Then no event would be in the window, and the verdict would be wrong.
        if recording.snapshot.time.known().is_none() {
            let snapshot: serde_json::Value = serde_json::from_str(line)?;
            bail!(
                "it was reformatted: its time `{}` is not RFC 3339 in UTC; use the original file",
                excerpt(snapshot["time"].as_str().unwrap_or_default(), 40)
            );
        }
        for count in 0..expected {
            let cut = || cut(&format!("after {count} of {expected} events"));
            let (number, line) = lines.next().ok_or_else(cut)?;
            match Line::read(line) {
                Some(line) => recording.push(line),
                None if lines.peek().is_none() && is_unfinished(line) => return Err(cut()),
                None => bail!("it is damaged: line {number} is not an event"),
            }
        }
        match lines.next() {
            None if is_changed => bail!(
                "it is damaged: its checksum is wrong; copy it again. If you have edited it, delete `checksum` in its first line"
            ),
            None => Ok(recording),
            Some((number, line)) if line.contains(MARK) => {
                bail!("a second recording starts in line {number}; save each in its own file")
            }
            Some((number, _)) => {
                bail!("it is damaged: line {number} comes after the last of its {expected} events")
            }
        }
    }
}

/// The lines that are not empty, with their numbers.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = (1..).zip(text.lines().map(str::trim));
    lines.filter(|(_, line)| !line.is_empty())
}

/// Reads the head from the start of a file.
fn head(text: &str) -> Result<Head> {
    let Some((_, line)) = lines(text).next() else {
        bail!("it is empty; make a recording with `tracer record > FILE`");
    };
    let json: Value = serde_json::from_str(line).unwrap_or_default();
    let Some(format) = json.get(MARK) else {
        return Err(without_head(text, line));
    };
    // Before the other fields, which a newer format may not have.
    if let Some(newer) = format.as_u64().filter(|format| *format > BUNDLE) {
        bail!(
            "it has format {newer}, and this tracer reads up to format {BUNDLE}; use a newer tracer"
        );
    }
    let head = Head::deserialize(&json).ok();
    let head = head.filter(|head| head.tracer_recording == FORMAT);
    let head =
        head.ok_or_else(|| anyhow!("it is damaged: its head is `{}`", excerpt(line, 100)))?;
    check_count(head.events)?;
    Ok(head)
}

/// The error for a text with another `first` line than a head.
fn without_head(text: &str, first: &str) -> anyhow::Error {
    let opening = format!("{{\"{MARK}\"");
    let is_like_head = first.starts_with(&opening) || opening.starts_with(first);
    if is_like_head && is_unfinished(first) && lines(text).nth(1).is_none() {
        return anyhow!("it is cut off: it ends inside the first line; copy or record it again");
    }
    if let Some((number, _)) = lines(text)
        .skip(1)
        .find(|(_, line)| line.starts_with(&opening))
    {
        return anyhow!("the recording starts in line {number}; remove the lines before it");
    }
    if text.contains(&opening[1..]) {
        return anyhow!(
            "it was reformatted: a recording has one JSON object per line; use the original file"
        );
    }
    anyhow!(
        "it is not a recording: it starts with `{}`; make one with `tracer record > FILE`",
        excerpt(first, 40)
    )
}

fn check_count(events: usize) -> Result<()> {
    ensure!(
        events <= MAX_EVENTS,
        "it has {events} events, and the limit for a recording is {MAX_EVENTS}"
    );
    Ok(())
}

/// True for JSON that lacks only its end.
fn is_unfinished(line: &str) -> bool {
    serde_json::from_str::<Value>(line).is_err_and(|error| error.is_eof())
}
