//! Compares every view of one workload with its client's log, and with the fault that was injected.

use std::{ops::RangeInclusive, time::UNIX_EPOCH};

use serde_json::Value;

use super::cell::{Cell, Fault};
use crate::{
    api::{elements, text},
    grade::{Grade, Outcome},
    workload::logged::Call,
};

/// The agents' window, in seconds.
const WINDOW: f64 = 60.0;
/// The clients go on calling during a question. A call that ends this close to either end of the window may be counted or not.
const EDGE: f64 = 2.0;
/// The time from the timeout of the client to that of the agent.
const DNS_DELAY: f64 = 4.0;
/// The most by which `since` may differ from the first failure.
const SINCE: f64 = 10.0;

pub struct Views<'a> {
    /// `why` about the client.
    pub own: &'a Value,
    /// `why` about all workloads.
    pub namespace: &'a Value,
    /// The same with `--since`.
    pub timeline: &'a Value,
    /// `top --once`.
    pub top: &'a str,
}

/// `client` is `NS/NAME`.
pub fn grade(cell: &Cell, client: &str, calls: &[Call], views: &Views) -> Outcome {
    let server = client.replace(&cell.client(), &cell.server());
    let is_hit = |of: &&Value| {
        elements(&of["pods"])
            .iter()
            .any(|pod| pod == client || *pod == server)
    };
    // Names that have never had an address give only `warning`, so their story has the severity `info`.
    let is_of_names = |story: &Value| {
        cell.fault() == Some(Fault::MissingNames) && story["cause"].as_str() == cell.cause()
    };
    let is_alarm =
        |of: &&Value| of["weight"] != "past" && (of["severity"] != "info" || is_of_names(of));
    let lists = [
        ("why", views.own, "findings"),
        ("why -n", views.namespace, "findings"),
        ("timeline", views.timeline, "stories"),
    ];
    let (mut flaws, mut is_missing) = (Vec::new(), false);
    for (view, answer, list) in lists {
        let all = elements(&answer[list]).iter().filter(is_alarm);
        let found: Vec<&Value> = all.filter(|of| view == "why" || is_hit(of)).collect();
        let mut own = Vec::new();
        match (cell.fault(), &found[..]) {
            (None, []) => {}
            (Some(_), []) => is_missing = true,
            (Some(fault), [only]) => own = check(cell, fault, calls, only, answer),
            _ => own.extend(found.iter().map(|of| text(&of["sentence"]).to_owned())),
        }
        flaws.extend(own.iter().map(|flaw| format!("{view}: {flaw}")));
    }
    let rows = views
        .top
        .lines()
        .filter(|row| row.starts_with(client) || row.starts_with(&server));
    let causes: Vec<&str> = rows
        .filter_map(|row| row.split_whitespace().nth(3))
        .collect();
    if causes != Vec::from_iter(cell.cause()) {
        flaws.push(format!("top has the causes {causes:?}"));
    }
    let failed = calls.iter().filter(|call| call.has_failed).count();
    let grade = match cell.fault() {
        fault if fault.is_some() != (failed > 0) => {
            flaws.push(format!("the client has {failed} failures"));
            Grade::NotRun
        }
        None if flaws.is_empty() => Grade::Quiet,
        None => Grade::FalseAlarm,
        Some(_) if !flaws.is_empty() => Grade::Wrong,
        Some(_) if is_missing => Grade::Silent,
        Some(_) => Grade::Named,
    };
    flaws.extend(is_missing.then(|| "a view has no finding".to_owned()));
    Outcome::new(grade, flaws.join("\n"))
}

/// The flaws of a finding, or of an entry of the timeline.
fn check(
    cell: &Cell,
    fault: Fault,
    calls: &[Call],
    finding: &Value,
    answer: &Value,
) -> Vec<String> {
    let mut flaws = Vec::new();
    if finding["cause"].as_str() != cell.cause() {
        flaws.push(format!("{}: {}", finding["cause"], finding["sentence"]));
    }
    let all = finding.to_string();
    let foreign = foreign_name(cell, &all);
    flaws.extend(foreign.map(|name| format!("it names another workload: …{name}…")));
    let Some(first) = calls
        .iter()
        .filter(|call| call.has_failed)
        .map(|call| call.began)
        .reduce(f64::min)
    else {
        return flaws;
    };
    let since = seconds(&finding["since"]).or_else(|| seconds(&finding["start"]));
    if since.is_none_or(|since| (since - first).abs() > SINCE) {
        flaws.push(format!("it began at {first:.0}, not at {since:.0?}"));
    }
    let Some(time) = seconds(&answer["time"]).filter(|_| answer.get("stories").is_none()) else {
        return flaws;
    };
    // A lookup without an answer is counted when its deadline has passed.
    let time = time
        - if fault == Fault::SilentDns {
            DNS_DELAY
        } else {
            0.0
        };
    let missing = cell.missing_names().into_iter();
    let unnamed = missing.filter(|name| !all.contains(name));
    flaws.extend(unnamed.map(|name| format!("it lacks the name {name}")));
    let totals = elements(&finding["totals"]).iter();
    let totals = totals.filter(|of| {
        !["packets_", "queries_"]
            .iter()
            .any(|kind| text(&of["kind"]).starts_with(kind))
    });
    let failed: u64 = totals.clone().filter_map(|of| of["failed"].as_u64()).sum();
    let truth = in_window(calls.iter().filter(|call| call.has_failed), time);
    if !truth.contains(&failed) {
        flaws.push(format!("{truth:?} calls failed, not {}", finding["totals"]));
    }
    // A share may leave out the calls from before the first failure.
    let most = *in_window(calls.iter(), time).end();
    // Calls may fail in several ways, each with its own share: connects to a stopped server time out once its queue is full.
    let is_impossible = |total: &Value| {
        let own = total["failed"].as_u64().unwrap_or_default();
        let possible = truth.start().saturating_sub(failed - own).max(own)..=most;
        total["calls"]
            .as_u64()
            .is_some_and(|calls| !possible.contains(&calls))
    };
    if totals.clone().any(is_impossible) {
        flaws.push(format!(
            "a share does not fit {truth:?} failures of at most {most} calls: {}",
            finding["totals"]
        ));
    }
    flaws
}

/// The least and the most of these calls that the window may have.
fn in_window<'a>(calls: impl Iterator<Item = &'a Call>, time: f64) -> RangeInclusive<u64> {
    let ends: Vec<f64> = calls.map(|call| call.ended).collect();
    let count = |edge: f64| {
        let window = time - WINDOW - edge..time + edge;
        ends.iter().filter(|end| window.contains(end)).count() as u64
    };
    count(-EDGE)..=count(EDGE)
}

fn seconds(time: &Value) -> Option<f64> {
    let time = humantime::parse_rfc3339(time.as_str()?).ok()?;
    Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs_f64())
}

/// The text around the first name of another workload, or of the noise.
fn foreign_name<'a>(cell: &Cell, all: &'a str) -> Option<&'a str> {
    let own = format!("{:02}", cell.number);
    let places = ["client", "server", ".gone"].into_iter().flat_map(|start| {
        let numbers = all
            .match_indices(start)
            .filter_map(move |(at, _)| Some((at, all.get(at + start.len()..)?.get(..2)?)));
        numbers.filter(|(_, number)| number.parse::<u8>().is_ok() && **number != own)
    });
    let at = places.map(|(at, _)| at).chain(all.find("noise")).next()?;
    all.get(all.floor_char_boundary(at.saturating_sub(100))..all.floor_char_boundary(at + 60))
}
