//! Decides what the nodes on the routes of failing calls should read for a question.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::SocketAddr;

use tracer_model::facts::{LookTarget, MOST_LOOKS};

use super::answers::{Answers, Lead};
use crate::cause_id::Trait;
use crate::causes::diagnoses::Seen;
use crate::causes::explanation::{Blame, Certainty};
use crate::evidence::cluster::Cluster;
use crate::link::{chain::Chain, fault::Weight};
use crate::symptoms::route::{Role, Route};
use crate::thresholds::{LOOKED_AT_NODES, LOOKED_AT_ROUTES, MOST_SERVERS};

/// What may show more of the failures that go on. Some of it may have been done already.
#[derive(Debug, Default)]
pub struct Steps {
    /// The nodes on their routes.
    pub leads: Vec<Lead>,
    /// `NS/NAME` of the Services on their routes. A look may have been the first to name one.
    pub services: Vec<String>,
    /// The called addresses that no agent knows as a pod's or a Service's.
    pub unnamed: BTreeSet<SocketAddr>,
    /// What each node should look at, by its name.
    pub looks: BTreeMap<String, Vec<LookTarget>>,
}

impl Steps {
    fn look(&mut self, node: &str, target: LookTarget) {
        if !self.looks.contains_key(node) {
            if self.looks.len() == LOOKED_AT_NODES {
                return;
            }
            self.leads.push(Lead::Node(node.to_owned()));
        }
        let targets = self.looks.entry(node.to_owned()).or_default();
        if targets.len() < MOST_LOOKS && !targets.contains(&target) {
            targets.push(target);
        }
    }

    /// `node` has seen the calls fail. It also finds out who has an address that nobody knows yet.
    fn follow(&mut self, node: &str, route: &Route) {
        let is_new = |name: &&str| self.services.iter().all(|known| known != name);
        let service = route.service.filter(is_new).map(str::to_owned);
        self.services.extend(service);
        let called = route.server(route.called).map(|server| server.end.role);
        if !route.is_virtual() && !matches!(called, Some(Role::Pod | Role::Nobody)) {
            self.unnamed.insert(route.called);
        }
        for name in [node].into_iter().chain(route.entry) {
            self.look(name, route.target(route.called));
        }
        for server in &route.servers {
            self.look(
                server.end.node.unwrap_or(node),
                route.target(server.address),
            );
        }
    }

    /// Other nodes show whether a server outside takes calls from other sources.
    fn compare(&mut self, cluster: &Cluster, route: &Route) {
        self.leads.push(Lead::AnyNodes);
        let callers = cluster.nodes.iter().filter(|node| {
            let mut flows = node.evidence.counters.snapshot.flows.iter();
            flows.any(|flow| flow.called() == Some(route.called))
        });
        for node in callers.chain(&cluster.nodes).take(LOOKED_AT_NODES) {
            self.look(node.name, route.target(route.called));
        }
    }

    /// No agent sees datagrams go unanswered, unless they are lookups. Only the sockets of the Service's endpoints show that.
    fn check_udp_endpoints(&mut self, cluster: &Cluster) {
        let ports = cluster.directory().udp_services.iter();
        for &address in ports.flat_map(|port| &port.backends).take(MOST_SERVERS) {
            if let Some(node) =
                (cluster.nodes.iter()).find(|node| node.evidence.is_endpoint(Some(address)))
            {
                self.look(node.name, LookTarget { address, udp: true });
            }
        }
    }
}

fn is_settled(Seen { symptom, cause, .. }: &Seen) -> bool {
    let has_unknown_translation = symptom.called != symptom.server
        && symptom
            .route
            .as_ref()
            .is_some_and(|route| !route.is_virtual());
    // A trace shows only the place.
    let is_open = has_unknown_translation
        || cause.is_partial
        || cause.lacks_facts
        || cause.id.has(Trait::Traced);
    cause.blame <= Blame::Nobody || cause.certainty == Certainty::Observed && !is_open
}

impl Answers {
    /// The next steps along the routes.
    pub fn next_steps(&self) -> Steps {
        let steps = self.judge(|cluster, _, judgement| {
            let chains = judgement
                .chains
                .iter()
                .filter(|chain| chain.is_worth_following());
            let incidents = chains
                .flat_map(Chain::incidents)
                .filter(|incident| !incident.is_over());
            // The incidents take turns, so that a large one does not displace the others.
            let mut all = Vec::new();
            for incident in incidents {
                let mut known = HashSet::new();
                let open = incident.seen().filter(|(_, seen)| !is_settled(seen));
                let routes = open.filter_map(|(node, seen)| {
                    Some((node.name, seen.symptom, seen.symptom.route.as_deref()?))
                });
                let routes = routes.filter(|(.., route)| {
                    let first = route.servers.first().map(|server| server.address);
                    !route.called.ip().is_loopback() && known.insert((route.called, first))
                });
                all.extend(routes.take(LOOKED_AT_ROUTES).enumerate());
            }
            all.sort_by_key(|(rank, _)| *rank);
            let mut steps = Steps::default();
            for (_, (node, _, route)) in &all {
                steps.follow(node, route);
            }
            for (_, (_, symptom, route)) in all.iter().take(MOST_LOOKS) {
                if route.leaves_cluster() && symptom.connect_result().is_some() {
                    steps.compare(cluster, route);
                }
            }
            if judgement
                .chains
                .iter()
                .all(|chain| chain.weight() <= Weight::Noted)
            {
                steps.check_udp_endpoints(cluster);
            }
            steps
        });
        steps.unwrap_or_default()
    }
}
