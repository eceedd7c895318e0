//! Compares the first finding of a verdict with the truth.

use serde_json::Value;

use super::{
    cell::Direction,
    truth::{Place, Truth},
};
use crate::{
    api::{elements, text},
    grade::{Grade, Outcome, label},
};

/// The hops of a verdict, in their order.
const HOPS: [&str; 7] = [
    "name",
    "client_pod",
    "service",
    "client_node",
    "network",
    "server_node",
    "server_pod",
];

pub fn outcome(verdict: &Value, truth: &Truth) -> Outcome {
    let (finding, grade) = (&verdict["findings"][0], grade(verdict, truth));
    let trace = &finding["trace"];
    let mut notes = Vec::new();
    let evidence = if !trace.is_null() {
        let (direction, place) = (text(&trace["direction"]), last_place(trace));
        format!(
            "{direction} at {place}, {} of {} lost",
            trace["lost"], trace["sent"]
        )
    } else if grade == Grade::Located {
        let (device, direction) = mentions(finding, truth);
        notes.push("located without a trace");
        notes.extend(device.then_some("located without a trace, and the text has the device"));
        notes
            .extend(direction.then_some("located without a trace, and the text has the direction"));
        format!("no trace (has device: {device}, has direction: {direction})")
    } else {
        "no trace".to_owned()
    };
    let [hop, cause, headline] = ["hop", "cause", "headline"].map(|key| text(&finding[key]));
    let hop = match elements(&finding["between"]) {
        [first, last] if hop == "unknown" => format!("{}..{}", text(first), text(last)),
        _ => hop.to_owned(),
    };
    let answer = if finding.is_null() {
        "no finding".to_owned()
    } else {
        format!("{hop}, {evidence} [{cause}] {headline}")
    };
    Outcome {
        grade,
        notes,
        details: format!("truth:  {truth}\ntracer: {answer}"),
    }
}

fn grade(verdict: &Value, truth: &Truth) -> Grade {
    let finding = &verdict["findings"][0];
    if !::tests::health::has_fault(verdict) || finding.is_null() {
        return Grade::Silent;
    }
    grade_hop(finding, truth).max(grade_evidence(finding, truth))
}

fn grade_hop(finding: &Value, truth: &Truth) -> Grade {
    let hop = label(&truth.hop);
    let range = match (text(&finding["hop"]), elements(&finding["between"])) {
        ("unknown", [first, last]) => [text(first), text(last)],
        ("unknown", _) => return Grade::Vague,
        (named, _) if named == hop => return Grade::Located,
        _ => return Grade::Wrong,
    };
    let rank = |hop: &str| HOPS.iter().position(|of| *of == hop);
    if truth
        .range
        .is_some_and(|of| of.each_ref().map(label) == range)
    {
        Grade::Located
    } else if (rank(range[0])..=rank(range[1])).contains(&rank(&hop)) {
        Grade::Vague
    } else {
        Grade::Wrong
    }
}

fn grade_evidence(finding: &Value, truth: &Truth) -> Grade {
    let trace = &finding["trace"];
    if trace.is_null() {
        return match text(&finding["certainty"]) {
            "observed" => Grade::Located,
            _ => Grade::Vague,
        };
    }
    let place = last_place(trace);
    match trace["direction"].as_str() {
        None => Grade::Vague,
        Some(direction) if direction != label(&truth.direction) => Grade::Wrong,
        _ if truth.last.contains(&place) => Grade::Located,
        _ if place.device.is_empty() || truth.passed.contains(&place) => Grade::Vague,
        _ => Grade::Wrong,
    }
}

fn last_place(trace: &Value) -> Place {
    let pod = text(&trace["pod"]).rsplit('/').next();
    Place {
        node: text(&trace["node"]).to_owned(),
        pod: pod.unwrap_or_default().to_owned(),
        device: text(&trace["device"]).to_owned(),
    }
}

/// Whether the text or the figures have the device, and the direction. This search for words does not affect the grade.
fn mentions(finding: &Value, truth: &Truth) -> (bool, bool) {
    let figures = finding["figures"]
        .as_object()
        .into_iter()
        .flat_map(|of| of.values());
    let all: String = figures
        .chain([&finding["headline"], &finding["why"]])
        .map(Value::to_string)
        .collect();
    let has = |wanted: &str| {
        let mut words = all.split(|letter: char| !letter.is_alphanumeric());
        !wanted.is_empty() && words.any(|word| word.eq_ignore_ascii_case(wanted))
    };
    let directions = match truth.direction {
        Direction::Request => ["request", "requests", "queries"],
        Direction::Reply => ["reply", "replies", "answers"],
    };
    let has_device = truth.last.iter().any(|place| has(&place.device));
    (has_device, directions.into_iter().any(has))
}
