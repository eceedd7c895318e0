//! One entry of the history, as `/api/v1/findings` returns it: a finding that started, changed or ended.

mod course;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use self::course::{Course, PathChange, PodCourse, Ties, Total, TracedLoss};
use crate::{
    event::{Field, question::REDACTED},
    rule::Rule,
    time::Time,
};

/// Most pods that an entry names.
pub const NAMED_PODS: usize = 10;
/// The figure with some missing names that have no finding of their own.
pub const OTHER_NAMES: &str = "other_names";

/// The answer of `/api/v1/findings`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FindingHistory {
    /// The node's name.
    pub node: String,
    /// When the answer was made, RFC 3339, UTC.
    pub time: Time,
    /// The history is complete from here on, RFC 3339, UTC.
    pub since: Time,
    /// Times in which no agent watched, oldest first: start and end, RFC 3339, UTC.
    pub gaps: Vec<(Time, Time)>,
    /// Oldest first. With `since`, the last earlier entry of each finding that lasted until then is there as well.
    pub entries: Vec<Entry>,
    /// For each finding without an end: its last failure and its totals so far. `change` is `ended` if the failures have
    /// stopped. They still continue the same finding if they return within five minutes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub open: Vec<Entry>,
}

/// The evidence of a node during a fault. A timeline judges those of the same time together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PastObservation {
    /// When it was due, RFC 3339, UTC, or `now`. All nodes use the same times.
    pub time: String,
    /// One line, as `tracer report` prints it.
    pub observation: String,
}

/// One line of the history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Entry {
    /// When it happened, RFC 3339 with milliseconds, UTC. For a start, the time of the first failure.
    pub time: Time,
    /// What happened.
    pub change: Change,
    /// The same for all entries of one finding. In a timeline of several nodes, the `id` of the story.
    pub finding: u64,
    /// The rule, such as `table-full`. A newer agent may have more of them.
    pub rule: Field<Rule>,
    /// What the finding is about, such as the destination or the table; empty if the rule alone names it.
    pub subject: String,
    /// The id of the cause. Entries of older agents lack this, `hop`, `headline` and `hit`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cause: String,
    /// Where the path is broken.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub hop: String,
    /// The cause in at most 12 words. The sentence begins with it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub headline: String,
    /// Who was hit most, and how often. Empty if nothing had failed yet.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub hit: String,
    /// How bad it is.
    pub severity: Severity,
    /// Pods that are affected, `NS/NAME`, at most ten.
    pub pods: Vec<String>,
    /// How many pods are affected.
    pub pod_count: u64,
    /// `NS/NAME` of the pod at which the calls fail, if it is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blamed_pod: Option<String>,
    /// The sentence, with the figures of that time.
    pub sentence: String,
    /// The command to run next.
    pub next: String,
    /// The figures of that time.
    pub figures: Map<String, Value>,
    /// Only in an end, and in `open`: the totals, and the links to other findings. Older agents did not write it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub course: Option<Box<Course>>,
}

impl Entry {
    /// For a line of a timeline: the headline, who is hit and the missing names, or else the sentence. Then the cause's id.
    pub fn summary(&self) -> String {
        let name = self.missing_name().map(|name| format!(" for \"{name}\""));
        let others = self
            .figures
            .get(OTHER_NAMES)
            .and_then(Value::as_array)
            .into_iter()
            .flatten();
        let others: Vec<&str> = others
            .filter_map(Value::as_str)
            .filter(|of| *of != REDACTED)
            .collect();
        let others = (!others.is_empty()).then(|| {
            format!(
                "; other missing names include \"{}\"",
                others.join("\", \"")
            )
        });
        let text = if self.hit.is_empty() {
            self.sentence.clone()
        } else {
            format!(
                "{}: {}{}{}",
                self.headline,
                self.hit,
                name.unwrap_or_default(),
                others.unwrap_or_default()
            )
        };
        self.with_cause(&text)
    }

    /// Adds the id that `tracer explain` takes.
    pub fn with_cause(&self, text: &str) -> String {
        match &*self.cause {
            "" => text.to_owned(),
            cause => format!("{text} [{cause}]"),
        }
    }

    /// The name that its pods get no address for, unless the agent redacts names.
    pub fn missing_name(&self) -> Option<&str> {
        let name = self.figures.get("name")?.as_str()?;
        (self.rule == Rule::NameUnresolved && name != REDACTED).then_some(name)
    }

    /// The headline and the missing name, without the failures of any pod.
    pub fn title(&self) -> String {
        match self.missing_name() {
            Some(name) => format!("{}: \"{name}\"", self.headline),
            None => self.headline.clone(),
        }
    }
}

/// What happened to a finding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// It began.
    #[default]
    Started,
    /// Its severity or figures changed.
    Changed,
    /// It is over.
    Ended,
}

/// How bad a finding is.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Few failures: nobody needs to act.
    #[default]
    Info,
    /// Nothing fails yet, or the cause is not on this node.
    Warning,
    /// The node drops or misroutes packets, a pod's socket overflows, or a kernel table is too small.
    Critical,
}

impl Severity {
    /// As in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_of_a_newer_agent_keeps_its_name() {
        for name in ["table-full", "quic-fails"] {
            let json = format!(r#"{{"rule":"{name}"}}"#);
            let entry: Entry = serde_json::from_str(&json).unwrap();
            assert_eq!(entry.rule.known().is_some(), name == "table-full");
            assert_eq!(entry.rule.to_string(), name);
            assert_eq!(serde_json::to_value(&entry).unwrap()["rule"], name);
        }
    }
}
