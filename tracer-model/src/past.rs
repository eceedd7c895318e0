//! What the calls between a workload and a peer did before the window. The agent keeps that for a day.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tracer_common::ending::Ending;

use crate::{
    fails::{BEYOND_CHANCE, FEWEST_ANSWERED, FEWEST_FAILED, SMALLEST_SHARE, WORSE},
    time::Time,
};

/// What a row counts.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Transport {
    /// Connects and requests.
    Tcp,
    /// Datagrams other than DNS.
    Udp,
    /// Lookups.
    Dns,
}

/// Calls that have ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Counts {
    /// Those that got an answer without an error, or needed none.
    pub answered: u64,
    /// Those that failed or were given up.
    pub failed: u64,
    /// The mean time from a request to its answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer_seconds: Option<f64>,
}

impl Counts {
    /// So many failed calls, and no others.
    pub const fn failed(failed: u64) -> Self {
        Self {
            answered: 0,
            failed,
            answer_seconds: None,
        }
    }

    /// The calls on established connections. A connection without a request counts as one.
    /// `errors`: those that fail whole connections, and those that fail requests.
    pub fn of_connections(ended: impl Fn(Ending) -> u64, answers: u64, errors: [u64; 2]) -> Self {
        let sum = |is_wanted: fn(Ending) -> bool| {
            let endings = Ending::ALL.into_iter().filter(|ending| is_wanted(*ending));
            endings.map(&ended).fold(0, u64::saturating_add)
        };
        let lacks_answer = |ending| {
            use Ending::{Answered, Cancelled, CutOff, Stalled};
            !matches!(ending, Answered | Cancelled | CutOff | Stalled)
        };
        let all = answers.saturating_add(sum(lacks_answer));
        let all = all.max(sum(|_| true));
        // A failed handshake may be both a failed connection and an error.
        let connections = sum(Ending::is_failure).max(errors[0]);
        let failed = connections.saturating_add(errors[1]);
        Self {
            answered: all.saturating_sub(failed),
            failed,
            answer_seconds: None,
        }
    }

    /// The answered and the failed ones.
    pub const fn all(&self) -> u64 {
        self.answered.saturating_add(self.failed)
    }

    /// The share that failed, 0 to 1.
    pub fn share(&self) -> f64 {
        self.failed as f64 / self.all().max(1) as f64
    }

    /// Both together.
    #[must_use]
    pub fn plus(self, more: Self) -> Self {
        let part = more.answered as f64 / self.answered.saturating_add(more.answered).max(1) as f64;
        let mean = self.answer_seconds.zip(more.answer_seconds);
        let mean = mean.map(|(own, other)| own + part * (other - own));
        Self {
            answered: self.answered.saturating_add(more.answered),
            failed: self.failed.saturating_add(more.failed),
            answer_seconds: mean.or(self.answer_seconds).or(more.answer_seconds),
        }
    }

    /// True if a much larger share has failed than before, be it by chance or not.
    pub fn is_above(&self, before: &Self) -> bool {
        let [own, other] = [(self, before), (before, self)]
            .map(|(failing, answering)| failing.failed as f64 * answering.answered as f64);
        self.share() >= SMALLEST_SHARE && own > WORSE * other
    }

    /// True if it is, and chance does not explain that.
    pub fn is_clearly_above(&self, before: &Self) -> bool {
        let is_certain = if before.failed == 0 {
            before.answered as f64 * self.share() >= FEWEST_FAILED as f64
        } else {
            self.difference(before) >= BEYOND_CHANCE
        };
        self.failed >= FEWEST_FAILED
            && before.answered >= FEWEST_ANSWERED
            && self.is_above(before)
            && is_certain
    }

    /// The statistic of the G-test for "both have the same share".
    pub fn difference(&self, other: &Self) -> f64 {
        let likelihood = |counts: &Self| -> f64 {
            let parts = [counts.answered, counts.failed].into_iter();
            let parts = parts.filter(|part| *part > 0).map(|part| part as f64);
            parts
                .map(|part| part * (part / counts.all() as f64).ln())
                .sum()
        };
        2.0 * (likelihood(self) + likelihood(other) - likelihood(&self.plus(*other)))
    }
}

impl std::iter::Sum for Counts {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), Self::plus)
    }
}

/// The calls of a workload on one node, from some time on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Period {
    /// When they began. RFC 3339, UTC.
    pub since: Time,
    /// How they ended.
    #[serde(flatten)]
    pub counts: Counts,
}

/// The calls got worse at some time, and still are.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Worsening {
    /// The calls until then.
    pub before: Period,
    /// The calls since then.
    pub after: Period,
    /// True if `before` is that of another address, whose place this one has taken, as in a rollout.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replaced: bool,
}

/// The past of some calls. It covers all pods of their workload on the node, also earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Past {
    /// All calls of the last day.
    pub all: Period,
    /// Set if a larger share fails than before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fails_more: Option<Worsening>,
    /// Set if the answers take much longer than earlier in the last hour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slower: Option<Worsening>,
    /// True if an open call has waited far longer than any before it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hangs: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_clearly_above_the_past_only_if_it_is_large_and_no_chance() {
        let counts = |[failed, all]: [u64; 2]| Counts {
            answered: all - failed,
            ..Counts::failed(failed)
        };
        for (before, after, expected) in [
            ([0, 10], [5, 5], true),
            ([0, 9], [500, 500], false),
            ([0, 1000], [4, 4], false),
            ([0, 100], [10, 200], true),
            ([0, 30], [100, 2000], false),
            ([0, 100_000], [9, 1000], false),
            ([1, 3000], [10, 200], true),
            ([50, 100], [30, 30], true),
            ([1000, 10_000], [5, 6], false),
            ([10_000, 100_000], [15_000, 100_000], false),
        ] {
            let found = counts(after).is_clearly_above(&counts(before));
            assert_eq!(found, expected, "{before:?}, then {after:?}");
        }
    }
}
