//! Puts faults into words. No decision depends on anything here.

mod blind_spots;
mod calls;
pub(crate) mod chain;
mod changed;
mod checks;
pub mod colour;
pub mod complaint;
mod doubts;
pub mod explain;
mod figures;
mod hit;
pub(crate) mod lookup;
pub mod nodes;
mod only;
mod other_calls;
pub(crate) mod past;
pub mod text;

mod proof;
mod routing;
mod share;
mod shortage;
mod states;
mod summary;
mod tally;
pub mod trace;
mod traffic;
mod unread;
mod upstream;
pub mod verdict;
mod waits;
mod works;

use std::collections::HashSet;
use std::time::SystemTime;

use tracer_model::rule::Rule;

use self::tally::{Tally, Unit};
use crate::causes;
use crate::causes::command::{Action, Command};
use crate::causes::diagnoses::Seen;
use crate::causes::explanation::{Blame, Case, Certainty, Description, Explanation};
use crate::causes::path;
use crate::evidence::hop::Hop;
use crate::evidence::{Evidence, counters::Counters};
use crate::link::{
    fault::{Fault, Weight},
    standing::Standing,
};
use crate::locate::client::Client;
use crate::symptoms::{Symptom, What};
use crate::thresholds::{AGENT_NOTICES, CLIENTS_STOPPED, OVER_AFTER};
use crate::verdict::finding::{Finding, Rival};
use crate::verdict::route::RouteReport;
use crate::words::{capital, clock, list, seconds_between};

/// A fault of one node, in the present tense.
pub fn finding(evidence: &Evidence, fault: &Fault) -> Finding {
    let symptoms: Vec<&Symptom> = fault.symptoms().collect();
    let finding = of_case(&Case::of(evidence, &symptoms), fault);
    changed::on_node(finding, evidence, fault)
}

/// The words of a cause. An inference is never stated as a fact.
fn describe(explanation: &Explanation, case: &Case) -> Description {
    let mut description = causes::describe(explanation, case);
    let likely = if explanation.certainty == Certainty::Inferred {
        " (likely)"
    } else {
        ""
    };
    description.headline = capital(&description.headline) + likely;
    // A change for a cause that only fits could make an outage worse.
    let is_observed = explanation.certainty == Certainty::Observed;
    let commands = &mut description.commands;
    commands.retain(|of| is_observed || of.action == Action::Check);
    description
}

/// A fault that is repaired needs no change. If no other command is left, the timeline shows more.
fn remove_changes(commands: &mut Vec<Command>, evidence: &Evidence) {
    commands.retain(|of| of.action != Action::Change);
    if commands.is_empty() {
        commands.push(if evidence.counters.is_in_cluster() {
            Command::kubectl("tracer why -A --since 1h")
        } else {
            Command::tracer(evidence, "why --since 1h")
        });
    }
}

fn of_case(case: &Case, fault: &Fault) -> Finding {
    let Case {
        evidence,
        symptoms,
        pod,
        is_over,
        ..
    } = *case;
    let (explanation, rule, main) = (fault.cause(), fault.rule(), fault.main());
    // A single burst has ended by itself, and may come again.
    let times = fault.first().zip(fault.last());
    let is_burst = times.is_some_and(|(first, last)| seconds_between(first, last) < OVER_AFTER);
    let case = &Case {
        is_repaired: is_over && !is_burst && explanation.blame > Blame::Nobody,
        ..*case
    };
    let mut description = describe(explanation, case);
    let (context, command) = causes::context(case, explanation).unzip();
    let own_node = &evidence.counters.snapshot.node;
    let command = command.map(|of| of.on_node(evidence, own_node));
    description.commands.extend(command);
    if case.is_repaired {
        remove_changes(&mut description.commands, evidence);
    }
    let path = path::follow(evidence, main, explanation);
    let is_open =
        explanation.blame > Blame::Nobody && (main.what != What::State || main.loss().is_some());
    let rival = |of: &Explanation| Rival {
        cause: of.id.name,
        headline: capital(&(of.describe)(case).headline),
    };
    let tallies = Tally::since(evidence, &fault.seen, fault.first());
    let hit = hits(evidence, &tallies);
    let window = evidence.counters.snapshot.window_seconds;
    let trace = trace::report(case, explanation).filter(|_| explanation.blame > Blame::Nobody);
    let traced = trace
        .iter()
        .filter(|of| of.lost > 0)
        .flat_map(|of| &of.lines);
    let why = traced
        .chain(&context)
        .fold(description.why.clone(), |why, line| {
            format!("{why}. {}", capital(line))
        });
    let statement = statement(&description.headline, &why, &hit, window);
    let when = when(&evidence.counters, fault, fault.last(), is_over);
    let mut figures = figures::of_tallies(evidence, rule, &tallies);
    figures.append(&mut description.figures);
    if description.commands.is_empty() {
        description.commands.push(case.events());
    }
    let node = explanation.cause_node.unwrap_or(own_node);
    let commands = description.commands.into_iter();
    description.commands = commands.map(|of| of.on_node(evidence, node)).collect();
    let mut rules: Vec<Rule> = fault
        .seen
        .iter()
        .map(Seen::rule)
        .filter(|of| *of != rule)
        .collect();
    rules.sort_unstable();
    rules.dedup();
    rules.insert(0, rule);
    let mut finding = Finding {
        rule,
        rules,
        weight: fault.weight,
        fails_because: None,
        expected: None,
        past: None,
        before: None,
        cause: explanation.id.name,
        certainty: explanation.certainty,
        hop: explanation.hop,
        sentence: with_time(&statement, &when, is_over),
        between: path::span(&path)
            .filter(|_| is_open && explanation.hop != Some(Hop::Name))
            .map(|span| {
                main.loss()
                    .filter(|_| explanation.hop.is_none())
                    .map_or(span, |of| of.place.hops)
            }),
        trace,
        path,
        route: main.route.as_deref().map(|route| {
            let has_arrived =
                explanation.hop >= Some(Hop::ServerNode) || explanation.reached.is_some();
            let other = (explanation.cause_node).filter(|node| has_arrived && node != own_node);
            // A node that is to pass the calls on to their server may drop them too.
            let drops_here = explanation.hop == Some(Hop::ServerNode) && main.dropped.is_some();
            RouteReport::of(route, other.or(drops_here.then_some(own_node)))
        }),
        totals: tally::totals(&tallies),
        outside_callers: Vec::new(),
        client: Client::Pod,
        lookups: Vec::new(),
        only: Vec::new(),
        state: Vec::new(),
        rivals: explanation.rivals.iter().map(rival).collect(),
        chain: None,
        effects: Vec::new(),
        changed: Vec::new(),
        context: Vec::from_iter(context),
        unchecked: Vec::new(),
        works: works::works(case),
        pods: pods(&tallies, pod),
        nodes: Vec::new(),
        cause_node: None,
        since: fault
            .first()
            .filter(|_| fault.is_start_known())
            .or(main.episode.map(|of| *of.since)),
        last: fault.last(),
        next: description.commands[0].line.to_string(),
        subject: subject(fault),
        harmless: (fault.weight == Weight::Harmless && explanation.blame != Blame::Past)
            .then_some(fault.failed),
        destination: main.called.filter(|_| {
            symptoms
                .iter()
                .all(|of| of.called.is_none() || of.called == main.called)
        }),
        headline: description.headline,
        why: description.why,
        commands: description.commands,
        unknown: description.unknown,
        hit,
        is_over,
        figures,
        when,
        statement,
    };
    add_standing(&mut finding, evidence, fault);
    finding
}

/// Says why the calls give their state. `fault`: the one of the finding that decides it.
fn add_standing(finding: &mut Finding, evidence: &Evidence, fault: &Fault) {
    let is_noted = finding.weight == Weight::Noted;
    let main = fault.main();
    let has_calls = main.is_own_call() || main.is_server_end && main.what != What::State;
    let allowed = |stage| Some(format!("a pod {stage}, so this is only a warning for now"));
    (finding.fails_because, finding.expected) = match (fault.standing, finding.weight) {
        (Standing::Fails(fact), Weight::Elsewhere) => (Some(fact), None),
        (Standing::Expected(place), Weight::Harmless) => (None, Some(place.to_owned())),
        _ => (None, None),
    };
    finding.past = fault.past().copied();
    finding.before = match (fault.standing, fault.past()) {
        (Standing::PodStarts, _) if is_noted => allowed("at one end is new"),
        (Standing::PodEnds, _) if is_noted => allowed("at one end has just been deleted"),
        (_, Some(known)) if is_noted || known.fails_more.is_some() => {
            Some(past::failures(known, evidence.counters.now))
        }
        // A missing past is worth a line only if the state may depend on it.
        (_, None) if is_noted && has_calls => Some(past::UNKNOWN.to_owned()),
        _ => None,
    };
}

/// All of a finding in one statement. `window`: the seconds that its counts cover.
fn sentence(of: &Finding, window: f64) -> String {
    let mut parts = vec![with_time(
        &statement(&of.headline, &of.why, &of.hit, window),
        &of.when,
        of.is_over,
    )];
    parts.extend(
        of.trace
            .iter()
            .flat_map(|of| &of.lines)
            .map(|line| capital(line)),
    );
    parts.extend(
        of.lookups
            .iter()
            .take(1)
            .map(|of| format!("The lookup of {}", of.text)),
    );
    parts.extend(of.before.iter().map(|line| capital(line)));
    parts.extend(of.state.iter().map(|state| capital(&state.text)));
    parts.extend(callers(of).map(|callers| format!("The caller is {callers}")));
    parts.extend(place(of).map(|place| format!("The calls fail {place}")));
    parts.extend(
        of.only
            .iter()
            .map(|only| format!("It hits only {}", only.text)),
    );
    parts.extend(
        of.rivals
            .iter()
            .map(|rival| format!("Another possible cause: {}", rival.headline)),
    );
    parts.extend(of.effects.iter().map(crate::verdict::finding::Effect::line));
    parts.extend(
        of.changed
            .iter()
            .map(crate::verdict::finding::Changed::sentence),
    );
    parts.extend(of.context.iter().map(|line| capital(line)));
    parts.extend(
        of.unchecked
            .iter()
            .map(|line| format!("Not checked: {line}")),
    );
    parts.join(". ")
}

/// `somewhere from the client's node to the server pod`, unless one cause is the likely one.
pub(crate) fn place(of: &Finding) -> Option<String> {
    let [first, last] = of.between.filter(|_| {
        of.certainty == Certainty::Unknown
            || of.hop.is_none() && of.trace.is_some()
            || !of.rivals.is_empty()
    })?;
    let server = of.route.as_ref().and_then(RouteReport::kind_of_server);
    let label = |hop: Hop| match hop {
        Hop::ServerPod => server.unwrap_or(hop.label()),
        Hop::ClientPod if of.client != Client::Pod => "client",
        _ => hop.label(),
    };
    Some(if first == last {
        format!("at the {}", label(first))
    } else {
        format!("somewhere from the {} to the {}", label(first), label(last))
    })
}

/// Where the clients are that are no pods.
pub(crate) fn callers(of: &Finding) -> Option<String> {
    let all = &of.outside_callers;
    let names = all.iter().map(|of| match &of.node {
        Some(node) => format!("{} (node {node})", of.address),
        None if of.inferred => format!(
            "{} (likely, because no pod has this address now)",
            of.address
        ),
        None => of.address.to_string(),
    });
    let note = if all.iter().any(|of| of.node.is_some()) {
        ". A node's address is the node itself, or a caller that it masquerades, as at a node port"
    } else {
        ""
    };
    (!all.is_empty()).then(|| format!("outside the pod network: {}{note}", list(names)))
}

fn with_time(statement: &str, when: &str, is_over: bool) -> String {
    match (when, is_over) {
        ("", _) => statement.to_owned(),
        (_, true) => format!("{statement}. This lasted {when}, and is over"),
        (_, false) => format!("{statement}. This has gone on {when}"),
    }
}

fn hits(evidence: &Evidence, tallies: &[Tally]) -> Vec<String> {
    // Entries that are created again are the least harm of a table.
    let shown = tallies
        .iter()
        .filter(|of| of.unit != Unit::RecreatedEntries || tallies.len() == 1);
    let earlier = |place: usize| tallies.first().filter(|_| place > 0);
    shown
        .enumerate()
        .filter_map(|(place, tally)| hit::hit(evidence, tally, earlier(place)))
        .collect()
}

fn statement(headline: &str, why: &str, hit: &[String], window: f64) -> String {
    if hit.is_empty() {
        return format!("{headline}: {why}");
    }
    format!(
        "{headline}: {why}. In the last {window:.0} s, {}",
        hit.join("; ")
    )
}

/// `since 13:29:07 UTC`, with `or before` if it began with the agent, and with the last failure if that was a while ago.
fn when(counters: &Counters, fault: &Fault, last: Option<SystemTime>, is_over: bool) -> String {
    let Some(first) = fault.first() else {
        return String::new();
    };

    let is_counted = fault
        .symptoms()
        .any(|of| of.is_whole() || of.is_from_flows());
    let began_with = |at: SystemTime| seconds_between(at, first) < AGENT_NOTICES;
    // The history may be from an earlier agent.
    let watched = match *counters.snapshot.watched_since {
        at if fault.onset.is_some_and(|onset| onset < at) => *counters.snapshot.since,
        watched => watched,
    };
    let may_be_older = is_counted && began_with(watched) || !fault.is_start_known();
    period(
        counters,
        (first, if may_be_older { " or before" } else { "" }),
        last,
        is_over,
    )
}

/// The same for a start with the words that qualify it.
fn period(
    counters: &Counters,
    (first, doubt): (SystemTime, &str),
    last: Option<SystemTime>,
    is_over: bool,
) -> String {
    let since = clock(first, counters.now) + doubt;
    match last {
        Some(last) if is_over => format!("from {since} until {}", clock(last, counters.now)),
        Some(last) if counters.age(last) >= CLIENTS_STOPPED => {
            format!(
                "since {since}; the last failure was at {}",
                clock(last, counters.now)
            )
        }
        _ => format!("since {since}"),
    }
}

/// The pods that are affected.
fn pods(tallies: &[Tally], asked: Option<&str>) -> Vec<String> {
    if let Some(pod) = asked {
        let mut symptoms = tallies.iter().flat_map(Tally::symptoms);
        let is_affected = symptoms.any(|of| of.what != What::State || of.pod.is_some());
        return Vec::from_iter(is_affected.then(|| pod.to_owned()));
    }
    // If packets are forwarded, refused entries are counted for other pods than their calls.
    let is_entry = |of: &Tally| matches!(of.unit, Unit::RefusedEntries | Unit::RecreatedEntries);
    let has_calls = !tallies.iter().all(is_entry);
    let affected = tallies
        .iter()
        .filter(|of| !is_entry(of) || !has_calls && of.unit == Unit::RefusedEntries);
    let mut known = HashSet::new();
    let pods = affected
        .flat_map(|of| &of.pods)
        .filter(|pod| known.insert(**pod));
    pods.map(|pod| (*pod).to_owned()).collect()
}

/// What the history shows as `subject`.
fn subject(fault: &Fault) -> String {
    let main = fault.main();
    let subject = match fault.rule() {
        Rule::TableFull
        | Rule::TableThrashes
        | Rule::TableFills
        | Rule::WasFull
        | Rule::ObjectState
        | Rule::PodCannotSend
        | Rule::PathDegraded
        | Rule::DuplicateAddress => fault.cause().objects.first().map(ToString::to_string),
        Rule::DnsKilledHere | Rule::DnsKilledElsewhere | Rule::DnsSlow | Rule::ConnectsFail => {
            main.counted().map(|kind| kind.cause().name().to_owned())
        }
        Rule::DeadEndpoint => main.dead.map(|dead| dead.destination.to_string()),
        Rule::PacketsDropped => main.dropped.as_ref().map(|of| of.reason.to_string()),
        Rule::LargePacketsLost => main.called.map(|at| at.ip().to_string()),
        Rule::DnsOverTcpBlocked
        | Rule::SilentPeer
        | Rule::ConnectionsUnanswered
        | Rule::RequestsUnread
        | Rule::ProtocolErrors
        | Rule::ConnectionsReset => figures::destination(main),
        Rule::ConntrackFull
        | Rule::RoutesDeleted
        | Rule::ReceiveBufferFull
        | Rule::ClientsFail
        | Rule::NameUnresolved
        | Rule::SearchList
        | Rule::ServerDoesNotAnswer
        | Rule::ConnectsSlow => None,
    };
    subject.unwrap_or_default()
}
