//! The calls that a question is about, with one row for each caller and server:
//!
//! ```text
//! seen = served + waiting + corrected + expected + failed
//! ```
//!
//! The counters and flows give `seen` and `served`. Findings, corrections and declarations only divide the calls that were not served. What none of
//! them covers has failed, so no rule of an earlier stage can make a failure vanish. If they claim more calls than were counted,
//! the row does not balance, and a test of all recordings fails.

mod row;
mod sources;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::mem::take;
use std::net::{Ipv4Addr, SocketAddr};

use tracer_common::{Hook, tcp::Outcome};
use tracer_model::{
    event::{FailureKind, Signal},
    flow::Side,
    owner::{OwnerKind, OwnerRef},
    snapshot::Part,
};

use self::row::{Column, EARLIER_POD};
pub use self::{
    row::{Peer, Row},
    sources::Sources,
};
use super::question::Question;
use crate::causes::diagnoses::{Diagnoses, Seen};
use crate::causes::explanation::Blame;
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::traffic::Connections;
use crate::evidence::{Evidence, Failure};
use crate::link::{chain::Chain, fault::Weight, standing};
use crate::symptoms::{Symptom, What, count::sum};
use crate::thresholds::ratio;

/// A node, `NS/NAME` of its pod, and the other end.
pub type Ends<'a> = (&'a str, &'a str, Peer);

/// The rows that a verdict needs: all in which a call was not served, and others that came with them.
#[derive(Default)]
pub struct Ledger<'a>(BTreeMap<Ends<'a>, Row>);

/// A row with its evidence.
pub struct Entry<'a> {
    /// The node that has counted the calls.
    pub node: Node<'a>,
    /// `NS/NAME` of its pod.
    pub pod: &'a str,
    /// The other end.
    pub peer: Peer,
    /// The end that the subject is. `None` for the calls of other pods that a chain leads to.
    pub subject: Option<Side>,
    /// The figures.
    pub row: Row,
    /// What they come from.
    pub sources: Sources<'a>,
}

/// Which rows are made.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    /// Those of a [`Ledger`].
    ForVerdict,
    /// Also those of the subject as a server, with one for each port, and one for each DNS server.
    All,
}

/// `diagnoses`: in the order of the nodes.
pub(super) fn entries<'a>(
    cluster: &Cluster<'a>,
    question: &Question,
    (diagnoses, chains): (&[&'a Diagnoses<'a>], &[Chain<'a>]),
    extent: Extent,
) -> Vec<Entry<'a>> {
    let mut shown: HashMap<&str, Vec<(Seen, Weight)>> = HashMap::new();
    for chain in chains {
        let weight = chain.weight();
        for (node, seen) in chain.seen() {
            shown.entry(node.name).or_default().push((seen, weight));
        }
    }
    let of_node = |(node, diagnoses): (&Node<'a>, &&'a Diagnoses<'a>)| {
        let mut sorter = Sorter {
            connections: &cluster.connections,
            question,
            node: *node,
            extent,
            rows: BTreeMap::new(),
        };
        sorter.add_symptoms(diagnoses, &shown.remove(node.name).unwrap_or_default());
        sorter.add_connections();
        sorter.add_connects();
        sorter.add_counters();
        sorter.finish()
    };
    cluster
        .nodes
        .iter()
        .zip(diagnoses)
        .flat_map(of_node)
        .collect()
}

impl<'a> Ledger<'a> {
    pub(super) fn of(entries: Vec<Entry<'a>>) -> Self {
        let row = |of: Entry<'a>| ((of.node.name, of.pod, of.peer), of.row);
        Self(entries.into_iter().map(row).collect())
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
                let failed = lost.entry((ends, symptom.errors.is_some())).or_default();
                *failed = failed.saturating_add(symptom.failed);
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
        .filter(|_| !node.evidence.counters.snapshot.lacks(Part::Flows));
    let peer = match symptom.what {
        _ if symptom.is_slow() => return None,
        // The client counts the same requests.
        What::Established(Outcome::Unread) => return None,
        _ if symptom.is_server_end && symptom.what != What::State => {
            Peer::Client(symptom.called?.ip(), 0)
        }
        What::Established(_) => Peer::Server(symptom.called),
        What::Unresolved => Peer::Dns(None),
        _ if symptom.lookup_cause().is_some() => Peer::Dns(None),
        _ => symptom.connect_result().map(|_| Peer::Server(called))?,
    };
    Some((node.name, symptom.pod.unwrap_or_default(), peer))
}

/// `weight`: that of its finding, if it is in one.
fn column(
    evidence: &Evidence,
    Seen { symptom, cause, .. }: Seen,
    weight: Option<Weight>,
) -> Option<Column> {
    let is_expected = || standing::expected(evidence, symptom).is_some();
    Some(match (cause.blame, weight) {
        (Blame::Harmless, _) => Column::Corrected(cause.id.name),
        (_, Some(Weight::Node)) => Column::Failed,
        _ if is_expected() => Column::Expected,
        (_, Some(_)) => Column::Failed,
        (_, None) if symptom.is_pod_replaced => Column::Corrected(EARLIER_POD),
        (_, None) => return None,
    })
}

/// Sorts the evidence of one node into rows.
struct Sorter<'a, 'q> {
    connections: &'q Connections<'a>,
    question: &'q Question<'q>,
    node: Node<'a>,
    extent: Extent,
    rows: BTreeMap<Ends<'a>, Sources<'a>>,
}

impl<'a> Sorter<'a, '_> {
    /// True if the question is about this pod's own calls. One about a Service is not.
    fn is_caller(&self, pod: &str) -> bool {
        let Question { scope, home, .. } = self.question;
        let is_here = home.is_none() || !scope.is_one_pod() || self.question.is_home(self.node);
        scope.has_node(self.node.name) || scope.has_pod(pod) && scope.service().is_none() && is_here
    }

    /// True if the question is about either end.
    fn is_asked(&self, (_, pod, peer): Ends) -> bool {
        self.is_caller(pod)
            || matches!(peer, Peer::Server(Some(called)) if self.connections.leads_to_subject(called))
    }

    /// True if the question is about the calls that this port of a pod gets.
    fn is_server(&self, pod: &str, port: u16) -> bool {
        self.is_caller(pod) || self.question.scope.has_port(pod, port)
    }

    /// True if these failed calls were for the subject.
    fn is_for_subject(&self, symptom: &Symptom) -> bool {
        let (scope, port) = (
            self.question.scope,
            symptom.server.map_or(0, |at| at.port()),
        );
        symptom.peer().is_some_and(|peer| scope.is_called(peer))
            || (symptom.called_pod()).is_some_and(|pod| scope.has_port(pod, port))
    }

    /// The row of a symptom.
    fn ends(&self, symptom: &Symptom<'a>) -> Option<Ends<'a>> {
        let (node, pod, peer) = ends(self.node, symptom)?;
        let snapshot = self.node.evidence.counters.snapshot;
        let peer = match peer {
            _ if self.extent == Extent::ForVerdict => peer,
            Peer::Dns(_) => {
                let asked = symptom
                    .missing_name
                    .map_or(symptom.called, |name| name.server);
                let servers = snapshot.lookups_by_server.iter();
                let own = servers.filter(|of| of.pod == pod && !of.pod_replaced);
                let server = own.max_by_key(|of| (Some(of.server) == asked, of.failed));
                Peer::Dns(server.map(|of| of.server))
            }
            Peer::Client(client, _) => {
                let of_events = symptom.events.last().and_then(|event| event.source);
                let flows = snapshot.flows.iter().filter(|of| of.pod == pod);
                let own = flows.filter(|of| of.side == Side::Server && of.address == client);
                let of_flows = own.max_by_key(|of| (of.traffic.failed(), of.traffic.errors.len()));
                let port = of_events.map(|at| at.port()).or(of_flows.map(|of| of.port));
                Peer::Client(client, port.unwrap_or_default())
            }
            Peer::Server(_) => peer,
        };
        Some((node, pod, peer))
    }

    /// `shown`: those that are in findings, with the weights of those.
    fn add_symptoms(&mut self, diagnoses: &'a Diagnoses<'a>, shown: &[(Seen<'a>, Weight)]) {
        let mut known = HashSet::new();
        let shown = shown.iter().map(|(seen, weight)| (*seen, Some(*weight)));
        for (seen, weight) in shown.chain(diagnoses.all().map(|seen| (seen, None))) {
            let symptom = seen.symptom;
            let is_new = known.insert(std::ptr::from_ref(symptom));
            let Some(ends) = is_new.then(|| self.ends(symptom)).flatten() else {
                continue;
            };
            let is_own = symptom.is_own_call() && self.is_asked(ends);
            let is_incoming = self.extent == Extent::All
                && match ends {
                    (_, pod, Peer::Client(_, port)) => self.is_server(pod, port),
                    _ => symptom.is_own_call() && self.is_for_subject(symptom),
                };
            if weight.is_some() || is_own || is_incoming {
                let earlier = self
                    .question
                    .is_of_earlier_pod(self.node, symptom)
                    .then_some(Column::Corrected(EARLIER_POD));
                let column = earlier.or(column(self.node.evidence, seen, weight));
                self.rows
                    .entry(ends)
                    .or_default()
                    .symptoms
                    .push((symptom, column));
            }
        }
    }

    fn add_connections(&mut self) {
        let (Node { name, evidence, .. }, scope) = (self.node, self.question.scope);
        let is_all = self.extent == Extent::All;
        let events: Vec<&Failure> = evidence.events_of_connections().collect();
        let called = called_addresses(events.iter().copied());
        for flow in evidence.counters.snapshot.flows.iter() {
            let pod = &*flow.pod;
            let server = flow
                .called()
                .map(|to| *called.get(&(pod, to)).unwrap_or(&to));
            let client = Peer::Client(flow.address, if is_all { flow.port } else { 0 });
            let ends = (name, pod, server.map_or(client, |_| Peer::Server(server)));
            let is_wanted = if is_all {
                match server {
                    _ if flow.pod_replaced && scope.is_one_pod() => continue,
                    // The subject's own end shows the calls to it that work.
                    Some(_) => {
                        self.is_caller(pod) || self.is_asked(ends) && flow.traffic.failed() > 0
                    }
                    None => self.is_server(pod, flow.port),
                }
            } else if flow.pod_replaced || flow.address.is_unspecified() {
                continue;
            } else {
                // For a question about a node or the cluster, the agents send only the flows of pods with failures.
                let is_sent = scope.has_pod(pod) || flow.traffic.failed() > 0;
                server.is_some() && is_sent && self.is_asked(ends)
            };
            if is_wanted || self.rows.contains_key(&ends) {
                self.rows.entry(ends).or_default().flows.push(flow);
            }
        }
        for event in events {
            let peer = match event.destination.zip(event.source) {
                Some((client, own)) if is_all && event.is_of_server() => {
                    Peer::Client(client.ip(), own.port())
                }
                _ => Peer::Server(event.destination),
            };
            if let Some(sources) = self.rows.get_mut(&(name, &*event.pod, peer)) {
                sources.events.push(event);
            }
        }
    }

    fn add_connects(&mut self) {
        let Node { name, evidence, .. } = self.node;
        let events = evidence.events.iter().copied();
        let called = called_addresses(events.filter(|event| event.is_failed_connect()));
        let all = evidence.counters.snapshot.connects_by_server.iter();
        for connects in all.filter(|of| !of.pod_replaced) {
            let (pod, to) = (&*connects.pod, connects.called);
            let server = (!connects.is_sum()).then(|| *called.get(&(pod, to)).unwrap_or(&to));
            let ends = (name, pod, Peer::Server(server));
            // Without a loss of events, failures that have no symptom are older than the window.
            let has_news = connects.waiting > 0
                || evidence.counters.has_gaps(Hook::Tcp)
                || self.extent == Extent::All
                    && self.rows.contains_key(&(name, pod, Peer::Server(None)));
            if has_news && self.is_asked(ends) || self.rows.contains_key(&ends) {
                self.rows.entry(ends).or_default().connects.push(connects);
            }
        }
    }

    /// The rows of a pod that have its calls of this kind.
    fn rows_of(&mut self, pod: &'a str, signal: Signal) -> impl Iterator<Item = &mut Sources<'a>> {
        let (first, end) = if signal == Signal::Dns {
            (Peer::Dns(None), Peer::Server(None))
        } else {
            (
                Peer::Server(None),
                Peer::Client(Ipv4Addr::UNSPECIFIED.into(), 0),
            )
        };
        let name = self.node.name;
        let rows = self.rows.range_mut((name, pod, first)..(name, pod, end));
        rows.map(|(_, sources)| sources)
    }

    /// Lets the pod's rows take their failures from the counters by server. Returns their sum.
    fn use_exact_counts(&mut self, pod: &'a str, signal: Signal) -> u64 {
        let main = |sources: &Sources| {
            let calls = sources
                .symptoms
                .iter()
                .filter(|(symptom, _)| symptom.is_call());
            let largest = calls.max_by_key(|(symptom, _)| symptom.failed);
            largest.map(|(symptom, column)| (symptom.failed, *column))
        };
        let of_rows = self
            .rows_of(pod, signal)
            .filter_map(|sources| main(sources));
        let of_pod = of_rows.max_by_key(|(failed, _)| *failed);
        sum(self.rows_of(pod, signal).map(|sources| {
            let failed =
                (sources.lookups).map_or_else(|| sources.failed_connects(), |of| of.failed);
            let column = main(sources).or(of_pod).and_then(|(_, column)| column);
            sources.exact = Some((failed, column));
            failed
        }))
    }

    /// Divides by result the pod's failed connects that no counter of its rows has.
    fn unlisted_connects(&mut self, pod: &'a str, mut rest: u64) -> Vec<(Outcome, u64)> {
        let counters = &self.node.evidence.counters;
        let of_result = |result: Outcome| {
            let all = counters.active(Some(pod), FailureKind::Connect(result));
            let rows = self.rows_of(pod, Signal::Connect);
            let listed = sum(rows.map(|sources| sources.failed_connects_with(result)));
            let count = all
                .map_or(0, |of| of.recent_failed)
                .saturating_sub(listed)
                .min(rest);
            rest -= count;
            (result, count)
        };
        Outcome::RESULTS.map(of_result).into()
    }

    fn add_counters(&mut self) {
        let (name, counters) = (self.node.name, &self.node.evidence.counters);
        let (snapshot, is_all) = (counters.snapshot, self.extent == Extent::All);
        let mut by_server = HashSet::new();
        for lookups in snapshot
            .lookups_by_server
            .iter()
            .filter(|of| is_all && !of.pod_replaced)
        {
            let ends = (name, &*lookups.pod, Peer::Dns(Some(lookups.server)));
            if self.is_caller(ends.1) || self.rows.contains_key(&ends) {
                let sources = self.rows.entry(ends).or_default();
                sources.lookups = Some(lookups);
                sources.counted = (lookups.lookups.saturating_sub(lookups.failed), 0);
                by_server.insert(ends.1);
            }
        }
        for pod in &by_server {
            self.use_exact_counts(pod, Signal::Dns);
        }
        for (pod, _) in counters.pods.iter() {
            // The events of these failures may have the real names of their pods.
            let is_misfiled = matches!(
                OwnerRef::of(pod).kind,
                OwnerKind::Other | OwnerKind::Unknown
            );
            let is_caller = self.is_caller(pod) && !is_misfiled;
            for (signal, peer) in [
                (Signal::Dns, Peer::Dns(None)),
                (Signal::Connect, Peer::Server(None)),
            ] {
                let is_dns = signal == Signal::Dns;
                if is_dns && by_server.contains(&**pod) {
                    continue;
                }
                let (failed, _) = counters.totals(Some(pod), signal);
                // A verdict keeps the counts of its findings while it can.
                let is_exact = !is_dns
                    && failed > 0
                    && !snapshot.lacks(Part::Connects)
                    && (is_all || counters.has_gaps(Hook::Tcp));
                let in_rows = if is_exact {
                    self.use_exact_counts(pod, signal)
                } else {
                    let symptoms = self.rows_of(pod, signal).flat_map(|of| &of.symptoms);
                    let counted = symptoms.filter(|(of, _)| {
                        !of.is_connecting()
                            && of.counted().is_some_and(|kind| kind.signal() == signal)
                    });
                    sum(counted.map(|(symptom, _)| symptom.failed))
                };
                let rest = if is_caller { failed } else { 0 }.saturating_sub(in_rows);
                // The flows have the connects that succeed, by server.
                let successes = if is_all && !is_dns && !snapshot.lacks(Part::Flows) {
                    0
                } else {
                    counters.attempts(pod, signal) - failed
                };
                let ends = (name, &**pod, peer);
                if rest > 0 || is_all && is_caller && successes > 0 || self.rows.contains_key(&ends)
                {
                    let unlisted = is_exact.then(|| self.unlisted_connects(pod, rest));
                    let sources = self.rows.entry(ends).or_default();
                    sources.unlisted = unlisted.unwrap_or_default();
                    match &mut sources.exact {
                        Some((exact, _)) => {
                            (*exact, sources.counted) = (sum([*exact, rest]), (successes, 0));
                        }
                        None => sources.counted = (successes, rest),
                    }
                }
            }
        }
    }

    /// The end of a row that the subject is.
    fn side_of_subject(&self, ends: Ends, sources: &Sources) -> Option<Side> {
        let is_server = match (self.extent, ends) {
            (Extent::All, (_, pod, Peer::Client(_, port))) => {
                return self.is_server(pod, port).then_some(Side::Server);
            }
            (Extent::All, _) => {
                self.is_asked(ends) || sources.symptoms().any(|of| self.is_for_subject(of))
            }
            // A client may fail by its own fault, which is no finding about its server.
            (Extent::ForVerdict, _) => {
                sources.symptoms.iter().all(|(_, column)| column.is_some()) && self.is_asked(ends)
            }
        };
        (self.is_caller(ends.1).then_some(Side::Client)).or(is_server.then_some(Side::Server))
    }

    fn finish(mut self) -> Vec<Entry<'a>> {
        let rows = take(&mut self.rows);
        let entry = |(ends, sources): (Ends<'a>, Sources<'a>)| {
            let subject = self.side_of_subject(ends, &sources);
            let mut row = sources.row(self.node.evidence, ends.1, ends.2);
            match subject {
                Some(_) => row.book(Column::Unexplained, row.rest),
                None => row.forget(row.rest),
            }
            Entry {
                node: self.node,
                pod: ends.1,
                peer: ends.2,
                subject,
                row,
                sources,
            }
        };
        rows.into_iter().map(entry).collect()
    }
}

/// The address that a pod called, by the one that its counters have. If a BPF program translates a Service at the socket, those have
/// the backend, and the events have the Service.
fn called_addresses<'a>(
    events: impl Iterator<Item = &'a Failure> + Clone,
) -> HashMap<(&'a str, SocketAddr), SocketAddr> {
    let backends = events.clone().map(|event| (event, event.backend));
    (backends.chain(events.map(|event| (event, event.destination))))
        .filter_map(|(event, address)| Some(((&*event.pod, address?), event.destination?)))
        .collect()
}
