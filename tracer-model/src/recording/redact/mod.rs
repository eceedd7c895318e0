//! Removes names and addresses from evidence, so that a recording can be given to others.

mod addresses;
mod fields;
mod names;

use anyhow::{Context as _, Result};
use serde_json::Value;

pub(crate) use self::fields::Place;
pub use self::fields::Redactor;
use super::Raw;
use crate::{
    directory::Directory,
    event::{Details, Event, question::REDACTED},
    facts::{Expectations, NameFacts},
    snapshot::Snapshot,
};

/// Replaces all names and addresses by pseudonyms, and removes free texts.
pub fn all(raw: &mut Raw) -> Result<()> {
    Redactor::default().recording(raw)
}

impl Redactor {
    /// The same, with the pseudonyms of the recordings before it.
    ///
    /// The evidence passes through this version's types. That drops the fields of a newer agent, which may contain anything.
    pub fn recording(&mut self, raw: &mut Raw) -> Result<()> {
        let snapshot = Snapshot::from_stored(serde_json::from_str(&raw.snapshot)?)?;
        raw.snapshot = self.redact(serde_json::to_value(snapshot)?).to_string();
        // Better now than when the evidence is gone.
        serde_json::from_str::<Snapshot>(&raw.snapshot)
            .context("the redacted recording would be unreadable; please report this bug")?;
        for line in &mut raw.events {
            let mut event: Event = serde_json::from_str(line)?;
            if let Details::Unknown(fields) = &mut event.details {
                fields.retain(|name, value| match name.as_str() {
                    "kind" => value.is_string(),
                    "count" => value.is_number(),
                    _ => false,
                });
            }
            *line = self.redact(serde_json::to_value(event)?).to_string();
        }
        raw.is_redacted = true;
        Ok(())
    }

    /// The same for what the plugin has read in the API server.
    pub fn directory(&mut self, directory: &Directory) -> Result<Directory> {
        Ok(serde_json::from_value(
            self.redact(serde_json::to_value(directory)?),
        )?)
    }
}

/// Replaces only the DNS names that pods looked up, as an agent with `--redact-names` does.
pub fn dns_names(raw: &mut Raw) -> Result<()> {
    let mut snapshot: Value = serde_json::from_str(&raw.snapshot)?;
    if let Some(names) = snapshot.pointer_mut("/node_facts/names") {
        let mut facts: NameFacts = serde_json::from_value(names.take())?;
        facts.redact();
        *names = serde_json::to_value(facts)?;
        raw.snapshot = snapshot.to_string();
    }
    if let Some(expected) = snapshot.pointer_mut("/node_facts/expected") {
        let mut declared: Expectations = serde_json::from_value(expected.take())?;
        let entries = declared.0.iter_mut().flat_map(|of| &mut of.entries);
        entries.for_each(|entry| entry.patterns.fill(REDACTED.to_owned()));
        *expected = serde_json::to_value(declared)?;
        raw.snapshot = snapshot.to_string();
    }
    if (snapshot.as_object_mut()).is_some_and(|fields| fields.remove("looked_up").is_some()) {
        raw.snapshot = snapshot.to_string();
    }
    for line in &mut raw.events {
        let mut event: Value = serde_json::from_str(line)?;
        if let Some(name) = event.get_mut("qname") {
            *name = REDACTED.into();
            *line = event.to_string();
        }
    }
    raw.has_redacted_names = true;
    Ok(())
}

#[cfg(test)]
mod tests;
