//! From the JSON of a command to the answer of a tool. Fields that are not named here are passed on.

use std::{cmp::Reverse, collections::BTreeMap};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::{Map, Value, json};

use super::{budget, child::Printed};

/// The fields by which events are counted.
const GROUP: [&str; 7] = [
    "kind", "pod", "outcome", "result", "cause", "reason", "answer",
];
const MOST_GROUPS: usize = 10;
/// The fields of a match that are kept, and most matches.
const MATCH: [&str; 8] = [
    "text", "count", "failed", "called", "common", "served", "causes", "harmless",
];
const MOST_MATCHES: usize = 3;

pub fn verdict(printed: &Printed) -> Result<Value> {
    let mut answer = object(printed)?;
    ensure!(
        answer.get("health").is_some_and(Value::is_string),
        "the agent sent no verdict"
    );
    // The other sentences repeat the findings and the proof.
    let has_findings = answer.get("findings").and_then(|all| all.get(0)).is_some();
    // The findings and the summary have these counts in fewer bytes.
    answer.remove("calls");
    answer.remove("calls_command");
    let has_summary = answer.contains_key("proof") || answer.contains_key("complaint");
    let is_clear = answer["health"] == "fine" || answer["health"] == "unknown";
    if (is_clear || !has_findings) && !has_summary && !answer.contains_key("doubts") {
        let first = answer.get("sentences").and_then(|all| all.get(0)).cloned();
        answer.extend(first.map(|first| ("summary".to_owned(), first)));
    }
    if let Some(Value::Object(complaint)) = answer.get_mut("complaint") {
        shorten_matches(complaint);
    }
    let mut findings = take(&mut answer, "findings");
    for finding in findings.iter_mut().filter_map(Value::as_object_mut) {
        if finding.contains_key("why") {
            finding.remove("sentence");
        }
        shorten_lookups(finding);
        let effects = finding.get_mut("effects").and_then(Value::as_array_mut);
        for effect in effects
            .into_iter()
            .flatten()
            .filter_map(Value::as_object_mut)
        {
            effect.retain(|key, _| key != "why" && key != "hit");
        }
    }
    finish(answer, printed, vec![("findings", findings)])
}

/// The text of a lookup has its steps in fewer bytes.
fn shorten_lookups(parent: &mut Map<String, Value>) {
    let all = parent.get_mut("lookups").and_then(Value::as_array_mut);
    for lookup in all.into_iter().flatten().filter_map(Value::as_object_mut) {
        lookup.retain(|key, _| ["name", "pod", "text"].contains(&&**key));
    }
}

/// Leaves space for the findings.
fn shorten_matches(complaint: &mut Map<String, Value>) {
    shorten_lookups(complaint);
    complaint.remove("others");
    let mut matches = take(complaint, "matches");
    let omitted = complaint
        .get("matches_omitted")
        .and_then(Value::as_u64)
        .unwrap_or_default();
    let more = matches.split_off(matches.len().min(MOST_MATCHES)).len() as u64;
    for found in matches.iter_mut().filter_map(Value::as_object_mut) {
        found.retain(|key, value| {
            MATCH.contains(&&**key) && !value.is_null() && *value != json!([])
        });
    }
    complaint.insert("matches".to_owned(), matches.into());
    complaint.insert(
        "matches_omitted".to_owned(),
        omitted.saturating_add(more).into(),
    );
}

pub fn timeline(printed: &Printed) -> Result<Value> {
    let mut answer = object(printed)?;
    // The timeline of one node has `entries`.
    let mut entries = [take(&mut answer, "findings"), take(&mut answer, "entries")].concat();
    entries.reverse();
    entries.sort_by_key(|entry| entry["severity"] == "info");
    let mut stories = take(&mut answer, "stories");
    stories.sort_by_cached_key(|of| {
        (
            of["severity"] == "info",
            of["over"] == true,
            Reverse(of["end"].to_string()),
        )
    });
    // The stories are made from these.
    answer.remove("open");
    for entry in entries.iter_mut().filter_map(Value::as_object_mut) {
        entry.remove("course");
    }
    finish(
        answer,
        printed,
        vec![("stories", stories), ("findings", entries)],
    )
}

pub fn events(printed: &Printed, limit: usize) -> Result<Value> {
    let (mut total, mut events) = (0, Vec::new());
    let mut groups: BTreeMap<String, (Value, usize)> = BTreeMap::new();
    for line in printed.stdout.lines().rev() {
        let mut event: Map<String, Value> =
            serde_json::from_str(line).context("the agent sent no JSON")?;
        if let Some(Value::Object(pod)) = event.get_mut("pod") {
            pod.remove("uid");
        }
        let group: Value = GROUP
            .iter()
            .filter_map(|key| Some((*key, event.get(*key)?.clone())))
            .collect();
        groups.entry(group.to_string()).or_insert((group, 0)).1 += 1;
        total += 1;
        if events.len() < limit {
            events.push(event.into());
        }
    }
    let mut groups = groups.into_values().collect::<Vec<_>>();
    groups.sort_by_key(|(_, count)| Reverse(*count));
    let numbers = [
        ("total", total),
        ("events_omitted", total - events.len()),
        ("counts_omitted", groups.len().saturating_sub(MOST_GROUPS)),
    ];
    let counts = groups
        .into_iter()
        .take(MOST_GROUPS)
        .map(|(mut group, count)| {
            group["count"] = count.into();
            group
        });
    let answer = numbers
        .into_iter()
        .map(|(key, number)| (key.to_owned(), number.into()));
    finish(
        answer.collect(),
        printed,
        vec![("counts", counts.collect()), ("events", events)],
    )
}

pub fn calls(printed: &Printed) -> Result<Value> {
    let mut answer = object(printed)?;
    let (mut rows, names) = (take(&mut answer, "rows"), take(&mut answer, "names"));
    for row in rows.iter_mut().filter_map(Value::as_object_mut) {
        row.retain(|_, value| !value.is_null() && *value != json!([]) && *value != json!({}));
        let endings = row.get_mut("endings").and_then(Value::as_array_mut);
        for ending in endings
            .into_iter()
            .flatten()
            .filter_map(Value::as_object_mut)
        {
            let facts = take(ending, "common")
                .into_iter()
                .map(|fact| fact["text"].clone());
            ending.insert("common".to_owned(), facts.collect());
        }
    }
    // A few names come first, because the rows may take all the space.
    let omitted = answer
        .get("names_omitted")
        .and_then(Value::as_u64)
        .unwrap_or_default();
    let more = names.len().saturating_sub(MOST_GROUPS) as u64;
    answer.insert(
        "names_omitted".to_owned(),
        omitted.saturating_add(more).into(),
    );
    let names = names.into_iter().take(MOST_GROUPS).collect();
    finish(answer, printed, vec![("names", names), ("rows", rows)])
}

pub fn explanation(cause: Option<&str>) -> Result<Value> {
    let text = crate::explain::text(cause).map_err(|error| anyhow!(error))?;
    Ok(json!({"text": text}))
}

fn object(printed: &Printed) -> Result<Map<String, Value>> {
    serde_json::from_str(&printed.stdout).context("the agent sent no JSON")
}

fn take(answer: &mut Map<String, Value>, key: &str) -> Vec<Value> {
    match answer.remove(key) {
        Some(Value::Array(items)) => items,
        _ => Vec::new(),
    }
}

/// Marks each command that does more than look. `kubectl debug` adds a container to a pod.
fn mark_commands(finding: &mut Map<String, Value>) {
    let all = finding.get_mut("commands").and_then(Value::as_array_mut);
    for command in all.into_iter().flatten().filter(|of| of.is_object()) {
        let line = command
            .get("command")
            .and_then(Value::as_str)
            .unwrap_or_default();
        if line.starts_with("kubectl debug ")
            || command.get("privileged").is_some()
            || command["action"] != "check"
        {
            command["needs_consent"] = true.into();
        }
    }
}

fn finish(
    mut answer: Map<String, Value>,
    printed: &Printed,
    mut lists: Vec<(&str, Vec<Value>)>,
) -> Result<Value> {
    answer.remove("sentences");
    // `next` does not show whether its command changes something. `commands` does.
    let next = answer
        .remove("next")
        .filter(|_| answer.contains_key("source"));
    answer.extend(next.map(|next| ("ask_platform_team".to_owned(), next)));
    for item in lists
        .iter_mut()
        .flat_map(|list| &mut list.1)
        .filter_map(Value::as_object_mut)
    {
        item.remove("next");
        mark_commands(item);
    }
    // A list of thousands of nodes is cut, so its length needs a field.
    if let Some(Value::Object(nodes)) = answer.get_mut("nodes") {
        for key in ["asked", "unanswered", "left_out"] {
            let mut all = take(nodes, key);
            nodes.insert(format!("{key}_count"), all.len().into());
            all.truncate(5);
            nodes.insert(key.to_owned(), all.into());
        }
    }
    if !answer.contains_key("api_server") {
        answer.extend(printed.cluster.clone());
    }
    if !printed.warnings.is_empty() {
        answer.insert("warnings".to_owned(), json!(printed.warnings));
    }
    budget::fit(&answer.into(), &lists)
}

#[cfg(test)]
mod tests;
