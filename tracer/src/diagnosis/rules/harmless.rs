//! Connects that fail although nothing is wrong: port scans, and servers that were down for a moment.

use std::collections::{BTreeMap, HashSet};

use tracer_common::tcp::Outcome;

use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::{Failure, host, port};
use crate::diagnosis::finding::Weight;
use crate::diagnosis::refusals::{IN_A_ROW, Routine};
use crate::diagnosis::signal::Trouble;
use crate::diagnosis::words::{name, seconds_between};
use crate::event::Kind;
use crate::export::snapshot::Pod;

/// Who fails at so many ports of one host looks for open ones. An application calls a few.
const SCANNED: usize = 20;

/// A server that starts or restarts refuses connections for up to this long, seconds.
const RESTART: f64 = 30.0;
/// It is back if nobody was refused for this long, seconds.
const BACK: f64 = 5.0;

const IS_BACK: &str = "; that is over, and the server accepts connections again";

/// The weight of these failures and a clause that begins with `; `, if all come from rollouts and restarts.
pub(super) fn routine(facts: &Facts, failures: &[&Failure]) -> Option<(Weight, &'static str)> {
    let all: Option<Vec<Routine>> = failures
        .iter()
        .map(|f| facts.refusals().routine(f))
        .collect();
    Some(match all?.into_iter().max()? {
        Routine::Ended => (Weight::Past, "; the pod ended at that time"),
        Routine::Back => (Weight::Past, IS_BACK),
        Routine::Undecided => (
            Weight::Few,
            "; it is too early to tell a restart from a failure",
        ),
    })
}

/// True if the pod tries the ports of a host one after the other, and most of its failures come from that. The host refuses:
/// if it is down or a firewall drops the packets, an application that uses many ports fails in the same way.
fn is_scanner(facts: &Facts, pod: &Pod) -> bool {
    let failures: Vec<&Failure> = facts.recent_of(pod, Kind::ConnectFailure).collect();
    let refused: Vec<&Failure> = (failures.iter().copied())
        .filter(|f| f.cause == Outcome::Refused.into())
        .collect();
    let mut attempts: BTreeMap<&str, usize> = BTreeMap::new();
    for towards in refused.iter().filter_map(|f| f.towards.as_deref()) {
        *attempts.entry(towards).or_default() += 1;
    }
    attempts.retain(|_, tries| *tries <= 2);
    let mut ports: BTreeMap<&str, HashSet<&str>> = BTreeMap::new();
    for towards in attempts.keys() {
        ports
            .entry(host(towards))
            .or_default()
            .insert(port(towards));
    }
    let is_scanned = |ports: &HashSet<&str>| ports.len() >= SCANNED;
    ports.values().any(is_scanned)
        && 2 * attempts.values().sum::<usize>() > failures.len()
        && facts.dropped(&refused).is_none()
}

/// The same by `NS/NAME`.
pub(super) fn scanners(facts: &Facts) -> HashSet<String> {
    let pods = facts.snapshot.pods.iter();
    pods.filter(|pod| is_scanner(facts, pod))
        .map(name)
        .collect()
}

/// Why the pod's connects with this result are no fault of the cluster, as a clause that begins with `; `.
pub(super) fn reason(facts: &Facts, pod: &Pod, result: Outcome) -> Option<&'static str> {
    let own: Vec<&Failure> = (facts.recent_of(pod, Kind::ConnectFailure))
        .filter(|f| f.cause == result.into() && facts.refusals().routine(f).is_none())
        .collect();
    if own.is_empty() || result != Outcome::Refused {
        return None;
    }
    if is_scanner(facts, pod) {
        return Some("; it tries one port after the other, like a port scan");
    }
    let of_pod = Facts {
        pod: Some(pod),
        ..*facts
    };
    let refused = of_pod.active(Trouble::Connect(Outcome::Refused));
    let refused = refused.and_then(|episode| facts.unusual(Some(pod), episode));
    // Those without an event may go on.
    let is_complete = refused.is_some_and(|episode| episode.recent_failed <= own.len() as u64);
    (is_complete && is_over(facts, &own)).then_some(IS_BACK)
}

/// True if servers refused these connects for a moment, and then accepted those of the same clients again: they started or
/// restarted.
pub(super) fn is_over(facts: &Facts, refused: &[&Failure]) -> bool {
    if refused.is_empty() || facts.dropped(refused).is_some() {
        return false;
    }
    let mut servers: BTreeMap<&str, Vec<&Failure>> = BTreeMap::new();
    for failure in refused {
        let Some(towards) = failure.towards.as_deref() else {
            return false;
        };
        servers.entry(towards).or_default().push(failure);
    }
    let was_short = |(server, refused): (&&str, &Vec<&Failure>)| {
        let ([first, ..], [.., last]) = (&refused[..], &refused[..]) else {
            return false;
        };
        let lasted = seconds_between(&first.time, &last.time);
        let since = seconds_between(&last.time, &facts.snapshot.time);
        let (Some(lasted), Some(since)) = (lasted, since) else {
            return false;
        };
        // Who seldom calls may be refused the next time.
        let pause = lasted / refused.len().saturating_sub(1).max(1) as f64;
        refused.len() + facts.refusals().earlier(server) >= IN_A_ROW
            && lasted <= RESTART
            && since >= BACK.max(3.0 * pause)
    };
    refused.iter().all(|f| f.cause == Outcome::Refused.into())
        && refused.iter().all(|f| facts.refusals().has_successes(f))
        && servers.iter().all(was_short)
        && !servers
            .keys()
            .any(|server| facts.refusals().is_dead(server))
}
