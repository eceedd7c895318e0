//! How well tracer has described a fault in one cell of a grid.

pub mod calls;
mod question;

use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;

pub use self::question::Question;

/// Calls must work for so long before a fault, or tracer has no past to compare them with. It needs 10 s and 10 answers.
pub const PAST: Duration = Duration::from_secs(15);

/// Ordered from best to worst. The grid of places uses `Located` and `Vague`, and the other grids use `Named` and `Partial`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Grade {
    Named,
    Located,
    Partial,
    Vague,
    Wrong,
    Silent,
    /// A healthy cell without an alarm.
    Quiet,
    #[value(name = "false alarm")]
    FalseAlarm,
    #[value(name = "not run")]
    NotRun,
}

pub struct Outcome {
    pub grade: Grade,
    /// The reason for the grade, in several lines.
    pub details: String,
    /// Facts that do not affect the grade. The summary counts them.
    pub notes: Vec<&'static str>,
}

impl Outcome {
    pub fn new(grade: Grade, details: String) -> Self {
        Self {
            grade,
            details,
            notes: Vec::new(),
        }
    }

    pub fn without_verdict(grade: Grade, error: &anyhow::Error) -> Self {
        Self::new(grade, format!("{error:#}"))
    }

    /// A cell that could not be played is graded `not run`.
    pub fn or_not_run(played: Result<Self>) -> Self {
        played.unwrap_or_else(|error| Self::without_verdict(Grade::NotRun, &error))
    }

    /// The cell's name and grade, with the details below.
    pub fn entry(&self, name: &str) -> String {
        let details = self.details.replace('\n', "\n    ");
        format!("{name}: {}\n    {details}", label(&self.grade))
    }
}

/// The name of a value in the output, and in tracer's JSON.
pub fn label(value: &impl ValueEnum) -> String {
    let value = value.to_possible_value();
    value.map_or_default(|of| of.get_name().to_owned())
}

/// The part of a cell's name that shows whether its client and server share a node.
pub fn nodes_label(has_one_node: bool) -> String {
    if has_one_node {
        "one_node"
    } else {
        "two_nodes"
    }
    .to_owned()
}
