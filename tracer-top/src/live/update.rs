//! What a source sends to the view.

use std::time::Duration;

use tracer_diagnosis::evidence::Failure;
use tracer_model::{event::Line, snapshot::Snapshot};

use crate::overview::{Overview, cluster::Evidence};

/// An update from one node or from several.
#[derive(Debug)]
pub enum Update {
    /// New figures of one node, and the time since the previous ones.
    Figures(Box<Snapshot>, Duration),
    /// A failure on that node, and its line.
    Event(Box<Failure>, String),
    /// This many events were lost because they came too fast.
    Missed(u64),
    /// A new stream of events starts. It repeats events of the last stream.
    StreamBegins,
    /// There is no stream of events, for this reason.
    EventsSilent(String),
    /// A new overview of several nodes, and what a recording of it has.
    Overview(Box<Overview>, Option<Box<Evidence>>),
    /// What the source does before it has the first figures.
    Progress(String),
    /// There is no answer with figures, for this reason.
    Silent(String),
}

impl Update {
    /// Reads a line of an agent's events.
    pub fn of_line(line: String) -> Option<Self> {
        if let Some(failure) = Failure::parse(&line) {
            return Some(Self::Event(Box::new(failure), line));
        }
        match Line::read(&line)? {
            Line::Missed(count) => Some(Self::Missed(count)),
            Line::Event(_) => None,
        }
    }

    /// True if the update changes the figures; false for events, which may come in thousands.
    pub(super) fn changes_figures(&self) -> bool {
        matches!(
            self,
            Self::Figures(..) | Self::Overview(..) | Self::Progress(_) | Self::Silent(_)
        )
    }
}
