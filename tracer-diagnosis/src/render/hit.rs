//! Who is hit, how often, and where.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use tracer_common::tcp::Outcome;
use tracer_model::{event::DropReason, rule::Rule};

use super::share::Base;
use super::tally::{Tally, Unit};
use crate::evidence::Evidence;
use crate::evidence::failure::median_wait;
use crate::symptoms::Symptom;
use crate::thresholds::{PATTERN, ratio};
use crate::words::{count, counted, list, seconds, share, span};

/// One clause, in the past tense because it counts the window. `None` for a state. `earlier`: a tally whose clause has
/// named its servers.
pub(super) fn hit(evidence: &Evidence, tally: &Tally, earlier: Option<&Tally>) -> Option<String> {
    let events = tally.events();
    let main = tally.main();
    let who = affected_pods(tally);
    let of = who
        .as_ref()
        .map_or_else(String::new, |who| format!(" of {who}"));
    let called = tally.distinct(|of| of.called);
    let is_named = earlier.is_some_and(|earlier| earlier.distinct(|of| of.called) == called);
    let servers = match called.first() {
        Some(only) if is_named && called.len() == 1 => Some(only.to_string()),
        _ => servers(evidence, tally),
    };
    let to = |word: &str| {
        servers
            .as_ref()
            .map_or_else(String::new, |to| format!(" {word} {to}"))
    };
    let about = if tally.is_estimate { "about " } else { "" };
    let some = |one: &str, many: &str| match tally.base {
        Some(base) => format!(
            "{about}{} of {}{of} ({}{})",
            count(tally.failed),
            counted(base.calls, one, many),
            share(tally.failed, base.calls),
            limits(base, called.len())
        ),
        None => format!("{about}{}{of}", counted(tally.failed, one, many)),
    };
    let typically = median_wait(events.iter().copied()).map_or_else(String::new, |of| {
        format!(", typically after {}", seconds(of))
    });
    let lookups = || some("lookup", "lookups");
    let connects = || some("TCP connect", "TCP connects");
    let connections = || some("established connection", "established connections");
    let (were, who) = (
        if tally.failed == 1 { "was" } else { "were" },
        who.unwrap_or_else(|| "this node".into()),
    );
    let clause = match tally.unit {
        Unit::FailedLookups => format!("{} failed{}{}", lookups(), to("at"), names(tally)),
        Unit::DnsErrors => format!("{} got an error{}{}", lookups(), to("from"), names(tally)),
        Unit::ServedErrors => format!(
            "{who} answered at least {}{} with an error",
            counted(tally.failed, "query", "queries"),
            to("from")
        ),
        Unit::Unresolved => {
            let is_incomplete = tally.symptoms().any(|of| of.is_sampled);
            format!(
                "{}{} got no address",
                if is_incomplete { "at least " } else { "" },
                lookups()
            )
        }
        // The answer came to another socket, and perhaps from another server.
        Unit::SlowLookups
            if tally.symptoms().all(|of| {
                of.mostly(|of| of.outcome == Some(tracer_common::dns::Outcome::Abandoned))
            }) =>
        {
            format!(
                "{} {were} answered slowly after a failed try{}{typically}",
                lookups(),
                to("at")
            )
        }
        Unit::SlowLookups => format!(
            "{} {were} answered slowly{}{typically}",
            lookups(),
            to("by")
        ),
        Unit::Connects(Outcome::Refused) => format!("{} {were} refused{}", connects(), to("at")),
        Unit::Connects(Outcome::Timeout) => format!("{} got no answer{}", connects(), to("from")),
        Unit::Connects(Outcome::Unreachable) => format!(
            "{} could not reach {}",
            connects(),
            servers.as_deref().unwrap_or("their server")
        ),
        Unit::Connects(_) => format!("{}{} failed", connects(), to("to")),
        Unit::WaitingConnects => {
            let began = events.iter().map(|of| of.began()).min();
            let longest = span(began.map_or(0.0, |at| evidence.counters.age(at)));
            let (waits, up_to) = if tally.failed == 1 {
                ("waits", "")
            } else {
                ("wait", "up to ")
            };
            format!(
                "{} still {waits} for an answer{}, after {up_to}{longest}",
                connects(),
                to("from")
            )
        }
        Unit::SlowConnects => format!(
            "{} needed a second try or more{}{typically}",
            connects(),
            to("to reach")
        ),
        Unit::Connections(Outcome::Closed, is_server_end) => format!(
            "{}{} {were} closed without a whole answer",
            connections(),
            to(if is_server_end { "from" } else { "to" })
        ),
        Unit::Connections(Outcome::Stalled, _) => format!(
            "{} {were} still waiting{}{typically}",
            connections(),
            to("for")
        ),
        Unit::Connections(Outcome::Unanswered, true) => {
            format!("{} {were} given up{}", connections(), to("by"))
        }
        Unit::Connections(_, true) => {
            format!("{} got no acknowledgement{}", connections(), to("from"))
        }
        Unit::Connections(Outcome::Unread, _) => format!(
            "{}{} {were} {} {}{typically}",
            counted(tally.failed, "request", "requests"),
            to("to"),
            if main.mostly(|of| of.dialogue.is_open()) {
                "still open from"
            } else {
                "given up by"
            },
            list(
                tally
                    .events()
                    .iter()
                    .filter_map(|of| of
                        .owner()
                        .map(str::to_owned)
                        .or(Some(of.destination?.ip().to_string())))
                    .collect::<BTreeSet<_>>()
                    .iter()
            ),
        ),
        Unit::Connections(Outcome::Reset, _) => {
            format!("{}{} {were} reset", connections(), to("to"))
        }
        Unit::Connections(Outcome::Unanswered, _) => {
            format!(
                "{} got no answer{} before the client gave up{typically}",
                connections(),
                to("from")
            )
        }
        Unit::Connections(..) => format!("{} got no answer{}", connections(), to("from")),
        Unit::ErrorAnswers | Unit::Handshakes => errors(tally, &who),
        Unit::Queries => {
            let all = tally.base.map_or(tally.failed, |base| base.calls);
            let queries = counted(all, "DNS query", "DNS queries");
            format!(
                "{who} left {} of {queries} ({}) unanswered",
                count(tally.failed),
                share(tally.failed, all)
            )
        }
        Unit::Datagrams => format!(
            "{who} lost {}",
            counted(tally.failed, "datagram", "datagrams")
        ),
        Unit::RefusedEntries => format!(
            "{} {were} refused",
            some("new neighbour entry", "new neighbour entries")
        ),
        Unit::RecreatedEntries => format!(
            "{} had been evicted less than 10 s before",
            some("new neighbour entry", "new neighbour entries")
        ),
        Unit::Packets if main.is_dropped(&DropReason::RefusedAtSocket) => format!(
            "{}{of}{} {were} refused",
            counted(tally.failed, "UDP connect or send", "UDP connects or sends"),
            to("to")
        ),
        Unit::Packets => packets(tally, &servers.unwrap_or_default(), were),
        Unit::Nothing => return None,
    };
    Some(if main.rule == Rule::DnsOverTcpBlocked {
        format!("{clause}; DNS needs TCP for answers that are too large for UDP")
    } else {
        clause
    })
}

/// `9 of 14 requests (64 %) from shop/cart to 10.0.0.9:80 (shop/api) got an error`.
fn errors(tally: &Tally, pods: &str) -> String {
    let all = || tally.symptoms().filter_map(|of| of.errors.as_deref());
    let calls = tally.base.map_or(tally.failed, |base| base.calls);
    let others: BTreeSet<String> = all()
        .map(|of| {
            let service = of.service.map(|name| format!("Service {name}"));
            let servers =
                (!of.servers.is_empty() && !of.flow.via_proxy).then(|| list(of.servers.iter()));
            let names: Vec<String> = service.into_iter().chain(servers).collect();
            match of.flow.called() {
                _ if of.flow.address.is_unspecified() => "other peers".to_owned(),
                Some(to) if names.is_empty() => to.to_string(),
                Some(to) => format!("{to} ({})", names.join(", at ")),
                None => of
                    .client
                    .map_or_else(|| of.flow.address.to_string(), str::to_owned),
            }
        })
        .collect();
    let others = list(others.iter());
    let (from, to) = if tally.main().is_server_end {
        (&*others, pods)
    } else {
        (pods, &*others)
    };
    let (some, what) = match tally.unit {
        Unit::ErrorAnswers
            if tally
                .main()
                .errors
                .as_ref()
                .is_some_and(|of| of.main().is_given_up()) =>
        {
            (counted(calls, "request", "requests"), "got no answer")
        }
        Unit::ErrorAnswers => (counted(calls, "request", "requests"), "got an error"),
        _ => (
            counted(calls, "connection", "connections"),
            "failed in this way",
        ),
    };
    format!(
        "{} of {some} ({}) from {from} to {to} {what}",
        count(tally.failed),
        share(tally.failed, calls)
    )
}

/// Which calls a share is of, unless that is all of the window.
fn limits(base: Base, servers: usize) -> String {
    let to = match (base.is_by_server, servers) {
        (false, _) => "",
        (true, 1) => " of those to this server",
        (true, _) => " of those to these servers",
    };
    let since = if base.is_since_failure {
        " since the first failure"
    } else {
        ""
    };
    format!("{to}{since}")
}

/// `shop/cart`, `shop/cart and an earlier shop/db-0`, or `28 pods`.
fn affected_pods(tally: &Tally) -> Option<String> {
    let hit = tally.distinct(|of| Some((of.pod?, of.is_pod_replaced)));
    let pods = tally
        .pods
        .iter()
        .flat_map(|pod| hit.range((*pod, false)..=(*pod, true)));
    let name = |(pod, is_replaced): &(&str, bool)| {
        format!("{}{pod}", if *is_replaced { "an earlier " } else { "" })
    };
    match hit.len() {
        0 => None,
        1..=PATTERN => Some(list(pods.map(name).collect::<Vec<_>>().iter())),
        many => Some(format!("{} pods", count(many as u64))),
    }
}

/// The addresses that were called with their names, the one with most failures first.
fn servers(evidence: &Evidence, tally: &Tally) -> Option<String> {
    let mut called: BTreeMap<SocketAddr, (u64, Vec<&Symptom>)> = BTreeMap::new();
    for symptom in tally.symptoms() {
        if let Some(address) = symptom.called {
            let (failed, symptoms) = called.entry(address).or_default();
            *failed = failed.saturating_add(symptom.failed);
            symptoms.push(symptom);
        }
    }
    let mut called: Vec<_> = called.into_iter().collect();
    called.sort_by_key(|(_, (failed, _))| std::cmp::Reverse(*failed));
    if tally.symptoms().any(|of| of.is_of_other_servers) {
        let example = called.first().map(|(at, _)| format!(", such as {at}"));
        let which = example.as_ref().map_or("other", |_| "several");
        return Some(format!("{which} addresses{}", example.unwrap_or_default()));
    }
    let is_only = called.len() == 1;
    let named = called
        .iter()
        .map(|(address, (_, symptoms))| server(evidence, *address, symptoms, is_only));
    (!called.is_empty()).then(|| list(named))
}

/// `10.96.0.7:80 (Service shop/pay, sent to pod shop/pay-1 on n2 at 10.0.1.9:8080)`.
fn server(
    evidence: &Evidence,
    called: SocketAddr,
    symptoms: &[&Symptom],
    with_backend: bool,
) -> String {
    let mut backends = symptoms.iter().filter(|of| of.server != Some(called));
    let first = backends.next();
    let backend =
        first.filter(|first| with_backend && backends.all(|of| of.server == first.server));
    let direct = symptoms
        .iter()
        .find_map(|of| of.server_pod.filter(|_| first.is_none()));
    let of_route = || {
        let route = symptoms.first()?.route.as_deref()?;
        let service = route
            .service
            .filter(|_| route.server(route.called).is_none())?;
        Some(format!("Service {service}"))
    };
    let mut notes: Vec<String> = Vec::from_iter(
        evidence
            .name(called)
            .or_else(|| direct.map(str::to_owned))
            .or_else(of_route),
    );
    if let Some((backend, address)) = backend.and_then(|of| Some((of, of.server?))) {
        notes.push(
            match evidence.name(address).as_deref().or(backend.server_pod) {
                Some(name) => format!("sent to {name} at {address}"),
                None => format!("sent to {address}"),
            },
        );
    }
    let address = if called.port() == 0 {
        called.ip().to_string()
    } else {
        called.to_string()
    };
    if notes.is_empty() {
        address
    } else {
        format!("{address} ({})", notes.join(", "))
    }
}

/// What the failed lookups have in common.
fn names(tally: &Tally) -> String {
    let events = tally.events();
    let name = match events.most_common(|f| f.name.as_deref()) {
        Some((name, count)) if count >= tally.failed => format!(", all for \"{name}\""),
        Some((name, _)) => format!(", mostly for \"{name}\""),
        None => String::new(),
    };
    // Without some of the events, the others may be of another type.
    let is_complete = events.total() >= PATTERN as u64 && events.total() >= tally.failed;
    // Clients ask for both kinds of addresses at once, so about half of the lookups fail if one kind does.
    let is_half = (0.4..=0.6).contains(&ratio(tally.failed, tally.attempts.unwrap_or_default()));
    let only = if is_complete
        && is_half
        && events
            .iter()
            .all(|f| f.name_type.as_deref() == Some("AAAA"))
    {
        "; only lookups of IPv6 addresses (AAAA) failed"
    } else if is_complete && events.iter().all(|f| f.over_tcp) {
        "; these were lookups over TCP"
    } else {
        ""
    };
    format!("{name}{only}")
}

fn packets(tally: &Tally, servers: &str, were: &str) -> String {
    let is_answer = |of: &Symptom| of.dropped.as_ref().is_some_and(|of| of.is_answer);
    let clients = tally.distinct(|of| {
        let packet = of.packet()?;
        if is_answer(of) {
            packet.destination
        } else {
            packet.rare.client.or(packet.source)
        }
        .map(|at| at.ip())
    });
    let clients = match clients.len() {
        ..=PATTERN => list(clients.iter().map(ToString::to_string)),
        many => format!("{} addresses", count(many as u64)),
    };
    let packets = if tally.events().iter().all(|of| of.opens) {
        counted(tally.failed, "TCP SYN", "TCP SYNs")
    } else {
        counted(tally.failed, "packet", "packets")
    };
    if tally.symptoms().all(is_answer) {
        format!("{packets} from {servers} to {clients} {were} dropped")
    } else {
        format!("{packets} from {clients} to {servers} {were} dropped")
    }
}
