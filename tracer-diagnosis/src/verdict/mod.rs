//! The verdict on a node or a pod.

pub mod calls;
pub mod complaint;
pub mod finding;
pub mod lookup;
pub mod proof;
pub mod route;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;
use tracer_model::nodes::Nodes;
use tracer_model::{past::Counts, time::Time};

pub use crate::judge::health::{Health, Watched};
use crate::verdict::calls::Calls;
use crate::verdict::complaint::Matched;
use crate::verdict::finding::Finding;
use crate::verdict::proof::Proof;

/// Most findings of a verdict, and most that the history follows.
pub const MOST_FINDINGS: usize = 200;

/// What people and programs get to know.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Verdict {
    /// What was asked for, in a verdict from several nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// The node's name. Missing if the subject is not on one node.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// `NS/NAME`, if a pod was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// When the figures were taken, RFC 3339, UTC.
    pub time: Time,
    /// The state in the first line of the text, where `fails_elsewhere` is `fails`.
    pub health: Health,
    /// False if a node that may be on the path of the calls has not answered, or if lookups or connections were not watched.
    #[serde(rename = "complete")]
    pub is_complete: bool,
    /// What the agents could see.
    pub watched: Watched,
    /// The callers and servers between which not every call was served: at most 20, those with most failures first.
    pub calls: Vec<Calls>,
    /// If the state is `warning` although no finding needs action: the calls that did not succeed, in sentences.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub doubts: Vec<String>,
    /// One for each finding. If none needs action, one about what was seen comes first. With a `complaint`, one about that does.
    pub sentences: Vec<String>,
    /// The command to run next.
    pub next: String,
    /// The command that shows all calls of the subject.
    pub calls_command: String,
    /// What was seen of a pod, a workload or a Service, if no finding needs action.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proof: Option<Proof>,
    /// With `--error` or `--to`: what was asked, and the calls that match. If any does, or may be related, `health` is at least `warning`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub complaint: Option<Matched>,
    /// The worst first. Those that explain the calls of a `complaint` come before the others.
    pub findings: Vec<Finding>,
    /// The number of findings beyond those in `findings`.
    pub findings_omitted: usize,
    /// What cannot be known from here, or not now.
    pub unknown: Vec<String>,
    /// Who was asked, in a verdict from several nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<Nodes>,
    /// By node and pod: the sum of its TCP rows in which calls have failed. `calls` has only the first of them.
    #[serde(skip)]
    pub failing_rows: BTreeMap<(String, String), Counts>,
    /// The lines before the findings. If none of those needs action, they are the first of `sentences`.
    #[serde(skip)]
    pub all_clear: Vec<String>,
    /// The nodes that keep it from being complete, in words.
    #[serde(skip)]
    pub gaps: Option<String>,
    /// What was not watched, and where, in words.
    #[serde(skip)]
    pub unwatched: Option<String>,
    /// Without a fault: the protocols of the answers that were not read, or the reason.
    #[serde(skip)]
    pub unread: Option<String>,
    /// The part of `unknown` that is about the agent, and not about a finding.
    #[serde(skip)]
    pub blind_spots: Vec<String>,
    /// True if no finding of the node or the pod involves this node.
    #[serde(skip)]
    pub is_blameless: bool,
    /// The time that the counts cover, in seconds.
    #[serde(skip)]
    pub window_seconds: f64,
}

impl Verdict {
    /// True if no finding needs action, although calls may have failed.
    pub const fn has_no_fault(&self) -> bool {
        matches!(self.health, Health::Fine | Health::Unknown) || !self.doubts.is_empty()
    }
}
