//! Finds the smallest group that has the failures of a fault, while comparable calls work.
//!
//! The servers' flows count the successes of each backend. Without them, as for lookups, the failures themselves show successes:
//! each event has the length of its client's run of failures, so a new run follows a success.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;

use tracer_common::tcp::Outcome;
use tracer_model::directory::ServicePort;
use tracer_model::event::Signal;
use tracer_model::owner::OwnerRef;
use tracer_model::question::Scope;

use crate::cluster::{Cluster, Node};
use crate::evidence::Failure;
use crate::symptoms::{Symptom, What};
use crate::thresholds::{
    COMPARED_SERVERS, CONFIDENCE_Z, FEW, OLD_CONNECTION_IDLE, PATTERN, SAME_POD_AGE, ratio,
};
use crate::traffic::Connections;

/// The letters of the suffixes that Kubernetes generates for names.
const GENERATED: &str = "bcdfghjklmnpqrstvwxz2456789";

/// What the failing calls share, and working calls do not.
#[derive(Clone, Debug, PartialEq)]
pub enum Group<'a> {
    /// These clients fail, and so many others of their workloads work.
    Clients(BTreeSet<&'a str>, usize),
    /// These clients fail, while clients that tracer does not name reach the same server.
    SingledOut(BTreeSet<&'a str>),
    /// The clients on this node fail, and those of their workloads on so many other nodes work.
    ClientNode(&'a str, usize),
    /// Clients fail that were created in so many seconds, and so many older ones of their workloads work.
    NewClients(f64, usize),
    /// The packets that are dropped use this device of this node.
    Device(&'a str, &'a str),
    /// The failed calls to a Service were sent to this pod.
    Backend(&'a str, Option<Backends>),
    /// They were sent to so many pods on this node.
    BackendNode(&'a str, usize, Option<Backends>),
    /// Connections fail that had worked, and new ones work.
    OldConnections,
}

/// The counts of a Service's pods, if their nodes have sent their flows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backends {
    /// The calls that failed at the bad pods.
    pub failed: u64,
    /// The answers of those pods.
    pub answers: u64,
    /// The number of other pods that answer, and their answers.
    pub others: (usize, u64),
}

/// Calls of one side of a comparison.
#[derive(Clone, Copy, Default)]
struct Tally {
    failed: u64,
    all: u64,
}

impl Tally {
    /// The range in which the true share of failures lies, with a confidence of 95 % (Wilson's score interval).
    fn interval(self) -> [f64; 2] {
        const Z: f64 = CONFIDENCE_Z;
        let all = self.all.max(self.failed).max(1) as f64;
        let share = self.failed as f64 / all;
        let middle = share + Z * Z / (2.0 * all);
        let spread = Z * (share * (1.0 - share) / all + Z * Z / (4.0 * all * all)).sqrt();
        [middle - spread, middle + spread].map(|of| of / (1.0 + Z * Z / all))
    }

    /// True if chance does not explain that these fail more often than the others.
    fn fails_more_than(self, others: Self) -> bool {
        self.interval()[0] > others.interval()[1]
    }
}

/// The pods of all nodes by workload, and where their calls fail.
pub struct Population<'a> {
    workloads: HashMap<&'a str, Vec<(Node<'a>, &'a str)>>,
    failing: HashSet<(&'a str, SocketAddr)>,
    /// The same after the translation of Services.
    failing_at: HashSet<(&'a str, SocketAddr)>,
    scope: &'a Scope,
    connections: &'a Connections<'a>,
}

impl<'a> Population<'a> {
    /// Builds the indexes, if there are faults to compare.
    pub fn of(cluster: &'a Cluster<'a>, scope: &'a Scope, has_faults: bool) -> Self {
        let mut all = Self {
            workloads: HashMap::new(),
            failing: HashSet::new(),
            failing_at: HashSet::new(),
            scope,
            connections: &cluster.connections,
        };
        for node in cluster.nodes.iter().filter(|_| has_faults) {
            for pod in node.evidence.counters.pods.keys() {
                if let Some(workload) = all.workload(pod) {
                    all.workloads
                        .entry(workload)
                        .or_default()
                        .push((*node, pod));
                }
            }
            let events = node.evidence.events.iter();
            all.failing_at.extend(
                events
                    .clone()
                    .filter_map(|of| Some((&*of.pod, of.destination?))),
            );
            all.failing.extend(
                events.filter_map(|of| Some((&*of.pod, of.translated_from.or(of.destination)?))),
            );
        }
        all
    }

    /// The pods that were asked for are one workload. Other pods show theirs by their names.
    fn workload(&self, pod: &'a str) -> Option<&'a str> {
        let is_asked = self.scope.workload().is_some_and(|pods| pods.contains(pod));
        let is_generated = |part: &str, lengths: std::ops::RangeInclusive<usize>| {
            lengths.contains(&part.len()) && part.chars().all(|c| GENERATED.contains(c))
        };
        let by_name = pod
            .rsplit_once('-')
            .and_then(|(owner, last)| match owner.rsplit_once('-') {
                Some((deployment, hash))
                    if is_generated(hash, 6..=10) && is_generated(last, 5..=5) =>
                {
                    Some(deployment)
                }
                _ => (is_generated(last, 5..=5) || last.parse::<u16>().is_ok()).then_some(owner),
            });
        by_name
            .or(is_asked.then_some(""))
            .filter(|_| OwnerRef::of(pod).is_pod())
    }

    /// The groups of the symptoms of one fault, the most important symptom first. Empty if nothing comparable is known to work.
    pub fn groups(&self, symptoms: &[(Node<'a>, &'a Symptom<'a>)]) -> Vec<Group<'a>> {
        let is_call = |(node, of): &(Node, &Symptom)| {
            (of.is_call() || matches!(of.what, What::Established(_)))
                && of.errors.is_none()
                && !of.is_server_end
                && of.is_client_here(node.evidence)
        };
        let mut calls: Vec<_> = symptoms.iter().copied().filter(is_call).collect();
        let Some(signal) = calls.first().map(|(_, of)| signal(of)) else {
            return Vec::new();
        };
        calls.retain(|(_, of)| self::signal(of) == signal);
        let mut groups = self
            .clients(&calls, signal)
            .unwrap_or_else(|| Vec::from_iter(singled_out(&calls)));
        groups.extend(device(&calls).filter(|_| !groups.is_empty()));
        groups.extend(backends(self.connections, &calls).filter(|_| self.spares_others(&calls)));
        groups.extend(are_old_connections(&calls).then_some(Group::OldConnections));
        groups
    }

    /// False if the Service is known to have no other backend, or one at which the main client fails in another fault.
    fn spares_others(&self, calls: &[(Node<'a>, &'a Symptom<'a>)]) -> bool {
        let known = calls.iter().find_map(|(_, of)| {
            let backends = match self.connections.service(of.called?) {
                Some(service) => &service.backends,
                None => {
                    &self
                        .connections
                        .directory
                        .endpoints(of.peer()?.service.as_ref()?)?
                        .listed
                }
            };
            Some((of.pod?, backends))
        });
        let Some((client, backends)) = known.filter(|(_, of)| !of.is_empty()) else {
            return true;
        };
        let bad: HashSet<SocketAddr> = calls.iter().filter_map(|(_, of)| of.server).collect();
        let mut others = backends.iter().filter(|at| !bad.contains(at)).peekable();
        others.peek().is_some() && others.all(|at| !self.failing_at.contains(&(client, *at)))
    }

    /// Compares the failing clients with the other pods of their workloads.
    fn clients(
        &self,
        calls: &[(Node<'a>, &'a Symptom<'a>)],
        signal: Signal,
    ) -> Option<Vec<Group<'a>>> {
        let called: BTreeSet<SocketAddr> = calls.iter().filter_map(|(_, of)| of.called).collect();
        let mut failing: BTreeMap<&str, Node> = calls
            .iter()
            .filter_map(|(node, of)| Some((of.pod?, *node)))
            .collect();
        let workloads: BTreeSet<&str> = failing
            .keys()
            .map(|pod| self.workload(pod))
            .collect::<Option<_>>()?;
        let attempts = |pod, node: Node| node.evidence.counters.attempts(pod, signal);
        let inside = Tally {
            failed: calls
                .iter()
                .map(|(_, of)| flows(of))
                .fold(0, u64::saturating_add),
            all: failing
                .iter()
                .map(|(pod, node)| attempts(pod, *node))
                .fold(0, u64::saturating_add),
        };
        let mut working = Vec::new();
        for &(node, pod) in workloads
            .iter()
            .filter_map(|of| self.workloads.get(of))
            .flatten()
        {
            let fails = node.evidence.counters.totals(Some(pod), signal).0;
            if called
                .iter()
                .take(COMPARED_SERVERS)
                .any(|to| self.failing.contains(&(pod, *to)))
            {
                failing.insert(pod, node);
            } else if !failing.contains_key(pod) && attempts(pod, node) > 0 {
                working.push((node, pod, fails));
            }
        }
        // Their other failures count too, because those may have no events.
        let outside = working
            .iter()
            .fold(Tally::default(), |sum, (node, pod, failed)| Tally {
                failed: sum.failed.saturating_add(*failed),
                all: sum.all.saturating_add(attempts(pod, *node)),
            });
        if working.is_empty() || !inside.fails_more_than(outside) {
            return None;
        }
        let age = |node: Node, pod| node.evidence.counters.age_of(pod);
        let ages: Option<Vec<f64>> = failing.iter().map(|(pod, node)| age(*node, pod)).collect();
        let oldest = ages
            .and_then(|ages| ages.into_iter().reduce(f64::max))
            .filter(|oldest| {
                working.iter().all(|(node, pod, _)| {
                    age(*node, pod).is_none_or(|age| age > oldest + SAME_POD_AGE)
                })
            });
        let nodes: BTreeSet<&str> = failing.values().map(|node| node.name).collect();
        let others: BTreeSet<&str> = working.iter().map(|(node, ..)| node.name).collect();
        let node = nodes
            .first()
            .filter(|_| nodes.len() == 1 && nodes.is_disjoint(&others));
        // A pod, its age and its node may cover the same calls. Then each is named.
        let mut groups = vec![Group::Clients(failing.into_keys().collect(), working.len())];
        groups.extend(node.map(|node| Group::ClientNode(node, others.len())));
        groups.extend(oldest.map(|age| Group::NewClients(age, working.len())));
        Some(groups)
    }
}

fn signal(symptom: &Symptom) -> Signal {
    if symptom.lookup_cause().is_some() {
        Signal::Dns
    } else {
        Signal::Connect
    }
}

/// The failed calls without their retries: a resolver asks several times from one port.
fn flows(symptom: &Symptom) -> u64 {
    let ports = symptom.events.distinct(Failure::client_port);
    let share = ratio(ports, symptom.events.total());
    if ports == 0 {
        symptom.failed
    } else {
        (symptom.failed as f64 * share).ceil() as u64
    }
}

/// The kernel notes on a failed connect whether other clients have reached its server since this one began to fail.
fn singled_out<'a>(calls: &[(Node<'a>, &'a Symptom<'a>)]) -> Option<Group<'a>> {
    let is_singled_out = calls
        .iter()
        .all(|(_, of)| of.mostly(Failure::is_singled_out) || of.events.total() < PATTERN as u64);
    let has_pattern = calls
        .iter()
        .any(|(_, of)| of.events.total() >= PATTERN as u64);
    (is_singled_out && has_pattern)
        .then(|| Group::SingledOut(calls.iter().filter_map(|(_, of)| of.pod).collect()))
}

/// The device by which the node would have sent the packets, if that is the same for all. Other drops name the pod's own
/// device.
fn device<'a>(calls: &[(Node<'a>, &'a Symptom<'a>)]) -> Option<Group<'a>> {
    let dropped = calls.iter().filter(|(_, of)| of.dropped.is_some());
    let devices: BTreeSet<_> = dropped
        .map(|(node, of)| Some((of.device_towards_server()?, node.name)))
        .collect();
    let (device, node) = devices
        .first()
        .copied()
        .flatten()
        .filter(|_| devices.len() == 1)?;
    Some(Group::Device(device, node))
}

/// The pod or the node to which all failed calls to a Service were sent, if other calls to that Service succeed.
fn backends<'a>(
    connections: &Connections,
    calls: &[(Node<'a>, &'a Symptom<'a>)],
) -> Option<Group<'a>> {
    // A proxy calls the endpoints itself.
    let service = |of: &Symptom| {
        connections
            .service(of.called?)
            .filter(|_| of.lookup_cause().is_none())
    };
    let is_endpoint =
        |of: &Symptom| service(of).is_some_and(|service| service.address != of.called);
    let sent = calls
        .iter()
        .filter(|(_, of)| (of.called != of.server || is_endpoint(of)) && !of.is_slow());
    let failed = |all: &mut dyn Iterator<Item = &(Node, &Symptom)>| {
        all.map(|(_, of)| flows(of)).fold(0, u64::saturating_add)
    };
    let (known, all) = (failed(&mut sent.clone()), failed(&mut calls.iter()));
    let is_relapse = |of: &Failure| of.circumstances.in_a_row.is_some_and(|run| run.get() == 1);
    let successes = sent.clone().map(|(_, of)| {
        of.events.count(is_relapse)
            - u64::from(of.events.first().is_some_and(|first| is_relapse(first)))
    });
    let others_answer = sent.clone().any(|(node, of)| {
        let mut answering = node.evidence.facts().names.answering.iter();
        answering.any(|fact| {
            Some(fact.server) == of.called
                && sent.clone().all(|(_, of)| of.server != Some(fact.backend))
        })
    });
    // With two backends that fail alike, each would have half of the failures.
    let is_clear = Tally { failed: known, all }.interval()[0] > 0.5 && known >= FEW;

    let pods: BTreeSet<&str> = sent
        .clone()
        .map(|(_, of)| of.called_pod())
        .collect::<Option<_>>()?;
    let counts = sent
        .clone()
        .find_map(|(_, of)| count_backends(connections, service(of)?, &pods, known));
    let others_work = match counts {
        Some(Backends {
            failed,
            answers,
            others: (_, all),
        }) => Tally {
            failed,
            all: failed.saturating_add(answers),
        }
        .fails_more_than(Tally { failed: 0, all }),
        None => {
            sent.clone().all(|(_, of)| of.called != of.server)
                && (successes.sum::<u64>() >= PATTERN as u64 || others_answer)
        }
    };
    if !is_clear || !others_work {
        return None;
    }
    let nodes: BTreeSet<_> = sent
        .map(|(_, of)| of.peer().and_then(|peer| peer.node.as_deref()))
        .collect();
    match (pods.len(), nodes.len()) {
        (1, _) => pods.first().map(|pod| Group::Backend(pod, counts)),
        (pods, 1) => Some(Group::BackendNode(
            nodes.first().copied().flatten()?,
            pods,
            counts,
        )),
        _ => None,
    }
}

/// `None` if no other pod of the Service is known to answer.
fn count_backends(
    connections: &Connections,
    service: &ServicePort,
    bad: &BTreeSet<&str>,
    failed: u64,
) -> Option<Backends> {
    let answers = |pod: &&str| connections.served(pod).answers;
    let all: BTreeSet<&str> = connections
        .backends(service)
        .into_iter()
        .map(|(pod, _)| pod)
        .collect();
    let others: Vec<u64> = all
        .difference(bad)
        .map(answers)
        .filter(|of| *of > 0)
        .collect();
    (!others.is_empty() && bad.iter().all(|pod| connections.is_watched(pod))).then(|| Backends {
        failed,
        answers: bad.iter().map(answers).fold(0, u64::saturating_add),
        others: (
            others.len(),
            others.into_iter().fold(0, u64::saturating_add),
        ),
    })
}

/// True if only connections fail that had carried an answer, while the same pods open new ones.
fn are_old_connections(calls: &[(Node, &Symptom)]) -> bool {
    calls.iter().all(|(node, of)| {
        let connects = of
            .pod
            .and_then(|pod| node.evidence.counters.failure_ratio(pod, Signal::Connect));
        matches!(of.what, What::Established(Outcome::Silent | Outcome::Reset))
            && of.mostly(|of| of.circumstances.idle_seconds >= Some(OLD_CONNECTION_IDLE))
            && connects == Some(0.0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_counts_only_if_chance_does_not_explain_it() {
        let differs = |[failed, all]: [u64; 2], working| {
            Tally { failed, all }.fails_more_than(Tally {
                failed: 0,
                all: working,
            })
        };
        assert!(differs([12, 12], 20));
        assert!(differs([50, 1000], 2000));
        assert!(!differs([12, 12], 1));
        assert!(!differs([5, 1000], 200));
    }
}
