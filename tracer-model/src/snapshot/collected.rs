//! The lists of calls, and which of them an agent did not collect.

use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize, Serializer};

use super::Snapshot;

/// A kind of calls that a snapshot may lack, because a hook did not run or the agent did not count them yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// [`Snapshot::flows`].
    Flows,
    /// [`Snapshot::connects_by_server`].
    Connects,
    /// [`Snapshot::datagrams`].
    Datagrams,
    /// [`Snapshot::lookups_by_server`].
    Lookups,
}

impl Part {
    const ALL: [Self; 4] = [Self::Flows, Self::Connects, Self::Datagrams, Self::Lookups];

    /// What events and the pods' counters cannot show in its place.
    const fn words(self) -> &'static str {
        match self {
            Self::Flows => "connections that work",
            Self::Connects => "connects that wait",
            Self::Datagrams => "delivered datagrams",
            Self::Lookups => "lookups by server",
        }
    }
}

impl Snapshot {
    /// True if the agent did not collect this part. Its list is empty then, which does not show that there were no such calls.
    pub const fn lacks(&self, part: Part) -> bool {
        match part {
            Part::Flows => self.flows.is_missing(),
            Part::Connects => self.connects_by_server.is_missing(),
            Part::Datagrams => self.datagrams.is_missing(),
            Part::Lookups => self.lookups_by_server.is_missing(),
        }
    }

    /// All that it lacks, such as `delivered datagrams, lookups by server`. `None` if it lacks nothing.
    pub fn not_collected(&self) -> Option<String> {
        let missing = Part::ALL.into_iter().filter(|part| self.lacks(*part));
        let words: Vec<&str> = missing.map(Part::words).collect();
        (!words.is_empty()).then(|| words.join(", "))
    }
}

/// A list that is empty if it was not collected, as the default is. JSON leaves it out then, because `[]` means that there is none.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "Option<Vec<T>>")]
pub struct Collected<T> {
    rows: Vec<T>,
    is_collected: bool,
}

impl<T> Collected<T> {
    pub(crate) const fn is_missing(&self) -> bool {
        !self.is_collected && self.rows.is_empty()
    }
}

impl<T> Default for Collected<T> {
    fn default() -> Self {
        None.into()
    }
}

impl<T> From<Option<Vec<T>>> for Collected<T> {
    fn from(rows: Option<Vec<T>>) -> Self {
        Self {
            is_collected: rows.is_some(),
            rows: rows.unwrap_or_default(),
        }
    }
}

impl<T> From<Vec<T>> for Collected<T> {
    fn from(rows: Vec<T>) -> Self {
        Some(rows).into()
    }
}

impl<T> Deref for Collected<T> {
    type Target = Vec<T>;

    fn deref(&self) -> &Vec<T> {
        &self.rows
    }
}

impl<T> DerefMut for Collected<T> {
    fn deref_mut(&mut self) -> &mut Vec<T> {
        &mut self.rows
    }
}

impl<T: Serialize> Serialize for Collected<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.rows.serialize(to)
    }
}
