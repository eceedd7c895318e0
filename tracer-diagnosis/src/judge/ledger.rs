//! The calls that a question is about, with one row for each caller and server:
//!
//! ```text
//! seen = served + waiting + excused + failed
//! ```
//!
//! The counters and flows give the totals. Findings and excuses only divide the calls that were not served. What none of them
//! covers has failed, so no rule of an earlier stage can make a failure vanish.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};

use tracer_common::{ending::Ending, tcp::Outcome};
use tracer_model::{
    event::Signal,
    flow::Flow,
    owner::{OwnerKind, OwnerRef},
};

use super::question::Question;
use crate::causes::diagnoses::{Diagnoses, Seen};
use crate::causes::explanation::Blame;
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::traffic::{Connections, errors};
use crate::evidence::{Events, Evidence, Failure};
use crate::link::{chain::Chain, fault::Weight};
use crate::symptoms::{Symptom, What, count::Count, excuse::Excuse};
use crate::thresholds::{FEW, are_many, is_most, ratio};

/// The other end of a pod's calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    /// Its DNS servers. Lookups are not counted by server.
    Dns,
    /// The address that it called over TCP. `None` if no event or flow has it.
    Server(Option<SocketAddr>),
    /// A client that only the server's node sees.
    Client(IpAddr),
}

/// A node, `NS/NAME` of its pod, and the other end.
pub type Ends<'a> = (&'a str, &'a str, Peer);

/// The calls between two ends in the window.
#[derive(Debug, Default)]
pub struct Row {
    /// All calls.
    pub seen: u64,
    /// Those that got an answer, or needed none.
    pub served: u64,
    /// Requests that are open, and failures that may still turn out to be part of a start.
    pub waiting: u64,
    /// Those failures alone.
    pub undecided: u64,
    /// Failures that do not count, by the name of their excuse.
    pub excused: BTreeMap<&'static str, u64>,
    /// The other failures.
    pub failed: u64,
    /// The part of `failed` that is in no finding.
    pub unexplained: u64,
    /// The lookups, or the connections and failed connects. A connection may carry many calls.
    attempts: u64,
}

/// Where calls go that were not served.
#[derive(Clone, Copy)]
enum Column {
    Open,
    Undecided,
    Excused(&'static str),
    Failed,
}

impl From<Excuse> for Column {
    fn from(excuse: Excuse) -> Self {
        Self::Excused(excuse.name())
    }
}

fn add(sum: &mut u64, count: u64) {
    *sum = sum.saturating_add(count);
}

impl Row {
    /// The sum of `excused`.
    pub fn all_excused(&self) -> u64 {
        self.excused.values().copied().fold(0, u64::saturating_add)
    }

    /// The calls that are in no column yet.
    fn rest(&self) -> u64 {
        [self.served, self.waiting, self.all_excused(), self.failed]
            .into_iter()
            .fold(self.seen, u64::saturating_sub)
    }

    /// Puts up to so many of them into a column.
    fn book(&mut self, column: Column, count: u64) {
        match (column, count.min(self.rest())) {
            (_, 0) => {}
            (Column::Open, count) => self.waiting += count,
            (Column::Undecided, count) => {
                self.waiting += count;
                self.undecided += count;
            }
            (Column::Excused(name), count) => *self.excused.entry(name).or_default() += count,
            (Column::Failed, count) => self.failed += count,
        }
    }

    /// Books what no finding and no excuse covers. Unless the question is about the whole row, that may have failed at another server.
    fn close(&mut self, is_asked: bool) {
        let rest = self.rest();
        if are_many(rest, self.seen) && !is_asked {
            self.seen -= rest;
        } else if are_many(rest, self.seen) {
            self.unexplained = rest;
            self.book(Column::Failed, rest);
        } else {
            self.book(Excuse::TooFew.into(), rest);
        }
    }
}

/// All rows.
#[derive(Default)]
pub struct Ledger<'a>(BTreeMap<Ends<'a>, Row>);

/// What one node knows about the calls of a row.
#[derive(Default)]
struct Sources<'a> {
    flows: Vec<&'a Flow>,
    /// `None`: it is in no finding, and has no excuse.
    symptoms: Vec<(&'a Symptom<'a>, Option<Column>)>,
    /// Those of established connections.
    events: Events<'a>,
    /// The successes and the failures that only the pod's counters have.
    counted: (u64, u64),
}

impl<'a> Ledger<'a> {
    /// `diagnoses`: in the order of the nodes.
    pub(super) fn of(
        cluster: &Cluster<'a>,
        question: &Question,
        diagnoses: &[&'a Diagnoses<'a>],
        chains: &[Chain<'a>],
    ) -> Self {
        let mut shown: HashMap<&str, Vec<(Seen, Weight)>> = HashMap::new();
        for chain in chains {
            let weight = chain.weight();
            for (node, seen) in chain.seen() {
                shown.entry(node.name).or_default().push((seen, weight));
            }
        }
        let mut rows = Vec::new();
        for (node, diagnoses) in cluster.nodes.iter().zip(diagnoses) {
            let shown = shown.remove(node.name).unwrap_or_default();
            let mut sorter = Sorter {
                connections: &cluster.connections,
                question,
                node: *node,
                rows: BTreeMap::new(),
            };
            sorter.add_symptoms(diagnoses, &shown);
            sorter.add_connections();
            sorter.add_counters();
            for (&(name, pod, peer), sources) in &sorter.rows {
                let mut row = sources.row(node.evidence, pod, peer);
                // A client may fail by its own fault, which is no finding about its server.
                let is_covered = sources.symptoms.iter().all(|(_, column)| column.is_some());
                row.close(
                    sorter.is_caller(pod) || is_covered && sorter.is_asked((name, pod, peer)),
                );
                rows.push(((name, pod, peer), row));
            }
        }
        Self(rows.into_iter().collect())
    }

    /// The rows, sorted by their ends.
    pub fn rows(&self) -> impl Iterator<Item = (Ends<'a>, &Row)> {
        self.0.iter().map(|(ends, row)| (*ends, row))
    }

    /// The calls that fail because of a chain, and their largest share of any row.
    pub(super) fn losses(&self, chain: &Chain<'a>) -> (u64, f64) {
        let mut lost: BTreeMap<_, u64> = BTreeMap::new();
        for (node, Seen { symptom, .. }) in chain.seen() {
            if let Some(ends) = ends(node, symptom) {
                add(
                    lost.entry((ends, symptom.errors.is_some())).or_default(),
                    symptom.failed,
                );
            }
        }
        lost.into_iter()
            .fold((0, 0.0), |(all, largest), ((ends, are_answers), failed)| {
                // A connection that hangs carries no more calls, however many it has carried before.
                let whole = self
                    .0
                    .get(&ends)
                    .map_or(0, |row| if are_answers { row.seen } else { row.attempts });
                (
                    all.saturating_add(failed),
                    ratio(failed, whole.max(failed)).max(largest),
                )
            })
    }
}

/// `None` if the symptom has no failed calls.
fn ends<'a>(node: Node<'a>, symptom: &Symptom<'a>) -> Option<Ends<'a>> {
    // Without flows, the successes are not known by server.
    let called = symptom
        .called
        .filter(|_| node.evidence.counters.snapshot.flows.is_some());
    let peer = match symptom.what {
        _ if symptom.is_slow() => return None,
        // The client counts the same requests.
        What::Established(Outcome::Unread) => return None,
        _ if symptom.is_server_end && symptom.what != What::State => {
            Peer::Client(symptom.called?.ip())
        }
        What::Established(_) => Peer::Server(symptom.called),
        What::Unresolved => Peer::Dns,
        _ if symptom.lookup_cause().is_some() => Peer::Dns,
        _ => symptom.connect_result().map(|_| Peer::Server(called))?,
    };
    Some((node.name, symptom.pod.unwrap_or_default(), peer))
}

/// `weight`: that of its finding, if it is in one.
fn column(Seen { symptom, cause, .. }: Seen, weight: Option<Weight>) -> Option<Column> {
    Some(match (cause.blame, weight) {
        (Blame::Harmless | Blame::Past, _) => {
            Column::Excused(cause.excuse.map_or(cause.id, Excuse::name))
        }
        (Blame::Undecided, _) => Column::Undecided,
        (_, Some(Weight::Warning)) if symptom.failed < FEW => Excuse::TooFew.into(),
        (_, Some(Weight::Elsewhere | Weight::Warning | Weight::Node)) => Column::Failed,
        (_, None) if symptom.is_pod_replaced => Excuse::EarlierPod.into(),
        _ => return None,
    })
}

/// Sorts the evidence of one node into rows.
struct Sorter<'a, 'q> {
    connections: &'q Connections<'a>,
    question: &'q Question<'q>,
    node: Node<'a>,
    rows: BTreeMap<Ends<'a>, Sources<'a>>,
}

impl<'a> Sorter<'a, '_> {
    /// True if the question is about this pod's own calls. One about a Service is not.
    fn is_caller(&self, pod: &str) -> bool {
        let Question { scope, home } = self.question;
        let is_here = home.is_none() || self.question.is_home(self.node);
        scope.has_node(self.node.name) || scope.has_pod(pod) && scope.service().is_none() && is_here
    }

    /// True if the question is about either end.
    fn is_asked(&self, (_, pod, peer): Ends) -> bool {
        self.is_caller(pod)
            || matches!(peer, Peer::Server(Some(called)) if self.connections.leads_to_subject(called))
    }

    /// `shown`: those that are in findings, with the weights of those.
    fn add_symptoms(&mut self, diagnoses: &'a Diagnoses<'a>, shown: &[(Seen<'a>, Weight)]) {
        let mut known = HashSet::new();
        let shown = shown.iter().map(|(seen, weight)| (*seen, Some(*weight)));
        for (seen, weight) in shown.chain(diagnoses.all().map(|seen| (seen, None))) {
            let symptom = seen.symptom;
            let Some(ends) =
                ends(self.node, symptom).filter(|_| known.insert(std::ptr::from_ref(symptom)))
            else {
                continue;
            };
            let is_own = symptom.is_own_call() && self.is_asked(ends);
            if weight.is_some() || is_own {
                let earlier = self
                    .question
                    .is_of_earlier_pod(self.node, symptom)
                    .then_some(Excuse::EarlierPod.into());
                let column = earlier.or(column(seen, weight));
                self.rows
                    .entry(ends)
                    .or_default()
                    .symptoms
                    .push((symptom, column));
            }
        }
    }

    fn add_connections(&mut self) {
        let Node { name, evidence, .. } = self.node;
        let events: Vec<&Failure> = evidence.events_of_connections().collect();
        // If a BPF program translates a Service at the socket, the flow has the backend, and the events have the Service.
        let backends = events.iter().map(|event| (event, event.backend));
        let called: HashMap<_, _> = (backends
            .chain(events.iter().map(|event| (event, event.destination))))
        .filter_map(|(event, address)| Some(((&*event.pod, address?), event.destination?)))
        .collect();
        let flows = evidence.counters.snapshot.flows.iter().flatten();
        for flow in flows.filter(|flow| !flow.pod_replaced && !flow.address.is_unspecified()) {
            let pod = &*flow.pod;
            let server = flow
                .called()
                .map(|to| *called.get(&(pod, to)).unwrap_or(&to));
            let ends = (
                name,
                pod,
                server.map_or(Peer::Client(flow.address), |_| Peer::Server(server)),
            );
            // For a question about a node or the cluster, the agents send only the flows of pods with failures.
            let is_sent = self.question.scope.has_pod(pod) || flow.traffic.failed() > 0;
            if server.is_some() && is_sent && self.is_asked(ends) || self.rows.contains_key(&ends) {
                self.rows.entry(ends).or_default().flows.push(flow);
            }
        }
        for event in events {
            if let Some(sources) =
                self.rows
                    .get_mut(&(name, &*event.pod, Peer::Server(event.destination)))
            {
                sources.events.push(event);
            }
        }
    }

    fn add_counters(&mut self) {
        let (name, counters) = (self.node.name, &self.node.evidence.counters);
        for (pod, _) in counters.pods.iter() {
            // The events of these failures may have the real names of their pods.
            let is_misfiled = matches!(
                OwnerRef::of(pod).kind,
                OwnerKind::Other | OwnerKind::Unknown
            );
            let is_caller = self.is_caller(pod) && !is_misfiled;
            for (signal, peer) in [
                (Signal::Dns, Peer::Dns),
                (Signal::Connect, Peer::Server(None)),
            ] {
                let (failed, _) = counters.totals(Some(pod), signal);
                let rows = self
                    .rows
                    .range((name, &**pod, Peer::Dns)..)
                    .take_while(|((_, other, _), _)| other == pod);
                let symptoms = rows
                    .flat_map(|(_, sources)| &sources.symptoms)
                    .map(|(symptom, _)| symptom);
                let own = symptoms.filter(|symptom| {
                    symptom
                        .counted()
                        .is_some_and(|kind| kind.signal() == signal)
                });
                let rest = own
                    .map(|symptom| symptom.failed)
                    .fold(if is_caller { failed } else { 0 }, u64::saturating_sub);
                let ends = (name, &**pod, peer);
                if rest > 0 || self.rows.contains_key(&ends) {
                    self.rows.entry(ends).or_default().counted =
                        (counters.attempts(pod, signal) - failed, rest);
                }
            }
        }
    }
}

impl Sources<'_> {
    /// The row with only `seen` and `served`.
    fn totals(&self) -> Row {
        let symptoms: Vec<_> = self.symptoms.iter().map(|(symptom, _)| *symptom).collect();
        let Count {
            seen,
            served,
            attempts,
        } = Count::of(&self.flows, &symptoms, self.counted);
        Row {
            seen,
            served,
            attempts,
            ..Row::default()
        }
    }

    fn row(&self, evidence: &Evidence, pod: &str, peer: Peer) -> Row {
        let (mut row, counters) = (self.totals(), &evidence.counters);
        let mut covered: Vec<(Column, u64)> = (self.symptoms.iter())
            .filter_map(|(symptom, column)| Some(((*column)?, symptom.failed)))
            .collect();
        for (column, count) in &covered {
            row.book(*column, *count);
        }
        if peer != Peer::Dns
            && counters.is_meshed(Some(pod))
            && counters.totals(Some(pod), Signal::Connect).0 > 0
        {
            let accepted = self
                .flows
                .iter()
                .filter(|flow| flow.via_proxy)
                .map(|flow| flow.traffic.failed());
            row.book(
                Excuse::CountedTwice.into(),
                accepted.fold(self.counted.1, u64::saturating_add),
            );
        }
        for Flow { traffic, .. } in &self.flows {
            row.book(Column::Open, traffic.waiting);
            row.book(Excuse::ErrorAnswer.into(), errors::total(&traffic.errors));
        }
        if row.rest() == 0 {
            return row;
        }
        let events = self
            .events
            .only(|event| counters.age(event.time) <= counters.snapshot.window_seconds);
        for (excuse, count) in Excuse::of_events(evidence, &events) {
            row.book(excuse.into(), count);
            covered.push((excuse.into(), count));
        }
        // The flows reach back a few seconds further than the window.
        row.seen -= (self.events.total() - events.total()).min(row.rest());
        // Events may be lost. If most of the others are covered, so are those.
        let all = covered
            .iter()
            .map(|(_, count)| *count)
            .fold(0, u64::saturating_add);
        if let Some((column, _)) = covered
            .into_iter()
            .max_by_key(|(_, count)| *count)
            .filter(|_| is_most(all, events.total()))
        {
            let failed = self
                .flows
                .iter()
                .map(|flow| flow.traffic.failed())
                .fold(0, u64::saturating_add);
            row.book(column, failed.saturating_sub(events.total()));
        }
        for flow in &self.flows {
            for ending in Ending::ALL {
                if let Some(excuse) = Excuse::of_outcome(flow, ending) {
                    row.book(excuse.into(), flow.traffic.count(ending));
                }
            }
            if !evidence.may_lack_connections() {
                let unreported = flow
                    .traffic
                    .count(Ending::GivenUp)
                    .saturating_sub(events.total());
                row.book(Excuse::NoAnswerNeeded.into(), unreported);
            }
        }
        row
    }
}
