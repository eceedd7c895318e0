//! `why --fail-on`: decides whether an answer stops a script. An answer that is incomplete or `unknown` always does.

use std::{collections::HashSet, str::FromStr, time::SystemTime};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use tracer_model::{
    history::{Change, Entry, FindingHistory, Severity},
    rule::Rule,
    time::Time,
};

use crate::{Health, Verdict, verdict::finding::Weight, words::seconds_between};

/// The exit code of an answer that stops a script.
pub const EXIT_CODE: u8 = 3;

/// The value of `--fail-on`: the mildest state that stops a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    /// Anything but `fine`.
    Warning,
    /// `fails` and `sick`.
    Fails,
    /// Only `sick`.
    Sick,
}

impl FromStr for Gate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "warning" => Ok(Self::Warning),
            "fails" => Ok(Self::Fails),
            "sick" => Ok(Self::Sick),
            _ => Err("expected warning, fails or sick".into()),
        }
    }
}

impl Gate {
    fn is_reached(self, state: Health) -> bool {
        match state {
            Health::Fine => false,
            Health::Warning => self == Self::Warning,
            Health::FailsElsewhere => self != Self::Sick,
            Health::Sick | Health::Unknown => true,
        }
    }

    /// For a verdict.
    pub fn stops(self, verdict: &Verdict) -> bool {
        !verdict.is_complete || self.is_reached(verdict.health)
    }

    /// For the verdict on the present that goes with `--since`. Without one, nothing shows that any call works.
    pub fn stops_since(self, present: Option<&Verdict>, from: SystemTime) -> bool {
        let Some(verdict) = present else { return true };
        let is_within = seconds_between(from, verdict.time) >= verdict.window_seconds;
        let findings = verdict.findings.iter().filter(|finding| {
            let is_earlier = finding.is_over && finding.last.is_some_and(|last| last < from);
            finding.weight != Weight::Harmless && !is_earlier
        });
        // A fault that was not over at `from` counts with the state that it had then.
        let mut states = findings.map(|of| Health::of_faults([(of.weight, false)].into_iter()));
        ((is_within || !verdict.is_complete || verdict.health == Health::Unknown)
            && self.stops(verdict))
            || states.any(|state| self.is_reached(state.unwrap_or(Health::Warning)))
    }

    /// For the part of a node's history that is asked for.
    pub fn stops_history(self, history: &FindingHistory, from: SystemTime) -> bool {
        *history.since > from || !history.gaps.is_empty() || self.has_fault(&history.entries, from)
    }

    /// For the JSON of a timeline of several nodes.
    pub fn stops_timeline(self, json: &impl Serialize) -> Result<bool> {
        #[derive(Deserialize)]
        struct Timeline {
            since: Time,
            findings: Vec<Entry>,
            unknown: Vec<String>,
        }
        let timeline: Timeline = serde_json::from_slice(&serde_json::to_vec(json)?)?;
        Ok(!timeline.unknown.is_empty() || self.has_fault(&timeline.findings, *timeline.since))
    }

    fn has_fault(self, entries: &[Entry], from: SystemTime) -> bool {
        let earlier = entries
            .iter()
            .filter(|of| of.change == Change::Ended && *of.time < from);
        let earlier: HashSet<u64> = earlier.map(|of| of.finding).collect();
        (entries.iter()).any(|of| !earlier.contains(&of.finding) && self.is_reached(state(of)))
    }
}

/// The severity `warning` also stands for failed calls, so the rule distinguishes them from slow calls and early warnings.
fn state(entry: &Entry) -> Health {
    match (entry.severity, entry.rule.known()) {
        (Severity::Critical, _) => Health::Sick,
        (Severity::Info, _)
        | (
            _,
            Some(
                Rule::TableFills
                | Rule::WasFull
                | Rule::DnsSlow
                | Rule::ConnectsSlow
                | Rule::PathDegraded
                | Rule::ObjectState,
            ),
        ) => Health::Warning,
        _ => Health::FailsElsewhere,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const GATES: [Gate; 3] = [Gate::Warning, Gate::Fails, Gate::Sick];
    const FROM: &str = "2026-01-01T12:00:00Z";

    fn stopped(findings: &[Value], unknown: &[&str]) -> [bool; 3] {
        let json = json!({"since": FROM, "findings": findings, "unknown": unknown});
        GATES.map(|gate| gate.stops_timeline(&json).unwrap())
    }

    fn entry(change: &str, time: &str, (rule, severity): (&str, &str)) -> Value {
        let time = format!("2026-01-01T{time}Z");
        json!({"finding": 1, "change": change, "time": time, "rule": rule, "severity": severity})
    }

    #[test]
    fn a_gate_stops_at_its_state_and_at_worse_ones() {
        for (fault, expected) in [
            (("connects-fail", "info"), [true, false, false]),
            (("table-fills", "warning"), [true, false, false]),
            (("connects-fail", "warning"), [true, true, false]),
            (("table-full", "critical"), [true; 3]),
        ] {
            let found = stopped(&[entry("started", "11:00:00", fault)], &[]);
            assert_eq!(found, expected, "{fault:?}");
        }
    }

    #[test]
    fn a_fault_counts_unless_it_ended_before_the_period() {
        let fault = ("table-full", "critical");
        for (end, counts) in [("11:59:59", false), ("12:00:01", true)] {
            let entries = [
                entry("started", "11:00:00", fault),
                entry("ended", end, fault),
            ];
            assert_eq!(stopped(&entries, &[]), [counts; 3], "{end}");
        }
    }

    #[test]
    fn missing_evidence_stops_every_gate() {
        assert_eq!(stopped(&[], &[]), [false; 3]);
        assert_eq!(stopped(&[], &["what happens on n2"]), [true; 3]);
        let from = Time::from(FROM);
        for (since, gaps, stops) in [
            (from, vec![], false),
            (from, vec![(from, from)], true),
            (Time::from("2026-01-01T12:00:01Z"), vec![], true),
        ] {
            let history = FindingHistory {
                since,
                gaps,
                ..FindingHistory::default()
            };
            assert_eq!(Gate::Sick.stops_history(&history, *from), stops);
        }
        assert!(Gate::Sick.stops_since(None, *from));
        assert!(Gate::Sick.is_reached(Health::Unknown));
    }
}
