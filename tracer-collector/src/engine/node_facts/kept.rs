//! Facts that stay for the window. The failures that they explain do, even if the fault has been repaired.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant, SystemTime},
};

/// Most facts of one kind.
const MOST: usize = 64;

/// The latest fact for each key.
pub struct Kept<K, V>(BTreeMap<K, (Instant, V)>);

impl<K, V> Default for Kept<K, V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Clone, V: Clone> Kept<K, V> {
    /// Notes a fact. If there are too many, the oldest goes.
    pub fn put(&mut self, key: K, fact: V) {
        self.0.insert(key, (Instant::now(), fact));
        if self.0.len() > MOST {
            let oldest = self.0.iter().min_by_key(|(_, (at, _))| *at);
            oldest
                .map(|(key, _)| key.clone())
                .and_then(|key| self.0.remove(&key));
        }
    }

    /// The fact, and when it was noted.
    pub fn get(&self, key: &K) -> Option<&(Instant, V)> {
        self.0.get(key)
    }

    /// The fact, for a change that does not make it stay longer.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.0.get_mut(key).map(|(_, fact)| fact)
    }

    /// Takes a fact back.
    pub fn remove(&mut self, key: &K) {
        self.0.remove(key);
    }

    /// The facts of the window.
    pub fn within(&self, window: Duration) -> Vec<V> {
        let recent = self.0.values().filter(|(at, _)| at.elapsed() <= window);
        recent.map(|(_, fact)| fact.clone()).collect()
    }
}

/// A time as facts have it.
pub fn stamp(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time).to_string()
}

/// The same for a moment that was so long ago.
pub fn stamp_before(age: Duration) -> String {
    stamp(crate::export::time_of_day::before(SystemTime::now(), age))
}

/// The same for now.
pub fn now() -> String {
    stamp(SystemTime::now())
}
