//! What a `fine` says about the calls that are in no flow, and the command that shows all calls.

use std::collections::BTreeSet;

use tracer_model::{event::Kind, owner::OwnerRef};

use crate::causes::command::Command;
use crate::evidence::cluster::Cluster;
use crate::judge::Question;
use crate::symptoms::count::sum;
use crate::words::{argument, count, counted, list};

/// A line for the subject's connects that still wait, and one for its datagrams.
pub(super) fn notes(cluster: &Cluster) -> Vec<String> {
    let scope = cluster.connections.scope;
    let is_caller = |pod: &str| scope.has_pod(pod) && scope.service().is_none();
    let snapshots = || {
        cluster
            .nodes
            .iter()
            .map(|node| node.evidence.counters.snapshot)
    };
    let connects = snapshots().flat_map(|all| all.connects_by_server.iter());
    let waiting: Vec<_> = connects
        .filter(|of| of.waiting > 0 && is_caller(&of.pod))
        .filter(|of| !(of.pod_replaced && scope.is_one_pod()))
        .collect();
    let servers: BTreeSet<String> = waiting.iter().map(|of| of.called.to_string()).collect();
    let connects = (!waiting.is_empty()).then(|| {
        format!(
            "{} for an answer from {}, for up to {:.0} s so far",
            counted(
                sum(waiting.iter().map(|of| of.waiting)),
                "connect waits",
                "connects wait"
            ),
            list(servers.iter()),
            waiting
                .iter()
                .map(|of| of.longest_wait_seconds)
                .fold(0.0, f64::max)
        )
    });
    let datagrams = snapshots().flat_map(|all| all.datagrams.iter());
    let datagrams: Vec<_> = datagrams.filter(|of| scope.has_datagrams(of)).collect();
    let events = cluster.nodes.iter().flat_map(|node| &node.evidence.events);
    let dropped = events
        .filter(|of| of.kind == Kind::Drop && of.is_udp && !of.is_request() && is_caller(&of.pod))
        .filter(|of| !(of.is_pod_replaced && scope.is_one_pod()));
    let (dropped, errors) = (
        sum(dropped.map(|of| of.count)),
        sum(datagrams.iter().flat_map(|of| of.errors.values().copied())),
    );
    let figures = [
        (sum(datagrams.iter().map(|of| of.sent)), "sent"),
        (sum(datagrams.iter().map(|of| of.received)), "received"),
        (dropped, "dropped"),
        (errors, "with an error at the socket"),
    ];
    let figures = figures.into_iter().filter(|(number, _)| *number > 0);
    let figures: Vec<String> = figures
        .map(|(number, what)| format!("{} {what}", count(number)))
        .collect();
    let datagrams = (!figures.is_empty()).then(|| format!("UDP datagrams: {}", figures.join(", ")));
    connects.into_iter().chain(datagrams).collect()
}

/// The command `calls` for the subject.
pub(super) fn command(cluster: &Cluster, question: &Question) -> String {
    let scope = question.scope;
    if let Some(home) = question.home.filter(|_| cluster.asked.is_none()) {
        // The plugin has no subject for a process of a node.
        let is_subject =
            |pod: &&str| OwnerRef::of(pod).is_pod() || !home.evidence.counters.is_in_cluster();
        let pod = scope
            .only_pod()
            .filter(is_subject)
            .map(|pod| format!(" {}", argument(pod)));
        return (Command::tracer(home.evidence, &format!("calls{}", pod.unwrap_or_default())).line)
            .to_string();
    }
    let named = |kind: &str, full: &str| {
        let OwnerRef {
            namespace, name, ..
        } = OwnerRef::of(full);
        format!(
            "{} -n {}",
            argument(&format!("{kind}/{name}")),
            argument(namespace)
        )
    };
    let workload = scope.workload_name().and_then(|of| of.split_once('/'));
    let namespace = scope
        .namespace()
        .or(scope.pods().next().map(|pod| OwnerRef::of(pod).namespace));
    let subject = (workload.map(|(kind, name)| named(kind, name)))
        .or_else(|| Some(named("svc", scope.service()?)))
        .or_else(|| Some(named("pod", scope.only_pod()?)))
        .or_else(|| Some(argument(&format!("node/{}", scope.node()?))))
        .or_else(|| Some(format!("-n {}", argument(namespace?))));
    format!(
        "kubectl tracer calls {}",
        subject.as_deref().unwrap_or("-A")
    )
}
