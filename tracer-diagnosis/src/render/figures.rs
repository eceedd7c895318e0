//! The figures of symptoms. Each rule has keys of its own, which are part of the interface.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use tracer_model::{event::Signal, rule::Rule};

use super::tally::{Tally, Unit};
use crate::causes::diagnoses::Seen;
use crate::causes::explanation::figures;
use crate::evidence::Evidence;
use crate::symptoms::Symptom;

/// The figures of all tallies. If two have the same key, the first one counts.
pub(super) fn of_tallies(evidence: &Evidence, rule: Rule, tallies: &[Tally]) -> Map<String, Value> {
    let mut all = Map::new();
    if rule == Rule::TableFull {
        let lookups = tallies.iter().find(|of| of.unit == Unit::FailedLookups);
        all.insert(
            "pods_with_failed_lookups".into(),
            json!(lookups.map_or(0, |of| of.pods.len())),
        );
    }
    for tally in tallies {
        let mut rules: Vec<Rule> = tally.seen.iter().map(Seen::rule).collect();
        rules.dedup();
        let own = rules
            .into_iter()
            .flat_map(|rule| of_rule(evidence, rule, tally));
        let dropped = tally.symptoms().find_map(|of| of.dropped.as_ref());
        let dropped = dropped
            .filter(|_| !tally.main().is_answered_late())
            .map(|of| {
                figures([
                    ("drop_reason", json!(of.reason)),
                    (
                        "failed_because_of_it",
                        json!((tally.unit != Unit::Packets).then_some(tally.failed)),
                    ),
                ])
            });
        for (key, value) in own.chain(dropped.into_iter().flatten()) {
            all.entry(key).or_insert(value);
        }
    }
    all
}

fn of_rule(evidence: &Evidence, rule: Rule, tally: &Tally) -> Map<String, Value> {
    let counters = &evidence.counters;
    let seen = tally.seen.iter().find(|seen| seen.rule() == rule);
    let main = seen.map_or(tally.main(), |seen| seen.symptom);
    let events = tally.events();
    let (failed, attempts) = (json!(tally.failed), json!(tally.attempts));
    let (pods, recorded) = (json!(tally.pods.len()), json!(events.total()));
    let destination = json!(destination(main));
    let cause = json!(main.counted().map(|kind| kind.cause().name()));
    match rule {
        Rule::TableFull if tally.unit == Unit::FailedLookups => {
            figures([("lookups_failed", failed), ("lookups", attempts)])
        }
        Rule::DnsKilledHere | Rule::DnsKilledElsewhere => {
            let server = events.most_common(|f| f.destination);
            figures([
                ("cause", cause),
                ("lookups_failed", failed),
                ("lookups", attempts),
                ("pods", pods),
                ("server", json!(server.map(|(server, _)| server))),
                (
                    "server_failures_recorded",
                    json!(server.map(|(_, count)| count)),
                ),
                (
                    "name",
                    json!(
                        events
                            .most_common(|f| f.name.as_deref())
                            .map(|(name, _)| name)
                    ),
                ),
                ("failures_recorded", recorded),
            ])
        }
        Rule::DnsSlow | Rule::ConnectsSlow => figures([
            ("cause", cause),
            ("slow", failed),
            ("attempts", attempts),
            ("pods", pods),
            ("destination", destination),
        ]),
        Rule::NameUnresolved => figures([("lookups_failed", failed), ("pods", pods)]),
        Rule::DeadEndpoint => figures([
            ("pod", json!(main.pod)),
            (
                "destination",
                json!(main.dead.map(|dead| &dead.destination)),
            ),
            // Only attempts since the last answer to anyone on this node count for the endpoint.
            (
                "attempts",
                json!(main.dead.map(|dead| dead.attempts.max(main.events.total()))),
            ),
            ("last_owner", json!(main.dead.map(|dead| &dead.last_owner))),
            (
                "owner_gone_since",
                json!(main.dead.map(|dead| &dead.owner_gone_since)),
            ),
            (
                "connect_failure_ratio",
                json!(
                    main.pod
                        .and_then(|pod| counters.failure_ratio(pod, Signal::Connect))
                ),
            ),
            ("connects_failed", failed),
            ("connects", attempts),
        ]),
        Rule::ConnectsFail => figures([
            ("connects_failed", failed),
            ("connects", attempts),
            ("pods", pods),
            ("destination", destination),
        ]),
        Rule::DnsOverTcpBlocked => {
            let dns = counters.figures(main.pod).map(|of| &of.dns);
            let backends = tally.distinct(|of| of.server.filter(|_| of.server != of.called));
            let connects = if tally.unit == Unit::Packets {
                0
            } else {
                tally.failed
            };
            figures([
                ("pod", json!(main.pod)),
                ("destination", destination),
                (
                    "backends",
                    json!((!backends.is_empty()).then_some(backends)),
                ),
                (
                    "truncated_answers",
                    json!(dns.map(|dns| dns.recent_truncated)),
                ),
                ("connects_failed", json!(connects)),
                ("packets_dropped", json!(main.packets().total())),
            ])
        }
        Rule::ReceiveBufferFull => figures([
            ("pod", json!(main.pod)),
            ("datagrams_lost", failed),
            ("pods", pods),
        ]),
        Rule::ServerDoesNotAnswer => figures([
            ("pod", json!(main.pod)),
            ("unanswered", failed),
            ("received", attempts),
        ]),
        Rule::ClientsFail => {
            let mut clients: BTreeMap<&str, u64> = BTreeMap::new();
            for event in &events {
                *clients.entry(&event.pod).or_default() += event.count;
            }
            figures([
                ("destinations", json!(tally.distinct(|of| of.called))),
                ("recorded", recorded),
                ("clients", json!(clients)),
            ])
        }
        Rule::PacketsDropped => {
            let is_answer = |of: &Symptom| of.dropped.as_ref().is_some_and(|of| of.is_answer);
            let client = |of: &Symptom| {
                if is_answer(of) {
                    of.packet()?.destination
                } else {
                    of.packet()?.source
                }
                .map(|at| at.ip())
            };
            figures([
                ("client", json!(client(main))),
                ("clients", json!(tally.distinct(client).len())),
                ("server", json!(main.server)),
                ("server_pod", json!(main.server_pod)),
                ("recorded", recorded),
            ])
        }
        Rule::LargePacketsLost => figures([("destination", destination), ("connections", failed)]),
        Rule::SilentPeer | Rule::ConnectionsUnanswered | Rule::RequestsUnread => figures([
            ("destination", destination),
            ("recorded", recorded),
            ("pods", json!(tally.pods)),
        ]),
        Rule::ConnectionsReset => figures([
            ("destination", destination),
            (
                "reset_reason",
                json!(main.events.last().map(|f| &f.rare.reset_reason)),
            ),
            ("recorded", recorded),
        ]),
        // Their causes have the figures.
        Rule::TableFull
        | Rule::ConntrackFull
        | Rule::TableThrashes
        | Rule::TableFills
        | Rule::RoutesDeleted
        | Rule::DuplicateAddress
        | Rule::PodCannotSend
        | Rule::PathDegraded
        | Rule::SearchList
        | Rule::ObjectState
        | Rule::ProtocolErrors
        | Rule::WasFull => Map::new(),
    }
}

/// The other end: a server with its port, or a client without.
pub(super) fn destination(symptom: &Symptom) -> Option<String> {
    let called = symptom.called?;
    Some(if symptom.is_server_end {
        called.ip().to_string()
    } else {
        called.to_string()
    })
}
