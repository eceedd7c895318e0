//! The path to an address loses or delays packets. TCP hides that, so calls only take longer.

use std::collections::HashSet;

use tracer_model::facts::BadPath;

use crate::causes::prelude::*;
use crate::words::{count, counted, share};

pub const LOSS: CauseId = CauseId::new("path-loses-packets").with(&[Trait::GuessesPlace]);
/// The id of a path that delays packets.
pub const DELAY: CauseId = CauseId::new("path-delays-packets").with(&[Trait::GuessesPlace]);
pub const CAUSE: Cause = Cause::new(&[LOSS, DELAY], explain);

/// Some of the lost packets are those that open a connection. Others belong to answers whose clients then give up.
fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let lacks_data =
        symptom.rule == Rule::ConnectionsUnanswered && symptom.mostly(|of| of.missing.is_some());
    let called = symptom.called.filter(|_| {
        (symptom.rule == Rule::ConnectsSlow || lacks_data) && symptom.dropped.is_none()
    })?;
    let path = evidence
        .facts()
        .bad_paths
        .iter()
        .find(|of| of.to == called.ip() && (of.loss.is_some() || lacks_data))?;
    let blame = if lacks_data {
        Blame::Elsewhere
    } else {
        Blame::Warning
    };
    Some(Explanation {
        blame,
        ..explanation(path)
    })
}

/// Paths about which no other finding says more.
pub fn states<'a>(
    evidence: &'a Evidence,
    explained: &[(Symptom, Explanation)],
) -> Vec<(Symptom<'a>, Explanation<'a>)> {
    let others = explained.iter().filter(|(of, cause)| {
        cause.id != LOSS && cause.blame > Blame::Nobody && (of.dropped.is_some() || !of.is_slow())
    });
    let known: HashSet<_> = others
        .flat_map(|(of, _)| [of.called, of.server])
        .flatten()
        .map(|at| at.ip())
        .collect();
    let paths = evidence
        .facts()
        .bad_paths
        .iter()
        .filter(|path| !known.contains(&path.to));
    paths
        .map(|path| {
            (
                Symptom {
                    path: Some(path),
                    ..Symptom::new(What::State, Rule::PathDegraded, None)
                },
                explanation(path),
            )
        })
        .collect()
}

fn explanation(path: &BadPath) -> Explanation<'_> {
    let id = if path.loss.is_some() { LOSS } else { DELAY };
    let explanation = Explanation::inferred(id, Hop::Network, Blame::Warning, move |case| {
        describe(case, path)
    });
    explanation
        .of([Object::Host(path.next_node.unwrap_or(path.to))])
        .with_rule(Rule::PathDegraded)
}

fn describe(case: &Case, path: &BadPath) -> Description {
    let to = path.to;
    let loss = path.loss.map(|(sent, resent)| {
        format!(
            "{} of {} TCP segments ({}) were sent again",
            count(resent),
            count(sent),
            share(resent, sent)
        )
    });
    let delay = path.delay.map(|(now, usual)| {
        format!(
            "a round trip takes {:.0} ms instead of {:.2} ms",
            1e3 * now,
            1e3 * usual
        )
    });
    let since = format!(" since {}", case.clock(path.since));
    let others = match path.healthy_peers as u64 {
        0 => "no other address was called without that".to_owned(),
        others => format!(
            "the connections to {} show neither loss nor delay",
            counted(others, "other address", "other addresses")
        ),
    };
    let evidence: Vec<String> = loss.into_iter().chain(delay).collect();
    let is_service = case.evidence.is_service(to);
    let alike =
        case.evidence.facts().bad_paths.iter().filter(|of| {
            of.next_node == path.next_node && of.loss.is_some() == path.loss.is_some()
        });
    let (way, example) = match (path.next_node, alike.count()) {
        (Some(node), addresses @ 2..) => (
            format!("through {node}"),
            say!(
                case,
                "that [is|was] so for {addresses} addresses behind it; to {to}, "
            ),
        ),
        _ => (format!("to {to}"), String::new()),
    };
    Description {
        headline: format!(
            "the path {way} {} packets",
            if path.loss.is_some() {
                case.tense("loses", "lost")
            } else {
                case.tense("delays", "delayed")
            }
        ),
        why: format!("{example}{}{since}; {others}", evidence.join(", and ")),
        unknown: Some("where on the way that happens".into()),
        commands: Vec::from_iter((!is_service).then(|| {
            Command::check(format!("mtr -rnc 50 {to}"))
                .note("for a Service, use the address of one of its pods")
        })),
        figures: figures([
            ("destination", json!(to)),
            ("next_node", json!(path.next_node)),
            ("segments", json!(path.loss.map(|(sent, _)| sent))),
            (
                "segments_resent",
                json!(path.loss.map(|(_, resent)| resent)),
            ),
            ("round_trip_seconds", json!(path.delay.map(|(now, _)| now))),
            (
                "usual_round_trip_seconds",
                json!(path.delay.map(|(_, usual)| usual)),
            ),
        ]),
    }
}
