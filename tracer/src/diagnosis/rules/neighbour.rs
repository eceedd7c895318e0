//! The neighbour tables: full, thrashing, filling, or full a while ago.

use std::cmp::Ordering;

use serde_json::json;
use tracer_common::dns::Cause;

use super::shared::{figures, ratio, since, victims, victims_among, window};
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::finding::{Finding, Weight};
use crate::diagnosis::rule::Rule;
use crate::diagnosis::sentence::Sentence;
use crate::diagnosis::signal::Trouble;
use crate::diagnosis::words::{count, counted, later, moment, name, share, span};
use crate::doctor::thresholds_for;
use crate::event::{Family, PressureState};
use crate::export::snapshot::Table;

/// A table that was full is reported for so long.
const PAST_SECONDS: u64 = 3600;
/// The table thrashes if at least this share of the new entries had been removed just before.
const THRASHES: f64 = 0.05;
/// The least number of such entries in the window.
const THRASHES_AT_LEAST: u64 = 20;

/// Below this share of the limit, and with more time left than this, there is no pressure.
const CALM: f64 = 0.6;
const SOON: f64 = 600.0;

/// Creations are refused, because the table is full.
pub(super) fn table_full(facts: &Facts) -> Vec<Finding> {
    let rule = |family: Family| -> Option<Finding> {
        let label = table_name(facts, family);
        let refused = facts.active(Trouble::TableFull(family));
        let of_lookups = Trouble::Dns(Cause::NeighbourTableFull);
        let lookups = facts.active(of_lookups);
        // A failed lookup does not show which family's table was full.
        let node = facts.of_node();
        // A lookup ends later than the refusal that made it fail, which may have left the window by then.
        // An agent that was started in between has no episode of the refusals, but their number.
        let refusals = |family: Family| {
            let of_node = node.episode(Trouble::TableFull(family));
            let (recent, last) = of_node.map_or((0, ""), |e| (e.recent_failed, &e.last));
            let all = node.figures().neighbour.get(family.name());
            (recent, last, all.map_or(0, |figures| figures.table_full))
        };
        let other = Family::ALL.into_iter().find(|other| *other != family)?;
        let mainly = match refusals(family).cmp(&refusals(other)) {
            Ordering::Equal => family == Family::Ipv4,
            order => order.is_gt(),
        };
        let lookups = lookups.filter(|_| mainly);
        if refused.is_none() && lookups.is_none() {
            return None;
        }
        let table = facts.table(family);
        let began = &refused.or(lookups)?.since;
        let died = lookups.or(refused)?;
        // Where packets are forwarded, created and refused entries are counted for different pods.
        let victims = match lookups {
            Some(_) => victims(facts, of_lookups, died),
            None => victims_among(facts, died, &[]),
        };
        let (what, end) = match lookups {
            Some(_) => ("lookups", "fail"),
            None => ("new entries", "are refused"),
        };
        let what = format!("{} {end}", victims.sentence(facts, what, ""));
        let limit = table.map_or(0, |t| t.limits[2]);
        let holder = facts.top_holder(family);
        let held = holder.map_or_else(String::new, |(pod, held)| {
            let asked = facts.pod.is_some_and(|asked| name(asked) == name(pod));
            format!(
                "; {} holds {} of {} entries",
                if asked { "it".to_owned() } else { name(pod) },
                count(held),
                count(limit)
            )
        });
        // The table was full when it refused. If far fewer entries than the limit were ever seen, the limit has been
        // raised since.
        let is_raised = table.is_some_and(|table| highest(table) * 10 < limit * 7);
        let (advice, next) = if is_raised {
            ("its limit has been raised since", "tracer top".into())
        } else {
            ("raise gc_thresh3 or move pods", raise(facts, family, table))
        };
        Some(Finding {
            subject: family.name().to_owned(),
            pods: if lookups.is_some() || facts.pod.is_some() {
                victims.names
            } else {
                let refused = facts.suffering(Trouble::TableFull(family));
                refused.into_iter().map(|(pod, _)| name(pod)).collect()
            },
            trouble: Some(Trouble::TableFull(family)),
            weight: Weight::Node,
            share: ratio(died.recent_failed, died.recent_attempts),
            sentence: Sentence::from(format!("{label} full"))
                .since(&format!(" {}", since(facts, began)))
                .then(&format!(": {what}{held}; {advice}")),
            since: Some(began.clone()),
            figures: figures([
                ("family", json!(family.name())),
                ("entries", json!(table.and_then(|t| t.entries))),
                ("limit", json!(limit)),
                ("refused", json!(refused.map(|e| e.recent_failed))),
                ("creations", json!(refused.map(|e| e.recent_attempts))),
                ("lookups_failed", json!(lookups.map(|_| victims.failed))),
                ("lookups", json!(lookups.map(|_| victims.attempts))),
                (
                    "pods_with_failed_lookups",
                    json!(lookups.map_or(0, |_| victims.pods)),
                ),
                ("top_holder", json!(holder.map(|(pod, _)| name(pod)))),
                ("top_holder_entries", json!(holder.map(|(_, n)| n))),
            ]),
            next,
            ..Finding::new(Rule::TableFull)
        })
    };
    Family::ALL.into_iter().filter_map(rule).collect()
}

/// Entries are removed and created again at once: the next step is a full table.
pub(super) fn table_thrashes(facts: &Facts) -> Vec<Finding> {
    let rule = |family: Family| -> Option<Finding> {
        let label = table_name(facts, family);
        let again = facts.active(Trouble::Recreated(family))?;
        let part = ratio(again.recent_failed, again.recent_attempts);
        if again.recent_failed < THRASHES_AT_LEAST || part < THRASHES {
            return None;
        }
        let table = facts.table(family);
        Some(Finding {
            subject: family.name().to_owned(),
            trouble: Some(Trouble::Recreated(family)),
            weight: Weight::Node,
            share: part / 10.0, // costs time, and no packet yet
            sentence: Sentence::from(format!("{label} thrashes"))
                .since(&format!(" {}", since(facts, &again.since)))
                .then(&format!(
                    ": {} of {} new entries {} had been evicted less than 10 s before, because the node talks to \
                     more neighbours than the table holds",
                    count(again.recent_failed),
                    count(again.recent_attempts),
                    window(facts),
                )),
            since: Some(again.since.clone()),
            figures: figures([
                ("family", json!(family.name())),
                ("recreated", json!(again.recent_failed)),
                ("created", json!(again.recent_attempts)),
                ("limits", json!(table.map(|t| t.limits))),
            ]),
            next: raise(facts, family, table),
            ..Finding::new(Rule::TableThrashes)
        })
    };
    Family::ALL.into_iter().filter_map(rule).collect()
}

/// The pressure is up, and nothing is refused yet.
pub(super) fn table_fills(facts: &Facts) -> Vec<Finding> {
    let rule = |family: Family| -> Option<Finding> {
        let label = table_name(facts, family);
        let table = facts.table(family)?;
        let entries = table.entries?;
        let node = facts.of_node();
        let full = node.active(Trouble::TableFull(family));
        let is_calm = (table.pressure.known()).is_none_or(|state| *state == PressureState::Normal);
        if full.is_some() || is_calm {
            return None;
        }
        let limit = table.limits[2];
        // The pressure falls only after 30 s of calm.
        let soon = table
            .time_until_full_seconds
            .is_some_and(|left| left < SOON);
        if ratio(entries, limit) < CALM && !soon {
            return None;
        }
        let until = table.time_until_full_seconds.map_or_else(
            || ", and does not grow at present".to_owned(),
            |left| match left {
                ..=0.0 => ", and is full now".to_owned(),
                _ => format!(", and full in about {} at the present rate", span(left)),
            },
        );
        let holder = facts.top_holder(family);
        let held = holder.map_or_else(String::new, |(pod, n)| {
            format!("; {} holds {}", name(pod), counted(n, "entry", "entries"))
        });
        let refused = match node.episode(Trouble::TableFull(family)) {
            Some(_) => format!("nothing was refused {}", window(facts)),
            None => "nothing is refused yet".to_owned(),
        };
        Some(Finding {
            subject: family.name().to_owned(),
            weight: Weight::Warning,
            share: ratio(entries, limit),
            sentence: format!(
                "{label} has {} of {} entries ({}){until}{held}; {refused}",
                count(entries),
                count(limit),
                share(entries, limit)
            )
            .into(),
            figures: figures([
                ("family", json!(family.name())),
                ("entries", json!(entries)),
                ("limit", json!(limit)),
                ("pressure", json!(table.pressure)),
                (
                    "time_until_full_seconds",
                    json!(table.time_until_full_seconds),
                ),
                ("top_holder", json!(holder.map(|(pod, _)| name(pod)))),
                ("top_holder_entries", json!(holder.map(|(_, n)| n))),
            ]),
            next: raise(facts, family, Some(table)),
            ..Finding::new(Rule::TableFills)
        })
    };
    Family::ALL.into_iter().filter_map(rule).collect()
}

/// It was full within the last hour.
pub(super) fn was_full(facts: &Facts) -> Vec<Finding> {
    let rule = |family: Family| -> Option<Finding> {
        let label = table_name(facts, family);
        let episode = facts.episode(Trouble::TableFull(family))?;
        let over = episode.recent_failed == 0;
        let ago = later(&episode.last, &facts.snapshot.time)?.as_secs();
        if !over || ago > PAST_SECONDS {
            return None;
        }
        let now = &facts.snapshot.time;
        let of = facts
            .pod
            .map_or_else(String::new, |pod| format!(" of {}", name(pod)));
        Some(Finding {
            subject: family.name().to_owned(),
            pods: facts.pod.map(name).into_iter().collect(),
            trouble: Some(Trouble::TableFull(family)),
            weight: Weight::Past,
            share: ratio(episode.failed, episode.attempts),
            sentence: format!(
                "{label} was full from {} to {}: {}{of} refused; none since",
                moment(&episode.since, now),
                moment(&episode.last, now),
                counted(episode.failed, "new entry", "new entries"),
            )
            .into(),
            since: Some(episode.since.clone()),
            figures: figures([
                ("family", json!(family.name())),
                ("refused", json!(episode.failed)),
                ("last", json!(episode.last)),
            ]),
            next: format!(
                "tracer events --since {}m --kind neighbour_overflow",
                ago / 60 + 10
            ),
            ..Finding::new(Rule::WasFull)
        })
    };
    Family::ALL.into_iter().filter_map(rule).collect()
}

/// What a sentence calls the table.
fn table_name(facts: &Facts, family: Family) -> String {
    let shared = if facts.snapshot.shared_kernel {
        " (shared by all nodes on this kernel)"
    } else {
        ""
    };
    format!("{} neighbour table{shared}", family.label())
}

/// The highest number of entries that was seen.
fn highest(table: &Table) -> u64 {
    let now = table.entries.unwrap_or(0);
    table.entries_peak_since_start.max(now)
}

/// The command that raises the limits as `doctor` advises.
fn raise(facts: &Facts, family: Family, table: Option<&Table>) -> String {
    let Some(table) = table else {
        return "tracer doctor".into();
    };
    let [low, middle, high] = thresholds_for(highest(table), table.limits[2]);
    let keys = [3, 2, 1].map(|n| format!("net.{}.neigh.default.gc_thresh{n}", family.name()));
    let platform = facts.snapshot.platform;
    platform.set(&[(&keys[0], high), (&keys[1], middle), (&keys[2], low)])
}
