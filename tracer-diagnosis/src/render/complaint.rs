//! The calls that a question with `--error` or `--to` has selected, in words.

use tracer_model::text::wrap;

use super::proof::sentence;
use crate::causes::explanation::UNKNOWN;
use crate::verdict::{
    Verdict,
    complaint::{Asked, Match, Matched, Unit},
};
use crate::words::{count, counted, list};

/// Most matches, and most facts of each, unless the text is wide.
const MATCHES: usize = 4;
const FACTS: usize = 6;

const OTHERS: &str =
    "These calls ended differently or have a different peer, but may also cause your error:";

/// `12 calls match your error`.
pub(super) fn result(matched: &Matched) -> String {
    let asked = &matched.asked;
    let calls = match matched.count {
        0 if matched.is_peer_unknown => {
            return "no failed call is known, but tracer cannot tell which calls go to that name"
                .to_owned();
        }
        0 => "no call".to_owned(),
        some => matched.unit.counted(some),
    };
    let with = if matched.is_peer_unknown {
        "possibly with"
    } else {
        "with"
    };
    let to = (asked.to.as_ref().filter(|_| matched.is.is_none())).map(|to| format!(" {with} {to}"));
    let verb = match matched.count {
        0 | 1 if !asked.errors.is_empty() => "matches your error",
        _ if !asked.errors.is_empty() => "match your error",
        0 if matched.has_peer => "failed",
        0 => "was seen",
        _ => "did not end normally",
    };
    let unknown = if asked.is_error_unknown {
        "unknown error; "
    } else {
        ""
    };
    let others = (matched.others_count > 0).then(|| {
        format!(
            "; {} may be related",
            counted(matched.others_count, "other", "others")
        )
    });
    format!(
        "{unknown}{calls}{} {verb}{}",
        to.unwrap_or_default(),
        others.unwrap_or_default()
    )
}

/// The sentences of a verdict with a complaint: one about the selected calls, then one for each finding.
pub fn sentences(verdict: &Verdict) -> Vec<String> {
    let first = verdict.complaint.iter().map(|matched| {
        let matches = matched.all().take(MATCHES).flat_map(|of| {
            let lines = details(verdict, of, FACTS).into_iter();
            let lines = lines.filter(|(label, _)| ["common", "cause", "note"].contains(label));
            [of.text.clone()]
                .into_iter()
                .chain(lines.map(|(_, text)| text))
        });
        let rest = without_match(matched).into_iter().map(|(_, text)| text);
        let all = [result(matched)]
            .into_iter()
            .chain(
                matched
                    .lookups
                    .iter()
                    .map(|of| format!("the lookup of {}", of.text)),
            )
            .chain(matches)
            .chain(rest);
        all.map(|text| sentence(&text))
            .collect::<Vec<_>>()
            .join(" ")
    });
    first
        .chain(verdict.findings.iter().map(|of| sentence(&of.sentence)))
        .collect()
}

/// The lines that were used, and what else there is to say about the question.
pub fn asked(asked: &Asked) -> Vec<(&'static str, String)> {
    let errors = asked.errors.iter().map(|of| {
        let place = match (of.line, of.times) {
            (None, _) => String::new(),
            (Some(line), 1) => format!("line {line}: "),
            (Some(line), times) => format!("line {line}, and {} more like it: ", count(times - 1)),
        };
        let kinds = of.kinds.join(" or ").replace('_', " ");
        let peers = (!of.peers.is_empty() && asked.to.is_none())
            .then(|| format!(", at {}", of.peers.join(" or ")));
        (
            "error",
            format!(
                "{place}\"{}\" (read as: {kinds}{})",
                of.text,
                peers.unwrap_or_default()
            ),
        )
    });
    errors
        .chain(asked.notes.iter().map(|note| ("note", note.clone())))
        .collect()
}

fn lines(out: &mut String, lines: Vec<(&str, String)>) {
    let mut last = "";
    for (label, text) in lines.into_iter().filter(|(_, text)| !text.is_empty()) {
        let shown = if std::mem::replace(&mut last, label) == label {
            ""
        } else {
            label
        };
        wrap(out, &format!("  {shown:<8}"), &" ".repeat(10), &text);
    }
}

/// All that stands between the first line and the findings.
pub(super) fn text(verdict: &Verdict, matched: &Matched, is_wide: bool) -> String {
    let (most, facts) = if is_wide {
        (usize::MAX, usize::MAX)
    } else {
        (MATCHES, FACTS)
    };
    let mut out = String::new();
    lines(
        &mut out,
        matched.is.iter().map(|is| ("it is", is.clone())).collect(),
    );
    lines(&mut out, asked(&matched.asked));
    // The verdict has the nodes that did not answer.
    let missing = matched
        .missing
        .iter()
        .filter(|of| !verdict.blind_spots.contains(of));
    lines(
        &mut out,
        missing.map(|gap| ("missing", gap.clone())).collect(),
    );
    lines(
        &mut out,
        matched
            .lookups
            .iter()
            .map(|of| ("lookup", of.text.clone()))
            .collect(),
    );
    lines(&mut out, without_match(matched));
    let more = (matched.calls_omitted > 0).then(|| {
        format!(
            "and {}",
            counted(matched.calls_omitted as u64, "more peer", "more peers")
        )
    });
    lines(
        &mut out,
        (matched.calls.iter().cloned().chain(more))
            .map(|row| ("calls", row))
            .collect(),
    );
    for (all, omitted, heading) in [
        (&matched.matches, matched.matches_omitted, ""),
        (&matched.others, 0, OTHERS),
    ] {
        if !all.is_empty() && !heading.is_empty() {
            wrap(&mut out, "\n", "", heading);
        }
        for found in all.iter().take(most) {
            out.push('\n');
            wrap(&mut out, "", "    ", &found.text);
            lines(&mut out, details(verdict, found, facts));
        }
        let more = all.len().saturating_sub(most) + omitted;
        if more > 0 {
            let more = counted(
                more as u64,
                "more group of calls is",
                "more groups of calls are",
            );
            wrap(
                &mut out,
                "\n",
                "",
                &format!("{more} not shown: select with --to"),
            );
        }
    }
    out
}

fn without_match(matched: &Matched) -> Vec<(&'static str, String)> {
    let period = format!("in the last {:.0} s", matched.window_seconds);
    let has_peer =
        matched.asked.to.is_some() || matched.asked.errors.iter().all(|of| !of.peers.is_empty());
    let cleared = match (has_peer, matched.has_peer) {
        _ if matched.ruled_out.is_empty() => String::new(),
        (true, false) => format!("{period}, tracer saw no call at all with the named server"),
        (true, true) => format!(
            "for the named server {period}, {}",
            matched.ruled_out.join("; ")
        ),
        (false, _) => format!("{period}, {}", matched.ruled_out.join("; ")),
    };
    let all = [
        ("cleared", cleared),
        ("remains", matched.remains.join(". Or ")),
    ];
    all.into_iter()
        .filter(|(_, text)| !text.is_empty())
        .collect()
}

fn details(verdict: &Verdict, found: &Match, facts: usize) -> Vec<(&'static str, String)> {
    let ends = |all: &[String]| {
        let adds_names = all.iter().any(|end| !found.text.contains(end));
        if adds_names {
            list(all.iter())
        } else {
            String::new()
        }
    };
    let part = (found.with_details as u64) < found.count && !found.common.is_empty();
    let part = part.then(|| format!("of the {} with details: ", count(found.with_details as u64)));
    let common = found.common[..found.common.len().min(facts)].join("; ");
    let served = found
        .served
        .filter(|served| *served > 0 && found.is_direct && found.unit != Unit::Lookups);
    let mut all = vec![
        ("from", ends(&found.clients)),
        ("called", ends(&found.called)),
        ("sent to", list(found.receivers.iter())),
        ("common", part.unwrap_or_default() + &common),
        (
            "works",
            served.map_or_else(String::new, |served| {
                counted(
                    served,
                    "call with this peer was served",
                    "calls with this peer were served",
                )
            }),
        ),
    ];
    let findings = found
        .findings
        .iter()
        .filter_map(|place| verdict.findings.get(*place));
    let known: Vec<_> = findings.filter(|of| of.cause != UNKNOWN.name).collect();
    if found.has_failed {
        all.extend(
            found
                .conntrack
                .iter()
                .map(|line| ("tracked", format!("conntrack {line}"))),
        );
        all.extend(
            known
                .is_empty()
                .then(|| ("cause", "tracer knows no cause".to_owned())),
        );
    }
    all.extend(
        known
            .iter()
            .map(|of| ("cause", format!("{} [{}]", of.headline, of.cause))),
    );
    all.extend(
        found
            .harmless
            .iter()
            .map(|reason| ("note", format!("they may be harmless: {reason}"))),
    );
    if !found.is_direct
        && found.has_failed
        && verdict
            .complaint
            .as_ref()
            .is_some_and(|of| !of.asked.errors.is_empty())
    {
        all.push(("note", "these calls ended differently, but a proxy or a retrying client may report them with your error".to_owned()));
    }
    all.retain(|(_, text)| !text.is_empty());
    all
}
