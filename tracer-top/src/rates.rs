//! The shares of failed calls that all views show.

use tracer_model::watch::Calls;

/// How many calls of the window have failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Share {
    pub failed: u64,
    /// 0 if there were none, or if they are not counted.
    pub all: u64,
}

impl Share {
    pub fn ratio(self) -> Option<f64> {
        (self.all > 0).then(|| self.failed as f64 / self.all as f64)
    }

    pub const fn plus(self, other: Self) -> Self {
        Self {
            failed: self.failed.saturating_add(other.failed),
            all: self.all.saturating_add(other.all),
        }
    }
}

/// The rates that the metrics also have. They include harmless failures.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rates {
    /// Lookups that got an error or no answer.
    pub lookups: Share,
    /// Names without an address.
    pub names: Share,
    pub connects: Share,
}

impl Rates {
    pub fn of(calls: Calls) -> Self {
        let share = |failed: u32, all: u32| Share {
            failed: failed.into(),
            all: all.max(failed).into(),
        };
        Self {
            lookups: share(calls.lookups_failed, calls.lookups),
            names: share(calls.names_unresolved, calls.names),
            connects: share(calls.connects_failed, calls.connects),
        }
    }

    pub const fn plus(self, other: Self) -> Self {
        Self {
            lookups: self.lookups.plus(other.lookups),
            names: self.names.plus(other.names),
            connects: self.connects.plus(other.connects),
        }
    }
}
