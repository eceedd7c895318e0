//! Maps and sets that are built once, and then only read.
//!
//! The judge keeps about 40 of them for each of thousands of nodes, and most have a few entries. A sorted list has no unused
//! space, so it takes a third of the memory of a `HashMap` or `BTreeMap`.

use std::borrow::Borrow;

/// A map. If it is collected from entries with the same key, it keeps the last one.
#[derive(Debug)]
pub struct Index<K, V>(MultiIndex<K, V>);

impl<K: Ord, V> Index<K, V> {
    /// The entry with this key.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let entries = &self.0.0;
        let place = entries.binary_search_by(|(of, _)| of.borrow().cmp(key));
        place.ok().map(|at| (&entries[at].0, &entries[at].1))
    }

    /// The value of this key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    /// All entries, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        self.0.0.iter().map(|(key, value)| (key, value))
    }

    /// All keys, sorted.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for Index<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut entries = sorted(entries);
        entries.dedup_by(|later, kept| {
            let is_same = later.0 == kept.0;
            if is_same {
                std::mem::swap(later, kept);
            }
            is_same
        });
        Self(MultiIndex(exact(entries)))
    }
}

/// A map that keeps all values of a key, in the order in which they were collected.
#[derive(Debug)]
pub struct MultiIndex<K, V>(Box<[(K, V)]>);

impl<K: Ord, V> MultiIndex<K, V> {
    /// The values of this key.
    pub fn get<'s>(
        &'s self,
        key: &K,
    ) -> impl DoubleEndedIterator<Item = &'s V> + Clone + use<'s, K, V> {
        let from = &self.0[self.0.partition_point(|(of, _)| of < key)..];
        let found = &from[..from.partition_point(|(of, _)| of == key)];
        found.iter().map(|(_, value)| value)
    }

    /// All keys, sorted.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        let same = self.0.chunk_by(|(one, _), (other, _)| one == other);
        same.map(|entries| &entries[0].0)
    }

    /// True without entries.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for MultiIndex<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        Self(exact(sorted(entries)))
    }
}

/// A set.
#[derive(Debug)]
pub struct Set<K>(Index<K, ()>);

impl<K: Ord> Set<K> {
    /// True if it has this key.
    pub fn contains<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.get(key).is_some()
    }
}

impl<K: Ord> FromIterator<K> for Set<K> {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> Self {
        Self(keys.into_iter().map(|key| (key, ())).collect())
    }
}

fn sorted<K: Ord, V>(entries: impl IntoIterator<Item = (K, V)>) -> Vec<(K, V)> {
    let mut entries = Vec::from_iter(entries);
    entries.sort_by(|(one, _), (other, _)| one.cmp(other));
    entries
}

/// Moves the entries into an allocation of their size. Shrinking in place would leave small gaps between the indexes.
fn exact<T>(mut entries: Vec<T>) -> Box<[T]> {
    entries.drain(..).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRIES: [(&str, u8); 5] = [("b", 3), ("a", 2), ("b", 5), ("c", 4), ("b", 1)];

    #[test]
    fn index_keeps_the_last_value_of_a_key() {
        let index = Index::from_iter(ENTRIES);
        assert!(index.iter().eq([(&"a", &2), (&"b", &1), (&"c", &4)]));
        assert_eq!(["b", "d"].map(|key| index.get(key)), [Some(&1), None]);
    }

    #[test]
    fn multi_index_keeps_the_order_of_values() {
        let index = MultiIndex::from_iter(ENTRIES);
        assert!(index.get(&"b").eq(&[3, 5, 1]));
        assert_eq!(index.get(&"bb").next(), None);
        assert!(index.keys().eq(&["a", "b", "c"]));
    }
}
