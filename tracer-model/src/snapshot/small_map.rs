//! A map from names to figures. Most have one or two entries, and a `BTreeMap` would allocate space for eleven.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    ops::{Deref, DerefMut, Index},
};

use compact_str::CompactString;
use litemap::LiteMap;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A sorted list with the JSON of a `BTreeMap`. `LiteMap` itself would write an empty map as `[]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SmallMap<V>(LiteMap<CompactString, V>);

impl<V> SmallMap<V> {
    /// True without entries.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<V> Deref for SmallMap<V> {
    type Target = LiteMap<CompactString, V>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<V> DerefMut for SmallMap<V> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl<V> Index<&str> for SmallMap<V> {
    type Output = V;

    fn index(&self, name: &str) -> &V {
        self.0.get(name).expect("the map has this name")
    }
}

impl<V> From<BTreeMap<String, V>> for SmallMap<V> {
    fn from(map: BTreeMap<String, V>) -> Self {
        let mut entries = Vec::with_capacity(map.len());
        entries.extend(map.into_iter().map(|(name, value)| (name.into(), value)));
        Self(LiteMap::from_sorted_store_unchecked(entries))
    }
}

impl<V, const N: usize> From<[(String, V); N]> for SmallMap<V> {
    fn from(entries: [(String, V); N]) -> Self {
        BTreeMap::from(entries).into()
    }
}

impl<V> FromIterator<(String, V)> for SmallMap<V> {
    fn from_iter<I: IntoIterator<Item = (String, V)>>(entries: I) -> Self {
        BTreeMap::from_iter(entries).into()
    }
}

impl<'a, V> IntoIterator for &'a SmallMap<V> {
    type Item = (&'a CompactString, &'a V);
    type IntoIter = <&'a LiteMap<CompactString, V> as IntoIterator>::IntoIter;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl<V: Serialize> Serialize for SmallMap<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self)
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for SmallMap<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<String, V>::deserialize(deserializer).map(Self::from)
    }
}

impl<V: JsonSchema> JsonSchema for SmallMap<V> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        BTreeMap::<String, V>::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        BTreeMap::<String, V>::json_schema(generator)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_that_of_a_btree_map() {
        for (read, written) in [("{}", "{}"), (r#"{"b":1,"a":2,"b":3}"#, r#"{"a":2,"b":3}"#)] {
            let map: SmallMap<u64> = serde_json::from_str(read).unwrap();
            assert_eq!(serde_json::to_string(&map).unwrap(), written);
            assert_eq!(map.len(), map.0.into_tuple_vec().capacity());
        }
    }
}
