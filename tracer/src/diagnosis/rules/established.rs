//! Established TCP connections on which nothing comes back.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::{Duration, SystemTime};

use serde_json::json;
use tracer_common::tcp::Outcome;

use super::commands::{inside_of, pod_flag};
use super::connect_cause::dropped;
use super::shared::{figures, median_wait, ratio, recent, since_first, window};
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::{Failure, host};
use crate::diagnosis::finding::{Finding, Weight};
use crate::diagnosis::rule::Rule;
use crate::diagnosis::sentence::Sentence;
use crate::diagnosis::signal::Signal;
use crate::diagnosis::words::{counted, name, parse_time};
use crate::event::Missing;

/// At least so many connections must lose the same kind of packet to prove a cause.
const PROOF: usize = 3;

/// Both ends are on this node, and one waits for data that the other sends again and again. New connections succeed at the
/// same time, so small packets do arrive.
pub(super) fn large_packets_lost(facts: &Facts) -> Vec<Finding> {
    let is_asked_for = |lost: &Lost| {
        let ends = [lost.server, lost.client];
        let of = |pod| ends.iter().any(|end| end.is_of(pod));
        facts.pod.is_none_or(of)
    };
    let asked = facts.pod.map(name);
    let is_own = |f: &Failure| facts.pod.is_none_or(|pod| f.is_of(pod));
    let mut holes = holes(facts);
    // Both ends of a connection may show it. The pod's own view comes first.
    holes.sort_by_key(|failures| {
        (
            !failures.iter().any(|f| is_own(f)),
            std::cmp::Reverse(connections(failures).len()),
        )
    });
    let (mut found, mut reported) = (Vec::new(), HashSet::new());
    for mut failures in holes {
        failures.retain(|f| is_own(f) || facts.asked_pod(f) == asked.as_deref());
        failures.retain(|f| !reported.contains(&connection(f)));
        found.extend(missing_beginning(facts, &failures));
        reported.extend(connections(&failures));
    }
    let lost = lost_answers(facts).into_iter().filter(is_asked_for);
    let lost = lost.filter(|lost| !reported.contains(&connection(lost.client)));
    let attempts = recent(facts.figures(), Signal::Connect).1;
    let finding = |lost: Lost| {
        let connections = lost.connections as u64;
        let (from, to) = (lost.server.whose(), lost.client.whose());
        let server = lost.server.source.as_deref().unwrap_or_default();
        let host = host(lost.server.towards.as_deref().unwrap_or_default());
        let ping = format!("ping -c 3 -M do -s {} {host}", payload(lost.server, host));
        Finding {
            subject: format!("{from} {to}"),
            pods: vec![from.clone(), to.clone()],
            weight: Weight::Elsewhere,
            share: ratio(connections, attempts.max(connections)),
            towards_here: true,
            sentence: format!(
                "{from} ({server}) answers {to}, but the answer does not arrive ({} {}), while new \
                 connections succeed: check whether large packets are lost",
                counted(connections, "connection", "connections"),
                window(facts),
            )
            .into(),
            since: Some(lost.server.time.clone()),
            figures: figures([
                ("server", json!(server)),
                ("server_pod", json!(from)),
                ("client_pod", json!(to)),
                ("connections", json!(lost.connections)),
            ]),
            next: inside_of(facts, lost.server, &ping),
            unknown: Some(format!(
                "the largest packet that arrives: lower -s until {host} replies, and add {} to get the MTU",
                headers(host)
            )),
            ..Finding::new(Rule::LargePacketsLost)
        }
    };
    found.extend(lost.map(finding));
    found.truncate(facts.most);
    found
}

/// The client's end and the server's, behind a Service too. The same for the events of both ends.
type Connection<'a> = (Option<&'a str>, Option<&'a str>);

fn connection(failure: &Failure) -> Connection<'_> {
    if failure.is_of_server() {
        (failure.towards.as_deref(), failure.source.as_deref())
    } else {
        (failure.source.as_deref(), failure.server())
    }
}

/// One connection may have several events.
fn connections<'a>(failures: &[&'a Failure]) -> HashSet<Connection<'a>> {
    failures.iter().map(|f| connection(f)).collect()
}

/// Failures of the node at which the end of a message has arrived, but not its beginning, by other host and direction. The
/// end is a small packet, the beginning consists of large ones.
fn holes<'a>(facts: &Facts<'a>) -> Vec<Vec<&'a Failure>> {
    let results = [Outcome::Unanswered, Outcome::Silent].into_iter();
    let mut peers: BTreeMap<_, Vec<&Failure>> = BTreeMap::new();
    for failure in results.flat_map(|result| facts.of_node().recent(result)) {
        if let (Some(missing), Some(peer)) = (failure.missing, &failure.towards) {
            peers
                .entry((host(peer), missing.name()))
                .or_default()
                .push(failure);
        }
    }
    peers
        .into_values()
        .filter(|failures| connections(failures).len() >= PROOF)
        .collect()
}

/// The finding on one group of [`holes`].
fn missing_beginning(facts: &Facts, of_peer: &[&Failure]) -> Option<Finding> {
    let first = *of_peer.iter().min_by_key(|f| &f.time)?;
    let peer = host(first.towards.as_deref()?);
    let count = connections(of_peer).len();
    let owner = peer.parse().ok().and_then(|address| facts.owner(address));
    let other = owner.map_or_else(|| peer.to_owned(), |owner| format!("{owner} ({peer})"));
    let whose: BTreeSet<String> = of_peer.iter().map(|f| f.whose()).collect();
    let own = match whose.len() {
        1 => first.whose(),
        pods => counted(pods as u64, "pod", "pods"),
    };
    let (from, to) = match first.missing? {
        Missing::Received => (other, own),
        Missing::Sent => (own, other),
    };
    let finding = Finding {
        subject: peer.to_owned(),
        pods: whose.into_iter().collect(),
        weight: Weight::Elsewhere,
        share: ratio(
            count as u64,
            recent(facts.figures(), Signal::Connect).1.max(count as u64),
        ),
        towards_here: facts.is_here(of_peer),
        sentence: Sentence::from(format!(
            "large packets from {from} to {to} are lost, while small ones arrive ({} {}",
            counted(count as u64, "connection", "connections"),
            window(facts),
        ))
        .since(&since_first(facts, first))
        .then(")"),
        since: Some(first.time.clone()),
        figures: figures([
            ("from", json!(from)),
            ("to", json!(to)),
            ("destination", json!(first.towards)),
            ("connections", json!(count)),
        ]),
        next: inside_of(
            facts,
            first,
            &format!("ping -c 3 -M do -s {} {peer}", payload(first, peer)),
        ),
        unknown: Some(format!(
            "the largest packet that arrives: lower -s until {peer} replies, and add {} to get the MTU that the pods should have (a Service's address does not reply: use a pod's)",
            headers(peer)
        )),
        ..Finding::new(Rule::LargePacketsLost)
    };
    Some(match facts.dropped(of_peer) {
        Some(why) => dropped(facts, finding, &why, count as u64),
        None => finding,
    })
}

/// Bytes in the largest ping that this end of the connection can send to the other one.
fn payload(failure: &Failure, peer: &str) -> u32 {
    u32::from(failure.mtu.unwrap_or(1500)).saturating_sub(headers(peer))
}

/// Bytes of the headers of a ping to this address.
fn headers(address: &str) -> u32 {
    if address.contains(':') { 48 } else { 28 }
}

/// Answers of one pod to another that do not arrive.
struct Lost<'a> {
    /// The server's end of the first such connection.
    server: &'a Failure,
    /// The client's end.
    client: &'a Failure,
    connections: usize,
}

impl Lost<'_> {
    /// True if this is a connection between the same two.
    fn explains(&self, failure: &Failure) -> bool {
        let is_between = |one: &Failure, other: &Failure| {
            let (own, its) = (failure.host(), failure.server().map(host));
            own == one.host() && its == other.source.as_deref().map(host)
        };
        is_between(self.server, self.client) || is_between(self.client, self.server)
    }
}

/// True if lost large packets explain these failures.
pub(super) fn are_large_packets_lost(facts: &Facts, failures: &[&Failure]) -> bool {
    let is_explained = loses_large_packets(facts);
    failures.iter().any(|f| is_explained(f))
}

/// A test for failures that [`large_packets_lost`] reports.
fn loses_large_packets<'a>(facts: &Facts<'a>) -> impl Fn(&Failure) -> bool + use<'a> {
    let (lost, holes) = (lost_answers(facts), connections(&holes(facts).concat()));
    move |f| holes.contains(&connection(f)) || lost.iter().any(|lost| lost.explains(f))
}

fn lost_answers<'a>(facts: &Facts<'a>) -> Vec<Lost<'a>> {
    let node = facts.of_node();
    let silent = node.recent(Outcome::Silent);
    let servers: HashMap<_, &Failure> = (silent.iter())
        .filter(|f| f.is_of_server())
        .map(|f| (connection(f), *f))
        .collect();
    let mut pairs: BTreeMap<(String, String), Vec<(&Failure, &Failure)>> = BTreeMap::new();
    for client in node.recent(Outcome::Unanswered) {
        if let Some(server) = servers.get(&connection(client)) {
            let pods = (server.whose(), client.whose());
            pairs.entry(pods).or_default().push((server, client));
        }
    }
    let lost = |ends: Vec<(&'a Failure, &'a Failure)>| {
        let first = ends
            .iter()
            .filter_map(|(server, _)| parse_time(&server.time));
        let first = first.min()?;
        // Without a connection that was opened later, the path may have failed for all packets at once.
        let was_opened_later = |(_, client): &(&Failure, &Failure)| {
            asked_at(client).is_some_and(|asked| asked > first)
        };
        let (server, client) = *ends.first()?;
        let is_proven = ends.len() >= PROOF && ends.iter().any(was_opened_later);
        is_proven.then_some(Lost {
            server,
            client,
            connections: ends.len(),
        })
    };
    pairs.into_values().filter_map(lost).collect()
}

/// Time at which the client of a connection sent its request.
fn asked_at(client: &Failure) -> Option<SystemTime> {
    let waited = Duration::try_from_secs_f64(client.waited?).ok()?;
    parse_time(&client.time)?.checked_sub(waited)
}

/// The other end has stopped answering, or does not acknowledge what this one sends.
pub(super) fn silent_peer(facts: &Facts) -> Vec<Finding> {
    silences(facts, Rule::SilentPeer, Outcome::Silent, |peer, whose| {
        let what = match peer {
            Peer::Server(server) => {
                let server = facts.destination(server);
                format!("{server} does not answer on established connections of {whose}")
            }
            Peer::Client(client) => format!(
                "{client} does not acknowledge what {whose} sends on established connections"
            ),
        };
        (what, String::new())
    })
}

/// The server accepted connections and has sent nothing until the client gave up.
pub(super) fn unanswered(facts: &Facts) -> Vec<Finding> {
    let mut found = silences(
        facts,
        Rule::ConnectionsUnanswered,
        Outcome::Unanswered,
        |peer, whose| {
            let (Peer::Server(peer) | Peer::Client(peer)) = peer;
            let what = format!(
                "{} accepts connections of {whose} but does not answer before the client gives up",
                facts.destination(peer),
            );
            (what, patience(facts, peer))
        },
    );
    // A single event may be a cancelled request or the end of a poll.
    for finding in &mut found {
        if finding.figures["recorded"] == 1 {
            finding.weight = Weight::Past;
        }
    }
    found
}

/// `, after 0.3 s`: how long the clients of this server typically wait.
fn patience(facts: &Facts, server: &str) -> String {
    let recent = facts.recent(Outcome::Unanswered);
    let of_server = recent
        .iter()
        .filter(|f| f.towards.as_deref() == Some(server));
    median_wait(&of_server.copied().collect::<Vec<_>>())
        .map_or_else(String::new, |median| format!(", after {median:.1} s"))
}

/// Removes findings on established connections where new connections to the same host fail for the same reason.
pub(super) fn remove_consequences(found: &mut Vec<Finding>) {
    let cause = |f: &Finding| {
        let destination = f.figures.get("destination")?.as_str()?;
        Some((f.drop_reason.clone()?, host(destination).to_owned()))
    };
    let is_consequence =
        |f: &Finding| matches!(f.rule, Rule::SilentPeer | Rule::ConnectionsUnanswered);
    let causes: Vec<_> = (found.iter().filter(|f| !is_consequence(f)))
        .filter_map(cause)
        .collect();
    found.retain(|f| !is_consequence(f) || cause(f).is_none_or(|cause| !causes.contains(&cause)));
}

/// The end that is silent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Peer<'a> {
    /// `ip:port`.
    Server(&'a str),
    /// Its address: each connection has another port.
    Client(&'a str),
}

/// One finding for each peer that is silent according to events with this result. `describe` gives the fact, and what is to be
/// said after the number of times.
fn silences(
    facts: &Facts,
    rule: Rule,
    result: Outcome,
    describe: impl Fn(Peer, &str) -> (String, String),
) -> Vec<Finding> {
    let loses_large_packets = loses_large_packets(facts);
    let silent = facts.of_node().recent(Outcome::Silent).into_iter();
    let (of_servers, of_clients): (Vec<_>, Vec<_>) = silent.partition(|f| f.is_of_server());
    let (answered, silent) = (connections(&of_servers), connections(&of_clients));
    // A client gives up on a silent connection in the end, which is no second failure.
    let is_explained = |f: &Failure| {
        loses_large_packets(f) || result == Outcome::Unanswered && silent.contains(&connection(f))
    };
    let mut peers: BTreeMap<Peer, Vec<&Failure>> = BTreeMap::new();
    for failure in facts.recent(result) {
        let Some(towards) = failure
            .towards
            .as_deref()
            .filter(|_| !is_explained(failure))
        else {
            continue;
        };
        let peer = if failure.is_of_server() {
            Peer::Client(host(towards))
        } else {
            Peer::Server(towards)
        };
        peers.entry(peer).or_default().push(failure);
    }
    let mut peers: Vec<_> = peers.into_iter().collect();
    peers.sort_by_key(|(_, failures)| std::cmp::Reverse(failures.len()));
    let finding = |(peer, failures): (Peer, Vec<&Failure>)| {
        let pods: BTreeSet<String> = failures.iter().map(|f| f.whose()).collect();
        let whose = match (pods.first(), pods.len()) {
            (Some(pod), 1) => pod.clone(),
            (_, pods) => counted(pods as u64, "pod", "pods"),
        };
        let first = failures[0];
        let (Peer::Server(towards) | Peer::Client(towards)) = peer;
        let (mut what, more) = describe(peer, &whose);
        let why = facts.dropped(&failures);
        // The other end is not silent if packets are dropped here, or if it sends its answer again and again.
        let answers = failures
            .iter()
            .all(|f| !f.is_of_server() && answered.contains(&connection(f)));
        if why.is_some() || answers {
            what = format!(
                "no answer from {} arrives on established connections of {whose}",
                facts.destination(towards)
            );
        }
        let finding = Finding {
            subject: towards.to_owned(),
            pods: pods.iter().cloned().collect(),
            weight: Weight::Elsewhere,
            towards_here: facts.is_here(&failures),
            sentence: Sentence::from(format!(
                "{what} ({} {}",
                counted(failures.len() as u64, "time", "times"),
                window(facts),
            ))
            .since(&since_first(facts, first))
            .then(&format!("{more})")),
            since: Some(first.time.clone()),
            figures: figures([
                ("destination", json!(towards)),
                ("recorded", json!(failures.len())),
                ("pods", json!(pods)),
            ]),
            next: format!(
                "tracer events --since 5m --kind connect_failure{}",
                pod_flag(facts)
            ),
            unknown: Some(format!(
                "why {towards} is silent: look at its node, and compare the replies to `ping {0}` and \
                 `ping -M do -s {1} {0}` to see whether large packets are lost",
                host(towards),
                payload(failures[0], host(towards))
            )),
            ..Finding::new(rule)
        };
        match why {
            Some(why) => dropped(facts, finding, &why, failures.len() as u64),
            None => finding,
        }
    };
    peers.into_iter().take(facts.most).map(finding).collect()
}
