//! The lists of calls, and which of them an agent did not collect.

use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize, Serializer};

/// A kind of calls that a snapshot may lack, because a hook did not run or the agent did not count them yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// [`Snapshot::flows`](super::Snapshot::flows).
    Flows,
    /// [`Snapshot::connects_by_server`](super::Snapshot::connects_by_server).
    Connects,
    /// [`Snapshot::datagrams`](super::Snapshot::datagrams).
    Datagrams,
    /// [`Snapshot::lookups_by_server`](super::Snapshot::lookups_by_server).
    Lookups,
}

impl Part {
    pub(super) const ALL: [Self; 4] = [Self::Flows, Self::Connects, Self::Datagrams, Self::Lookups];

    /// What events and the pods' counters cannot show in its place.
    pub(super) const fn words(self) -> &'static str {
        match self {
            Self::Flows => "connections that work",
            Self::Connects => "connects that wait",
            Self::Datagrams => "delivered datagrams",
            Self::Lookups => "lookups by server",
        }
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
