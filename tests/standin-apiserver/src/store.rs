//! The objects, and the history of their changes for watches.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Value, json};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

/// The objects of all kinds. A kind is named by its plural, such as `pods`.
#[derive(Default)]
pub struct Store {
    objects: BTreeMap<String, Vec<Value>>,
    /// The version, the kind and the line of each change.
    changes: Vec<(u64, String, Bytes)>,
    /// The number of versions after the first.
    pub(crate) increments: u64,
    /// A watch cannot start from an older version.
    pub(crate) oldest: u64,
    /// The kind and the channel of each watch.
    pub(crate) watches: Vec<(String, UnboundedSender<Bytes>)>,
}

impl Store {
    /// The objects of a kind, oldest first. Watches do not see changes that are made through this reference.
    pub fn all(&mut self, plural: &str) -> &mut Vec<Value> {
        self.objects.entry(plural.to_owned()).or_default()
    }

    pub(crate) fn position(&self, plural: &str, is_it: impl Fn(&Value) -> bool) -> Option<usize> {
        self.objects.get(plural)?.iter().position(is_it)
    }

    /// Never 0, which means "any version" in a request.
    pub(crate) fn version(&self) -> u64 {
        100 + self.increments
    }

    /// Replaces the object at this position, or adds a new one. Returns it with its version.
    pub(crate) fn put(
        &mut self,
        plural: &str,
        position: Option<usize>,
        mut object: Value,
    ) -> Value {
        if let Some(position) = position {
            self.record(plural, "MODIFIED", &mut object);
            self.all(plural)[position] = object.clone();
        } else {
            self.record(plural, "ADDED", &mut object);
            self.all(plural).push(object.clone());
        }
        object
    }

    pub(crate) fn remove(&mut self, plural: &str, position: usize) -> Value {
        let mut object = self.all(plural).remove(position);
        self.record(plural, "DELETED", &mut object);
        object
    }

    fn record(&mut self, plural: &str, change: &str, object: &mut Value) {
        self.increments += 1;
        let version = self.version();
        object["metadata"]["resourceVersion"] = version.to_string().into();
        let line = event(change, object);
        self.send(plural, &line);
        self.changes.push((version, plural.to_owned(), line));
    }

    /// Sends a line to the open watches of a kind.
    pub(crate) fn send(&mut self, plural: &str, line: &Bytes) {
        self.watches
            .retain(|(kind, watch)| kind != plural || watch.send(line.clone()).is_ok());
    }

    /// All changes of a kind after this version, including future ones. `None` if the version has expired.
    pub(crate) fn watch(&mut self, plural: &str, from: u64) -> Option<UnboundedReceiver<Bytes>> {
        if from == 0 || from < self.oldest {
            return None;
        }
        let (sender, receiver) = mpsc::unbounded_channel();
        for (version, kind, line) in &self.changes {
            if kind == plural && *version > from {
                sender.send(line.clone()).ok()?;
            }
        }
        self.watches.push((plural.to_owned(), sender));
        Some(receiver)
    }
}

/// A line of a watch.
pub fn event(change: &str, object: &Value) -> Bytes {
    format!("{}\n", json!({"type": change, "object": object})).into()
}
