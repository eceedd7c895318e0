//! The ways in which queries fail.

use tracer_model::facts::{QueryGroup, QueryResult};

/// Results that one fault gives side by side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Class {
    Errors,
    Waits,
    Empty,
    Truncated,
    Contradicted,
}

impl Class {
    pub const fn of(result: QueryResult) -> Option<Self> {
        Some(match result {
            QueryResult::Answer | QueryResult::Negative => return None,
            QueryResult::Contradicted => Self::Contradicted,
            QueryResult::Empty => Self::Empty,
            QueryResult::Truncated => Self::Truncated,
            QueryResult::Slow | QueryResult::Silent => Self::Waits,
            QueryResult::Servfail | QueryResult::Refused | QueryResult::Error => Self::Errors,
        })
    }

    pub fn has(self, group: &QueryGroup) -> bool {
        Self::of(group.result) == Some(self)
    }

    /// True if a server's client gets such a result when these queries of the server fail.
    pub fn may_follow(self, own: &QueryGroup) -> bool {
        matches!(
            (self, Self::of(own.result)),
            (Self::Errors, Some(Self::Errors)) | (Self::Errors | Self::Waits, Some(Self::Waits))
        )
    }

    /// That of the forwarded query, if its failure is what the server passes on.
    pub fn passed_on(group: &QueryGroup) -> Option<Self> {
        Self::of(group.forwarded?.result)
    }
}
