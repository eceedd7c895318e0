//! Reads a stored snapshot of any release. This is the only place that fills in what earlier agents did not write.
//!
//! It invents no calls: a list that is missing stays [not collected](Snapshot::not_collected).

use serde::Deserialize as _;
use serde_json::Value;

use super::Snapshot;

impl Snapshot {
    /// That of a recording or an observation.
    pub fn from_stored(mut json: Value) -> serde_json::Result<Self> {
        let pods = json.get_mut("pods").and_then(Value::as_array_mut);
        pods.into_iter().flatten().for_each(upgrade_figures);
        json.get_mut("total").into_iter().for_each(upgrade_figures);
        let mut snapshot = Self::deserialize(json)?;
        if snapshot.watched_since.is_unknown() {
            snapshot.watched_since = snapshot.since;
        }
        // A loss of events without a time may be as late as the snapshot.
        for hook in &mut snapshot.hooks {
            if hook.lost > 0 || hook.suppressed > 0 {
                hook.last_lost.get_or_insert(snapshot.time);
            }
        }
        Ok(snapshot)
    }
}

/// Truncated answers without a count for the window may all be in it.
fn upgrade_figures(figures: &mut Value) {
    if let Some(dns) = figures.get_mut("dns").and_then(Value::as_object_mut)
        && let Some(all) = dns.get("truncated").cloned()
    {
        dns.entry("recent_truncated").or_insert(all);
    }
}
