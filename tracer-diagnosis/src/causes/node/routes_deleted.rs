//! Somebody deleted routes or routing rules of this node, and then pods began to fail.

use tracer_model::facts::RouteDeletion;

use crate::causes::prelude::*;
use crate::evidence::drop_reasons::NO_ROUTE;
use crate::thresholds::{BEGAN_TOGETHER, CHANGE_PRECEDES, FEW};
use crate::words::{counted, list, seconds_between, span};
use tracer_model::event::Signal;

const ID: CauseId = CauseId::new("routes-deleted");
pub const CAUSE: Cause = Cause::new(&[ID], explain);

/// The latest deletion before these calls began to fail that may concern them, and the seconds between the two. One that
/// names their client or server comes first.
fn deletion<'a>(evidence: &Evidence<'a>, symptom: &Symptom) -> Option<(&'a RouteDeletion, f64)> {
    let began = symptom.episode.map(|of| *of.since).or(symptom.first())?;
    // The route to one pod does not concern the others.
    let concerns = |of: &&RouteDeletion| {
        of.rules + of.default_routes > 0 || of.pods.is_empty() || names_end(of, symptom)
    };
    let deletions = evidence
        .facts()
        .route_deletions
        .iter()
        .rev()
        .filter(concerns);
    let delays = deletions.map(|of| (of, seconds_between(of.time, began)));
    let recent = delays.filter(|(_, delay)| (0.0..=CHANGE_PRECEDES).contains(delay));
    recent.min_by_key(|(of, _)| !names_end(of, symptom))
}

/// True if a route or rule of the client or the server itself was deleted.
fn names_end(deletion: &RouteDeletion, symptom: &Symptom) -> bool {
    let mut ends = [symptom.pod, symptom.server_pod].into_iter().flatten();
    ends.any(|end| deletion.pods.iter().any(|pod| pod == end))
}

/// True if the calls fail as they do without a route. A node that has lost its routes also stops answering ARP for its pods'
/// gateway, and its reverse path filter drops their packets.
fn may_lack_route(symptom: &Symptom) -> bool {
    match &symptom.dropped {
        Some(dropped) => {
            dropped.is_missing_host()
                || symptom.is_dropped(&DropReason::IpRpfilter) && symptom.is_cut_off()
        }
        None => {
            symptom.is_call()
                && symptom.is_cut_off()
                && !symptom.mostly(|of| of.circumstances.icmp.is_some())
        }
    }
}

/// The time alone does not make a deletion the cause: it must name one of the pods, or the kernel must miss a route at once.
fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let (deletion, delay) = deletion(evidence, symptom).filter(|_| may_lack_route(symptom))?;
    let waited = symptom
        .events
        .first()
        .and_then(|of| of.waited)
        .unwrap_or_default();
    let misses_route =
        symptom.is_dropped(&DropReason::IpOutnoroutes) && delay - waited <= BEGAN_TOGETHER;
    let is_named = names_end(deletion, symptom);
    let failed =
        [Signal::Dns, Signal::Connect].map(|signal| evidence.counters.totals(None, signal).0);
    if !misses_route && !is_named || failed[0].saturating_add(failed[1]) < FEW {
        return None;
    }
    let blame = if misses_route {
        Blame::Node
    } else {
        Blame::Involved
    };
    let describe = move |case: &Case| describe(case, deletion, misses_route);
    let explanation = Explanation::observed(ID, Hop::ClientNode, blame, describe);
    let explanation = explanation
        .inferred_if(!is_named)
        .misdirecting()
        .builds_on(&[NO_ROUTE]);
    Some(
        explanation
            .of([Object::Change(deletion.time)])
            .with_rule(Rule::RoutesDeleted),
    )
}

/// A line about a deletion that only came before the failures, and the command that shows the routes.
pub fn context(case: &Case, explanation: &Explanation) -> Option<(String, Command)> {
    let is_open =
        explanation.id != ID && explanation.blame > Blame::Nobody && may_lack_route(case.main());
    let (deletion, delay) = deletion(case.evidence, case.main()).filter(|_| is_open)?;
    let (by, what, command) = words(deletion);
    Some((
        format!(
            "this began {} after {by} deleted {what} on {}",
            span(delay),
            case.node()
        ),
        command,
    ))
}

/// Who has deleted what, and the command that shows the routes.
fn words(deletion: &RouteDeletion) -> (String, String, Command) {
    let what = [
        (deletion.rules, "routing rule", "routing rules"),
        (deletion.routes, "route to a pod", "routes to pods"),
        (deletion.default_routes, "default route", "default routes"),
    ];
    let what = what.into_iter().filter(|(number, ..)| *number > 0);
    let what: Vec<String> = what
        .map(|(number, one, many)| counted(number, one, many))
        .collect();
    // A sentence begins with a capital letter, and the name of a program may be a word.
    let by = match deletion.by.as_deref() {
        Some(by) if by.chars().all(|c| c.is_ascii_alphanumeric()) => format!("the program {by}"),
        Some(by @ "the kernel") => by.to_owned(),
        Some(by) => by.replace(' ', "_"),
        None => "a program".to_owned(),
    };
    let setting = if deletion.rules > 0 {
        "ManageForeignRoutingPolicyRules"
    } else {
        "ManageForeignRoutes"
    };
    let command = Command {
        note: (deletion.by.as_deref() == Some("systemd-networkd"))
            .then(|| format!("set {setting}=no in /etc/systemd/networkd.conf")),
        ..Command::check("ip rule; ip route")
    };
    (by, list(what.iter()), command)
}

fn describe(case: &Case, deletion: &RouteDeletion, misses_route: bool) -> Description {
    let (by, what, command) = words(deletion);
    let deleted = if deletion.rules > 0 {
        "routing rules"
    } else {
        "routes"
    };
    let proof = if misses_route {
        say!(case, "the kernel [finds|found] no route for their packets")
    } else {
        "the deletion was of these pods' own routes or rules".to_owned()
    };
    let at = case.clock(deletion.time);
    Description {
        headline: format!("{by} deleted {deleted} on {}", case.node()),
        why: format!("calls began to fail after the deletion of {what} at {at}, and {proof}"),
        unknown: None,
        commands: vec![command],
        figures: figures([
            ("deleted_at", json!(deletion.time)),
            ("deleted_by", json!(deletion.by)),
            ("rules", json!(deletion.rules)),
            ("routes", json!(deletion.routes)),
            ("default_routes", json!(deletion.default_routes)),
            ("failed", json!(case.failed())),
            ("pods", json!(case.pods())),
        ]),
    }
}
