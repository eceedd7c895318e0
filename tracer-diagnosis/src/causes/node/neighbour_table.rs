//! A neighbour table is full, thrashes, fills, or was full a while ago.

use tracer_model::{
    event::{Family, PressureState},
    neighbour_limits::thresholds_for,
    snapshot::{Episode, Table},
};

use crate::causes::command::settings::Wanted;
use crate::causes::network::next_hop;
use crate::causes::prelude::*;
use crate::evidence::counters::Counters;
use crate::locate::refusing::family_at;
use crate::symptoms::bad_hop::RefusingHost;
use crate::thresholds::{
    NEIGHBOUR_LIMIT_RAISED, NEIGHBOURS_CALM_SHARE, NEIGHBOURS_FULL_REMEMBERED,
    NEIGHBOURS_FULL_SOON, ratio,
};
use crate::words::{count, counted, share, span};

pub const FULL: CauseId = CauseId::new("neighbour-table-full");
const THRASHES: CauseId = CauseId::new("neighbour-table-thrashes");
const FILLS: CauseId = CauseId::new("neighbour-table-filling");
pub const CAUSE: Cause = Cause::new(&[FULL, THRASHES, FILLS], explain);

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let counters = &evidence.counters;
    let is_full = |family| {
        counters
            .active(None, FailureKind::TableFull(family))
            .is_some()
    };
    // The refusal of a reply belongs to no call of its client.
    let is_refused_in_trace = Family::ALL.into_iter().any(is_full)
        && symptom.is_dropped_in_trace(&counters.snapshot.node, &DropReason::NeighCreatefail);
    let family = match symptom.counted() {
        Some(FailureKind::TableFull(family)) => family,
        Some(FailureKind::Recreated(family)) if is_full(family) => family,
        Some(FailureKind::Recreated(family)) => {
            return Some(explanation(THRASHES, family, Blame::Table, thrashes));
        }
        _ if symptom.is_dropped(&DropReason::NeighCreatefail) || is_refused_in_trace => {
            family_of(counters, symptom)
        }
        _ => {
            return Some(cannot_answer(
                evidence,
                symptom,
                *symptom.refusing_host.as_deref()?,
            ));
        }
    };
    Some(explanation(FULL, family, Blame::Table, full).with_rule(Rule::TableFull))
}

/// The next hop does not answer ARP or neighbour discovery, because it cannot make an entry for the one that asks.
fn cannot_answer<'a>(
    evidence: &Evidence,
    symptom: &Symptom,
    host: RefusingHost<'a>,
) -> Explanation<'a> {
    let of_table = explanation(FULL, host.family, Blame::Table, full);
    let cause = if std::ptr::eq(host.evidence.counters.snapshot, evidence.counters.snapshot) {
        of_table.with_rule(Rule::TableFull)
    } else {
        let general = of_table.describe.clone();
        let describe = move |case: &Case| {
            let mut description = general(&Case {
                evidence: host.evidence,
                pod: None,
                is_elsewhere: true,
                ..*case
            });
            let protocol = match host.family {
                Family::Ipv4 => "ARP",
                Family::Ipv6 => "neighbour discovery",
            };
            let pod = host.pod.map_or_default(|pod| format!("{pod} on "));
            description.why = say!(
                case,
                "{pod}node {} [cannot|could not] answer {protocol} without a new entry; {}",
                host.node,
                description.why
            );
            description
        };
        // On the server's node, the replies wait for the client's node.
        let hop = if symptom.is_client_here(evidence) {
            Hop::ServerNode
        } else {
            Hop::ClientNode
        };
        Explanation {
            hop: Some(hop),
            blame: Blame::Elsewhere,
            ..of_table.described(describe).seen_on(host.node)
        }
    };
    cause
        .inferred_if(!host.is_known)
        .misdirecting()
        .builds_on(&[next_hop::ID])
}

/// Tables that fill, and those that were full.
pub fn states<'a>(evidence: &'a Evidence) -> Vec<(Symptom<'a>, Explanation<'a>)> {
    let counters = &evidence.counters;
    let mut states = Vec::new();
    for family in Family::ALL {
        let kind = FailureKind::TableFull(family);
        if counters.active(None, kind).is_none() && counters.table(family).is_some_and(is_filling) {
            let symptom = Symptom::new(What::State, Rule::TableFills, None);
            states.push((symptom, explanation(FILLS, family, Blame::Warning, fills)));
        }
        let pods = counters.pods.keys().map(|pod| Some(pod.as_str()));
        for pod in [None].into_iter().chain(pods) {
            let is_past = |episode: &&Episode| {
                episode.recent_failed == 0
                    && counters.age(episode.last) <= NEIGHBOURS_FULL_REMEMBERED
            };
            if let Some(episode) = counters.episode(pod, kind).filter(is_past) {
                let symptom = Symptom {
                    episode: Some(episode),
                    ..Symptom::new(What::State, Rule::WasFull, pod)
                };
                let explanation = explanation(FULL, family, Blame::Past, was_full);
                states.push((
                    symptom,
                    Explanation {
                        scope: "past",
                        ..explanation
                    },
                ));
            }
        }
    }
    states
}

fn explanation<'a>(
    id: CauseId,
    family: Family,
    blame: Blame,
    describe: fn(&Case, Family) -> Description,
) -> Explanation<'a> {
    let describe = move |case: &Case| {
        let mut description = describe(case, family);
        description
            .figures
            .insert("family".into(), json!(family.name()));
        if case.evidence.counters.snapshot.shared_kernel {
            description.why += "; the table is shared by all nodes on this kernel";
        }
        description
    };
    Explanation::observed(id, Hop::ClientNode, blame, describe).of([Object::Name(family.name())])
}

/// The table that refused the packets of these calls.
fn family_of(counters: &Counters, symptom: &Symptom) -> Family {
    // A lookup ends later than the refusal that made it fail, which may have left the window by then. An agent that was
    // started in between has no episode of the refusals, but their number.
    let refusals = |family: Family| {
        let episode = counters.episode(None, FailureKind::TableFull(family));
        let all = counters.snapshot.total.neighbour.get(family.name());
        let (recent, last) = episode.map_or((0, None), |e| (e.recent_failed, Some(e.last)));
        (recent, last, all.map_or(0, |figures| figures.table_full))
    };
    let called = symptom.server.map(|server| family_at(server.ip()));
    // A tunnel may use the other family.
    match called.filter(|family| refusals(*family).0 > 0) {
        Some(family) => family,
        None if refusals(Family::Ipv6) > refusals(Family::Ipv4) => Family::Ipv6,
        None => Family::Ipv4,
    }
}

/// The agent's pressure falls only after 30 s of calm, so the figures must agree with it.
fn is_filling(table: &Table) -> bool {
    let is_rising = table
        .pressure
        .known()
        .is_some_and(|of| *of != PressureState::Normal);
    let is_soon = table
        .time_until_full_seconds
        .is_some_and(|left| left < NEIGHBOURS_FULL_SOON);
    is_rising
        && table.entries.is_some_and(|entries| {
            is_soon || ratio(entries, table.limits[2]) >= NEIGHBOURS_CALM_SHARE
        })
}

/// The pod with the most entries, and their number.
fn top_holder<'a>(counters: &'a Counters, family: Family) -> Option<(&'a str, u64)> {
    let pods = counters.pods.iter();
    let held = pods.filter_map(|(name, pod)| {
        Some((
            name.as_str(),
            pod.figures.neighbour.get(family.name())?.entries,
        ))
    });
    held.filter(|(_, entries)| *entries > 0)
        .max_by_key(|(_, entries)| *entries)
}

fn full(case: &Case, family: Family) -> Description {
    let counters = &case.evidence.counters;
    let table = counters.table(family);
    let limit = table.map_or(0, |table| table.limits[2]);
    let holder = top_holder(counters, family);
    let held = holder.map_or_else(String::new, |(pod, held)| {
        format!("; {pod} holds {} of {} entries", count(held), count(limit))
    });
    let is_raised =
        table.is_some_and(|table| ratio(highest(table), limit) < NEIGHBOUR_LIMIT_RAISED);
    let (is, why, command) = if is_raised {
        let why = "the kernel dropped packets to new neighbours; its limit has been raised since";
        ("was", why.to_owned(), Command::tracer(case.evidence, "top"))
    } else {
        let why = say!(
            case,
            "the kernel [drops|dropped] packets to new neighbours{held}{advice}",
            advice = case.advice("; raise gc_thresh3 or move pods")
        );
        (case.tense("is", "was"), why, raise(case, family))
    };
    let refused = counters.active(case.pod, FailureKind::TableFull(family));
    Description {
        headline: format!("the {} neighbour table {is} full", family.label()),
        why,
        unknown: None,
        commands: vec![command],
        figures: figures([
            ("entries", json!(table.and_then(|table| table.entries))),
            ("limit", json!(limit)),
            ("refused", json!(refused.map(|e| e.recent_failed))),
            ("creations", json!(refused.map(|e| e.recent_attempts))),
            ("top_holder", json!(holder.map(|(pod, _)| pod))),
            ("top_holder_entries", json!(holder.map(|(_, held)| held))),
        ]),
    }
}

fn thrashes(case: &Case, family: Family) -> Description {
    let counters = &case.evidence.counters;
    let again = counters.active(case.pod, FailureKind::Recreated(family));
    Description {
        headline: say!(
            case,
            "the {} neighbour table [thrashes|thrashed]",
            family.label()
        ),
        why: say!(
            case,
            "the node [talks|talked] to more neighbours than the table holds"
        ),
        unknown: None,
        commands: vec![raise(case, family)],
        figures: figures([
            ("recreated", json!(again.map(|e| e.recent_failed))),
            ("created", json!(again.map(|e| e.recent_attempts))),
            (
                "limits",
                json!(counters.table(family).map(|table| table.limits)),
            ),
        ]),
    }
}

fn fills(case: &Case, family: Family) -> Description {
    let counters = &case.evidence.counters;
    let table = counters.table(family).cloned().unwrap_or_default();
    let (entries, limit) = (table.entries.unwrap_or_default(), table.limits[2]);
    let until = match table.time_until_full_seconds {
        None => "does not grow at present".to_owned(),
        Some(..=0.0) => "is full now".to_owned(),
        Some(left) => format!("will be full in about {} at the present rate", span(left)),
    };
    let holder = top_holder(counters, family);
    let held = holder.map_or_else(String::new, |(pod, held)| {
        format!("; {pod} holds {}", counted(held, "entry", "entries"))
    });
    let refused = match counters.episode(None, FailureKind::TableFull(family)) {
        Some(_) => format!(
            "nothing was refused in the last {:.0} s",
            counters.snapshot.window_seconds
        ),
        None if counters.snapshot.shared_kernel => "nothing of this node is refused yet".to_owned(),
        None => "nothing is refused yet".to_owned(),
    };
    Description {
        headline: format!("the {} neighbour table is filling up", family.label()),
        why: format!(
            "it has {} of {} entries ({}), and {until}{held}; {refused}",
            count(entries),
            count(limit),
            share(entries, limit)
        ),
        unknown: None,
        commands: vec![raise(case, family)],
        figures: figures([
            ("entries", json!(entries)),
            ("limit", json!(limit)),
            ("pressure", json!(table.pressure)),
            (
                "time_until_full_seconds",
                json!(table.time_until_full_seconds),
            ),
            ("top_holder", json!(holder.map(|(pod, _)| pod))),
            ("top_holder_entries", json!(holder.map(|(_, held)| held))),
        ]),
    }
}

fn was_full(case: &Case, family: Family) -> Description {
    let episode = case.main().episode.cloned().unwrap_or_default();

    let of = case
        .pod
        .map_or_else(String::new, |pod| format!(" of {pod}"));
    let minutes = case.evidence.counters.age(episode.last) / 60.0 + 10.0;
    let events = format!("events --since {minutes:.0}m --for 1s --kind neighbour_overflow");
    Description {
        headline: format!("the {} neighbour table was full", family.label()),
        why: format!(
            "it refused {}{of} from {} to {}, and none since",
            counted(episode.failed, "new entry", "new entries"),
            case.clock(episode.since),
            case.clock(episode.last),
        ),
        unknown: None,
        commands: vec![Command::tracer(case.evidence, &events)],
        figures: figures([
            ("refused", json!(episode.failed)),
            ("last", json!(episode.last)),
        ]),
    }
}

/// The highest number of entries that was seen.
fn highest(table: &Table) -> u64 {
    table
        .entries_peak_since_start
        .max(table.entries.unwrap_or(0))
}

/// The command that raises the limits as `doctor` advises.
fn raise(case: &Case, family: Family) -> Command {
    let Some(table) = case.evidence.counters.table(family) else {
        return Command::tracer(case.evidence, "doctor");
    };
    let wanted = thresholds_for(highest(table), table.limits[2]);
    let names = [1, 2, 3].map(|n| format!("net.{}.neigh.default.gc_thresh{n}", family.name()));
    let settings = [2, 1, 0].map(|place| Wanted {
        name: &names[place],
        from: Some(table.limits[place]),
        // Somebody may have raised one of the lower limits further.
        to: wanted[place].max(table.limits[place]),
    });
    Command::set_for_kernel(case.evidence, &settings)
}
