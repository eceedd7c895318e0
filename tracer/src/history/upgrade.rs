//! Converts what tracer 0.2 and earlier have saved of a finding that lasts.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use tracer_diagnosis::timeline::{totals::CONNECTS_FAILED, upgrade_total};
use tracer_model::history::Total;

use super::{
    clock::Moment,
    totals::{Pod, Totals},
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Finding {
    totals: Vec<Count>,
    /// The connects that failed after their counter was last read.
    uncounted: u64,
    pod_starts: BTreeMap<String, Moment>,
}

/// It had both a counter and a sum of events.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Count {
    words: (String, String),
    /// The counter's earlier runs, its present one, and the part of both that is not the finding's.
    before: u64,
    now: u64,
    earlier: u64,
    is_lower_bound: bool,
    events: u64,
    lacks_events: bool,
    namespaces: BTreeMap<String, u64>,
    pods: BTreeMap<String, u64>,
    earlier_pods: BTreeMap<String, u64>,
}

/// Adds `counted` if it is missing.
pub fn finding(saved: &mut Value) -> serde_json::Result<()> {
    if !saved.is_object() || saved.get("counted").is_some() {
        return Ok(());
    }
    let Finding {
        totals,
        uncounted,
        pod_starts,
    } = Finding::deserialize(&*saved)?;
    let total = |old: Count| {
        let (singular, what) = old.words;
        let late = if what == CONNECTS_FAILED.1 {
            uncounted
        } else {
            0
        };
        let counted = old.before.saturating_add(old.now).saturating_add(late);
        let counted = counted.saturating_sub(old.earlier);
        let mut total = Total {
            count: counted.max(old.events),
            at_least: old.is_lower_bound || old.lacks_events && old.events > counted,
            indirect: false,
            what,
            singular,
            namespaces: old.namespaces,
            pods: old.pods,
            earlier_pods: old.earlier_pods,
        };
        upgrade_total(&mut total);
        total
    };
    let pod = |(name, first): (String, Moment)| {
        let uid = saved["lineage"]["pods"][&name]["uid"].as_str();
        // The uid of the earlier pod was not saved.
        let earlier = uid.and(saved["recreated"].get(&name)).map(|_| "");
        let uids = earlier.into_iter().chain(uid).map(str::to_owned).collect();
        let first = Some(first);
        (name, Pod { uids, first })
    };
    let counted = Totals {
        all: totals.into_iter().map(total).collect(),
        pods: pod_starts.into_iter().map(pod).collect(),
    };
    saved["counted"] = serde_json::to_value(counted)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tracer_diagnosis::timeline::totals::{REQUESTS_FAILED, SERVED_FAILED};

    use super::*;

    #[test]
    fn earlier_totals_get_the_words_under_which_new_failures_count() {
        let mut saved = json!({"totals": [
            {"words": ["established connection failed", "established connections failed"], "events": 7},
            {"words": ["incoming connection failed", "incoming connections failed"], "events": 5},
        ]});
        finding(&mut saved).unwrap();
        let counted = Totals::deserialize(&saved["counted"]).unwrap();
        let all = counted.all.iter();
        let found: Vec<_> = all.map(|of| (&*of.what, of.count, of.indirect)).collect();
        assert_eq!(
            found,
            [(REQUESTS_FAILED.1, 7, false), (SERVED_FAILED.1, 5, true)]
        );
    }
}
