//! The totals of a finding or a story.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Map, Value};
use tracer_model::{history::Total, question::Scope};

use crate::words::counted;

/// The words for one failure, and for several. The plural identifies the kind of a total in stored histories.
pub type Words = (&'static str, &'static str);

/// Counted at the client.
pub const LOOKUPS_FAILED: Words = ("lookup failed", "lookups failed");
/// Counted at the client.
pub const CONNECTS_FAILED: Words = ("TCP connect failed", "TCP connects failed");
/// Counted at the client, after the connect. A connection that fails without a request is one call.
pub const REQUESTS_FAILED: Words = (
    "request or connection failed",
    "requests or connections failed",
);
/// Counted at the server.
pub const SERVED_FAILED: Words = ("incoming call failed", "incoming calls failed");
/// Counted at the server.
pub const QUERIES_UNANSWERED: Words = ("DNS query was unanswered", "DNS queries were unanswered");
/// Counted at the server's receive buffer.
pub const DATAGRAMS_LOST: Words = ("datagram was lost", "datagrams were lost");
/// Counted on any node.
pub const PACKETS_DROPPED: Words = ("packet was dropped", "packets were dropped");

/// True if the clients count the same failures as calls. `what`: the plural.
pub fn is_indirect(what: &str) -> bool {
    let all = [
        SERVED_FAILED,
        QUERIES_UNANSWERED,
        DATAGRAMS_LOST,
        PACKETS_DROPPED,
    ];
    all.iter().any(|words| words.1 == what)
}

/// Linux sends a SYN at most so often by default.
const PACKETS_PER_CALL: u64 = 11;

/// One total for each kind of failure. Indirect ones are left out if the clients have counted the calls.
pub fn sum(totals: impl Iterator<Item = Total>) -> Vec<Total> {
    let mut sums: Vec<Total> = Vec::new();
    for total in totals.filter(|of| of.count > 0) {
        if let Some(sum) = sums.iter_mut().find(|of| of.what == total.what) {
            sum.count = sum.count.saturating_add(total.count);
            sum.at_least |= total.at_least;
            for (namespace, count) in total.namespaces {
                let sum = sum.namespaces.entry(namespace).or_default();
                *sum = sum.saturating_add(count);
            }
        } else {
            sums.push(total);
        }
    }
    // A call loses a few packets. Many more show that there were other clients, outside the cluster.
    let calls = sums.iter().filter(|of| !of.indirect);
    let calls = calls.map(|of| of.count).fold(0, u64::saturating_add);
    sums.retain(|of| !of.indirect || of.count > calls.saturating_mul(PACKETS_PER_CALL));
    sums
}

/// The part of the namespace or the pods that are asked for. `None` if they have none.
pub(super) fn part(total: &Total, scope: &Scope, pod: Option<&str>) -> Option<Total> {
    let (all, own): (_, Vec<(&String, &u64)>) = match (scope.namespace(), pod) {
        (Some(name), _) => (
            &total.namespaces,
            Vec::from_iter(total.namespaces.get_key_value(name)),
        ),
        (_, Some(name)) => (&total.pods, Vec::from_iter(total.pods.get_key_value(name))),
        _ if scope.service().is_some() => return None,
        _ => (
            &total.pods,
            total
                .pods
                .iter()
                .filter(|(name, _)| scope.has_pod(name))
                .collect(),
        ),
    };
    let namespace = own.first()?.0.split('/').next()?;
    let earlier = pod.and_then(|pod| total.earlier_pods.get(pod).copied());
    if own.len() == all.len() && earlier.is_none() {
        return Some(total.clone());
    }
    let count = own
        .iter()
        .map(|(_, count)| **count)
        .fold(0, u64::saturating_add)
        .saturating_sub(earlier.unwrap_or_default());
    let recorded = all.values().copied().fold(0, u64::saturating_add);
    Some(Total {
        count,
        at_least: total.at_least || recorded < total.count,
        namespaces: BTreeMap::from([(namespace.to_owned(), count)]),
        ..total.clone()
    })
}

/// `at least 40 lookups failed`.
pub fn text(total: &Total) -> String {
    let at_least = if total.at_least { "at least " } else { "" };
    format!(
        "{at_least}{}",
        counted(total.count, &total.singular, &total.what)
    )
}

/// The figures of an end.
pub fn figures(totals: &[Total], lasted: Duration) -> Map<String, Value> {
    let totals = totals
        .iter()
        .map(|of| (of.what.replace(' ', "_"), of.count.into()));
    totals
        .chain([("seconds".to_owned(), lasted.as_secs().into())])
        .collect()
}
