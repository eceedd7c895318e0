//! The proof of a `fine`: what was seen of the subject's connections, and what was not watched.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use tracer_model::{
    directory::{DeclaredCaller, Directory, Exit},
    flow::{Side, Traffic},
    snapshot::Part,
    text::printable,
};

use super::chain::{Context, of_incident};
use super::{other_calls, routing, traffic, unread, upstream};
use crate::causes::command::Command;
use crate::causes::states::words::ended;
use crate::evidence::cluster::Cluster;
use crate::evidence::counters::Counters;
use crate::evidence::traffic::Connections;
use crate::evidence::traffic::peers::{Name, Peer, by_workload};
use crate::judge::Judgement;
use crate::thresholds::{MAIN_PEERS, RECENT_EXIT};
use crate::verdict::proof::{self, Proof};
use crate::words::{argument, capital, clock, list};

/// Most notes of one kind.
const NOTES: usize = 3;

/// `None` unless the question is about pods or a Service, and agents report their flows.
pub(super) fn of<'a>(judgement: &Judgement<'a>, context: &Context<'a>) -> Option<Proof> {
    let connections = &context.cluster.connections;
    let (scope, subject) = (connections.scope, connections.subject());
    let is_watched = subject.is_empty() || subject.iter().any(|pod| connections.is_watched(pod));
    if !scope.is_specific() || !connections.are_known() || !is_watched {
        return None;
    }
    let (mut peers, mut notes, mut peers_omitted) = (Vec::new(), Vec::new(), 0);
    // What the pods of a Service call themselves is not asked for.
    let is_asked = |side: &Side| *side == Side::Server || scope.service().is_none();
    for side in Side::ALL.into_iter().filter(is_asked) {
        let mut main = by_workload(connections.peers(&subject, side));
        let rest = main.split_off(MAIN_PEERS.min(main.len()));
        peers.extend(main.iter().map(peer));
        peers_omitted += rest.len();
        if !rest.is_empty() {
            let sum: Traffic = rest.iter().map(|of| &of.traffic).sum();
            let end = if side == Side::Client {
                "to other servers"
            } else {
                "from other clients"
            };
            notes.push(traffic::outcomes(&sum, end));
        }
    }
    let counters = &context
        .question
        .home
        .unwrap_or(context.cluster.nodes[0])
        .evidence
        .counters;
    let has_calls = judgement.watched.calls_seen != Some(false);
    let others = other_calls::notes(context.cluster);
    if peers.iter().all(|of| of.kind == "own_node")
        && judgement.watched.is_complete()
        && others.is_empty()
    {
        notes.push(format!(
            "{}no TCP connection {} was used in the last {:.0} s. {}",
            if has_calls || judgement.watched.has_only_local_calls { "" } else { "nothing was seen: " },
            if scope.service().is_some() { "to its pods" } else { "with another pod or host" },
            counters.snapshot.window_seconds,
            match (has_calls, scope.service()) {
                (true, _) => "Repeat the call, and ask again",
                (false, Some(_)) => "If a client had errors in that time, it fails before the network, calls another address, or is blocked before it reaches a node",
                (false, None) => "If its program had errors in that time, it fails before the network. Else repeat the call, and ask again",
            }
        ));
    }
    notes.extend(others);
    let callers = connections.directory.callers.iter();
    let callers = callers.filter(|caller| scope.service() == Some(&caller.service));
    notes.extend(
        callers
            .take(NOTES)
            .map(|caller| declared_caller(caller, connections.directory)),
    );
    if peers.iter().any(|of| of.via_proxy) {
        notes.push(
            "the mesh proxy (sidecar) answers in the server's place, also with errors of its own such as HTTP 503: read its log".to_owned(),
        );
    }
    notes.extend(routing::notes(context.cluster).take(NOTES));
    notes.extend(context.outliers.iter().take(NOTES).map(traffic::outlier));
    let doubtful = judgement.upstreams.iter().filter(|of| of.doubt.is_some());
    notes.extend(
        doubtful
            .take(NOTES)
            .filter_map(|of| upstream::note(of, &of_incident(of.incident, context).headline)),
    );
    let exits = exits(connections, counters);
    notes.extend(
        exits
            .iter()
            .take(NOTES)
            .map(|of| exit(connections, of, counters)),
    );
    let pods = connections
        .directory
        .pods
        .iter()
        .filter(|pod| exits.iter().all(|of| of.pod != pod.pod));
    notes.extend(
        super::states::of_pods(context.cluster, pods)
            .into_iter()
            .map(|of| of.text),
    );
    Some(Proof {
        peers,
        peers_omitted,
        notes: notes.iter().map(|of| sentence(of)).collect(),
        not_watched: not_watched(context.cluster),
        log: exits.first().and_then(|of| log(of)),
    })
}

/// What to check if an object is meant to call a Service, and no call arrives.
fn declared_caller(declared: &DeclaredCaller, directory: &Directory) -> String {
    let DeclaredCaller {
        kind, caller, port, ..
    } = declared;
    let advice = match (&**kind, &declared.message) {
        ("Ingress", _) => "If requests arrive at the ingress controller, read its log".to_owned(),
        (_, Some(message)) => format!("The API server reports {message:?}"),
        _ => {
            let listed = directory
                .endpoints(&declared.service)
                .into_iter()
                .flat_map(|all| &all.listed);
            let ports: BTreeSet<u16> = listed.map(SocketAddr::port).collect();
            format!(
                "If the API server reports timeouts, check that the control plane may reach port {} of the pods",
                list(ports.iter().map(ToString::to_string))
            )
        }
    };
    format!("{kind} {caller} is meant to call its port {port}. {advice}")
}

/// Printable, with a capital letter and a full stop.
pub(super) fn sentence(text: &str) -> String {
    printable(&format!("{}.", capital(text))).into_owned()
}

fn peer(peer: &Peer) -> proof::Peer {
    let (flow, sum) = (peer.flows[0], &peer.traffic);
    let (kind, name) = match peer.name {
        Name::Service(name) => ("service", Some(name)),
        Name::Pod(name) => ("pod", Some(name)),
        Name::Workload(name, _) => ("workload", Some(name)),
        Name::Node(name) => ("node", Some(name)),
        Name::Address(_) => ("address", None),
        Name::Probes => ("own_node", None),
        Name::Others => ("others", None),
    };
    let to_microseconds = |seconds: f64| (seconds * 1e6).round() / 1e6;
    proof::Peer {
        side: flow.side,
        kind,
        name: name.map(str::to_owned),
        address: Some(flow.address)
            .filter(|at| !at.is_unspecified() && peer.flows.iter().all(|of| of.address == *at)),
        port: flow.port,
        via_proxy: flow.via_proxy,
        connections: sum.connections(),
        outcomes: sum.outcomes.clone(),
        open: sum.open,
        waiting: sum.waiting,
        answers: sum.answers,
        errors: sum.errors.clone(),
        answer_seconds: sum.answer_seconds.map(to_microseconds),
        round_trip_seconds: sum.round_trip_seconds.map(to_microseconds),
        text: sentence(&traffic::peer(peer)),
        has_failures: peer.has_failures(),
    }
}

fn not_watched(cluster: &Cluster) -> Vec<String> {
    let connections = &cluster.connections;
    let answers = match unread::answers(cluster) {
        None => "the content of answers, and statuses such as 401 and 404",
        Some(_) => "the content of answers, so an error status counts as an answer",
    };
    let mut lines = vec![answers.to_owned()];
    if (cluster.nodes.iter()).any(|node| node.evidence.counters.snapshot.lacks(Part::Datagrams)) {
        lines.push("UDP other than DNS".to_owned());
    }
    let mut pods = connections.subject();
    pods.extend(connections.servers().iter().map(|of| of.pod));
    pods.retain(|pod| !connections.is_watched(pod));
    if !pods.is_empty() {
        let nodes = if pods.len() == 1 { "node" } else { "nodes" };
        let line = format!("connections on the {nodes} of {}", list(pods.iter()));
        lines.push(printable(&line).into_owned());
    }
    if connections
        .unnamed()
        .iter()
        .any(|(side, _)| *side == Side::Client)
    {
        lines.push("servers that are known only by their address".to_owned());
    }
    lines
}

/// Those that are recent or final: first the failures, and of those the latest.
fn exits<'a>(connections: &Connections<'a>, counters: &Counters) -> Vec<&'a Exit> {
    let is_recent = |of: &Exit| counters.age(of.time) < RECENT_EXIT;
    let mut exits = Vec::from_iter(&connections.directory.exits);
    exits.retain(|of| connections.scope.has_pod(&of.pod) && (!of.runs || is_recent(of)));
    exits.sort_by_key(|of| (of.has_completed(), std::cmp::Reverse(&of.time)));
    exits
}

fn exit(connections: &Connections, exit: &Exit, counters: &Counters) -> String {
    let container = format!("container {} of {}", exit.container, exit.pod);
    let now = counters.now;
    if exit.has_completed() {
        return format!("{container} completed at {}", clock(exit.time, now));
    }
    format!(
        "{container} {}: read its log",
        ended(connections.directory, exit, now)
    )
}

fn log(exit: &Exit) -> Option<String> {
    let previous = if exit.runs { " --previous" } else { "" };
    let flags = format!(" -c {}{previous} --tail=50", argument(&exit.container));
    let command = Command::of_pod("logs", &exit.pod, &flags).filter(|_| !exit.has_completed())?;
    Some(printable(&command.line.to_string()).into_owned())
}
