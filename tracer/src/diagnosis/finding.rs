//! What a rule finds.

use serde::Serialize;
use serde_json::{Map, Value};

use super::rule::Rule;
use super::sentence::Sentence;
use super::signal::Trouble;
use crate::event::DropReason;

/// How bad a finding is, and whether this node is the cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Weight {
    /// It is over.
    Past,
    /// This node drops packets, but so few that nobody needs to act.
    Few,
    /// Something fails, and nothing on this node is seen to be the cause.
    Elsewhere,
    /// Nothing fails yet.
    #[serde(rename = "omen")]
    Warning,
    /// This node drops packets.
    Node,
}

/// What one rule found.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Finding {
    /// The rule.
    pub rule: Rule,
    /// What it is about, such as the destination or the table. It stays the same while the same thing is wrong, whatever the
    /// figures are. Empty if the rule alone names it.
    #[serde(skip)]
    pub subject: String,
    /// The pods that are affected, `NS/NAME`.
    #[serde(skip)]
    pub pods: Vec<String>,
    /// Other pods with the same problem, where they are too many for a finding each.
    #[serde(skip)]
    pub alike: Vec<String>,
    /// What fails, if the agent counts it as an episode.
    #[serde(skip)]
    pub trouble: Option<Trouble>,
    /// How bad it is.
    pub weight: Weight,
    /// Share of the attempts that fail because of it, 0 to 1: of the node's attempts, or of those of the pod that was
    /// asked for. Ranks findings of the same weight.
    #[serde(skip)]
    pub share: f64,
    /// True if the host or pod that does not answer is on this node. The failure is then not elsewhere, whatever the
    /// cause.
    #[serde(skip)]
    pub towards_here: bool,
    /// Why this node drops the packets, where it does.
    #[serde(skip)]
    pub drop_reason: Option<DropReason>,
    /// True if they are dropped because another connection has the source port that a masquerade gave them.
    #[serde(skip)]
    pub is_port_conflict: bool,
    /// The sentence.
    pub sentence: Sentence,
    /// Since when, RFC 3339, UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// The figures that the sentence rests on.
    pub figures: Map<String, Value>,
    /// The next command to run.
    pub next: String,
    /// What cannot be known from here.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unknown: Option<String>,
}

impl Finding {
    /// Of this rule, without anything that the rule has to add. Nothing is known to be at fault on this node.
    pub fn new(rule: Rule) -> Self {
        Self {
            rule,
            subject: String::new(),
            pods: Vec::new(),
            alike: Vec::new(),
            trouble: None,
            weight: Weight::Elsewhere,
            share: 0.0,
            towards_here: false,
            drop_reason: None,
            is_port_conflict: false,
            sentence: Sentence::default(),
            since: None,
            figures: Map::new(),
            next: String::new(),
            unknown: None,
        }
    }
}
