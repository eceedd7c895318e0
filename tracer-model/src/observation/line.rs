//! An observation as one line of JSON. Its evidence is compressed, because events and the figures of pods repeat each other.
//! The line may come from anybody, so the reader limits every size and number.

use std::cell::OnceCell;
use std::io::{Read as _, Write as _};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use flate2::{Compression, read::ZlibDecoder, write::ZlibEncoder};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{BYTES_PER_EVENT, LEAST_LIMIT, LIMIT, Observation};
use crate::{event::Event, nodes::NoAnswer, snapshot::Snapshot};

/// The start of the line.
const START: &str = r#"{"tracer_report":"#;
/// The format that this version writes and reads. New fields need no new format.
const FORMAT: u32 = 2;
/// The evidence may inflate to so many times the limit.
const INFLATION: usize = 16;
/// The evidence has at most one JSON object, and as many arrays, for so many bytes of the limit. An empty object can take
/// a hundred times its length in memory.
const BYTES_PER_OBJECT: usize = 8;
/// Larger numbers are read as this one, so that sums over a cluster do not overflow.
const LARGEST: u64 = 1 << 40;

#[derive(Serialize, Deserialize)]
struct Line {
    tracer_report: u32,
    #[serde(default)]
    events_omitted: u32,
    #[serde(default)]
    flows_omitted: u32,
    #[serde(default)]
    facts_omitted: u32,
    /// Base64 of zlib of lines of JSON: the snapshot, then the events.
    evidence: String,
}

impl Observation {
    /// One line of printable ASCII, without a line end.
    pub fn to_line(&self) -> String {
        Draft::of(self).into_line()
    }

    /// True if the text is meant to be an observation, of any release.
    pub fn is_in(text: &str) -> bool {
        text.trim_start().starts_with(START)
    }

    /// Reads the first line of an agent's answer.
    pub fn read(answer: &str) -> Result<Self, NoAnswer> {
        Self::read_within(answer, LIMIT)
    }

    /// The same for an agent that was asked with this limit.
    pub fn read_within(answer: &str, limit: usize) -> Result<Self, NoAnswer> {
        let limit = limit.clamp(LEAST_LIMIT, LIMIT);
        let line = answer.trim_start().lines().next().unwrap_or_default();
        let format = line
            .strip_prefix(START)
            .and_then(|rest| rest.split([',', '}']).next());
        match format.and_then(|format| format.trim().parse::<u32>().ok()) {
            Some(FORMAT) if line.len() > limit => return Err(NoAnswer::TooLarge),
            Some(FORMAT) => {}
            Some(..FORMAT) => return Err(NoAnswer::OlderAgent),
            Some(_) => return Err(NoAnswer::NewerAgent),
            None => return Err(NoAnswer::Malformed),
        }
        let line: Line = serde_json::from_str(line).map_err(malformed)?;
        let packed = BASE64_STANDARD.decode(&line.evidence).map_err(malformed)?;
        let mut inflated = ZlibDecoder::new(&packed[..]).take((INFLATION * (limit + 1)) as u64);
        let mut evidence = Vec::new();
        inflated.read_to_end(&mut evidence).map_err(malformed)?;
        if least_limit(&evidence) > limit {
            return Err(NoAnswer::TooLarge);
        }
        let mut lines = str::from_utf8(&evidence).map_err(malformed)?.lines();
        let snapshot = parse(lines.next().unwrap_or_default(), Snapshot::from_stored)?;
        (snapshot.time.known()).ok_or(NoAnswer::Malformed)?;
        let events = lines.map(|line| parse(line, Event::deserialize));
        let mut events: Vec<Event> = events.collect::<Result<_, _>>()?;
        events.shrink_to_fit();
        Ok(Self {
            snapshot,
            events,
            events_omitted: line.events_omitted.into(),
            flows_omitted: line.flows_omitted.into(),
            facts_omitted: line.facts_omitted.into(),
        })
    }
}

/// An observation that is being written. Compressing is most of the work, so it waits until the line's length is needed.
pub(super) struct Draft {
    /// Events, flows and facts.
    omitted: [u64; 3],
    evidence: Vec<u8>,
    least_limit: usize,
    line: OnceCell<String>,
}

impl Draft {
    pub fn of(of: &Observation) -> Self {
        let evidence = evidence(of);
        Self {
            omitted: [of.events_omitted, of.flows_omitted, of.facts_omitted],
            least_limit: least_limit(&evidence),
            evidence,
            line: OnceCell::new(),
        }
    }

    /// The least limit with which the line can be read.
    pub fn size(&self) -> usize {
        let line = self.line.get_or_init(|| line(self.omitted, &self.evidence));
        self.least_limit.max(line.len())
    }

    /// True if the line can be read with this limit.
    pub fn fits(&self, limit: usize) -> bool {
        self.least_limit <= limit && self.size() <= limit
    }

    pub fn into_line(self) -> String {
        (self.line.into_inner()).unwrap_or_else(|| line(self.omitted, &self.evidence))
    }
}

/// The least limit for the inflated evidence alone.
fn least_limit(evidence: &[u8]) -> usize {
    let (mut events, mut objects, mut arrays) = (0, 0, 0);
    for byte in evidence {
        match byte {
            b'\n' => events += 1,
            b'{' => objects += 1,
            b'[' => arrays += 1,
            _ => {}
        }
    }
    (evidence.len().div_ceil(INFLATION))
        .max(events * BYTES_PER_EVENT)
        .max(objects.max(arrays) * BYTES_PER_OBJECT)
}

fn evidence(observation: &Observation) -> Vec<u8> {
    let mut text = serde_json::to_vec(&observation.snapshot).expect("a snapshot is JSON");
    for event in &observation.events {
        text.push(b'\n');
        serde_json::to_writer(&mut text, event).expect("an event is JSON");
    }
    text
}

fn line([events, flows, facts]: [u64; 3], evidence: &[u8]) -> String {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::default());
    let packed = encoder.write_all(evidence).and_then(|()| encoder.finish());
    let count = |count: u64| count.try_into().unwrap_or(u32::MAX);
    let line = Line {
        tracer_report: FORMAT,
        events_omitted: count(events),
        flows_omitted: count(flows),
        facts_omitted: count(facts),
        evidence: BASE64_STANDARD.encode(packed.expect("writing to memory succeeds")),
    };
    serde_json::to_string(&line).expect("a line is JSON")
}

fn malformed<E>(_: E) -> NoAnswer {
    NoAnswer::Malformed
}

/// JSON has no numbers that are not finite, and its reader limits the depth.
fn parse<T>(line: &str, read: fn(Value) -> serde_json::Result<T>) -> Result<T, NoAnswer> {
    let mut value = serde_json::from_str(line).map_err(malformed)?;
    limit_numbers(&mut value);
    read(value).map_err(malformed)
}

fn limit_numbers(value: &mut Value) {
    match value {
        Value::Number(number) if number.as_f64().is_some_and(|of| of.abs() > LARGEST as f64) => {
            *number = LARGEST.into();
        }
        Value::Array(values) => values.iter_mut().for_each(limit_numbers),
        Value::Object(fields) => fields.values_mut().for_each(limit_numbers),
        _ => {}
    }
}
