//! Decides what the nodes on the routes of failing calls should read for a question.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::SocketAddr;

use tracer_model::facts::{LookTarget, MOST_LOOKS};

use super::answers::{Answers, Lead};
use crate::causes::explanation::{Blame, Certainty, Explanation};
use crate::causes::lost;
use crate::link::{chain::Chain, fault::Weight};
use crate::symptoms::route::{Role, Route};
use crate::thresholds::{LOOKED_AT_NODES, LOOKED_AT_ROUTES};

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
        if route.service.is_none() && !matches!(called, Some(Role::Pod | Role::Nobody)) {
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
}

fn is_settled(cause: &Explanation) -> bool {
    // A trace shows only the place.
    let is_open = cause.is_partial || cause.lacks_facts || lost::IDS.contains(&cause.id);
    cause.blame <= Blame::Past || cause.certainty == Certainty::Observed && !is_open
}

impl Answers {
    /// The next steps along the routes.
    pub fn next_steps(&self) -> Steps {
        let steps = self.judge(|_, _, judgement| {
            let chains = judgement
                .chains
                .iter()
                .filter(|chain| chain.weight() > Weight::Harmless);
            let incidents = chains
                .flat_map(Chain::incidents)
                .filter(|incident| !incident.is_over());
            // The incidents take turns, so that a large one does not displace the others.
            let mut all = Vec::new();
            for incident in incidents {
                let mut known = HashSet::new();
                let open = incident.seen().filter(|(_, seen)| !is_settled(seen.cause));
                let routes = open
                    .filter_map(|(node, seen)| Some((node.name, seen.symptom.route.as_deref()?)));
                let routes = routes.filter(|(_, route)| {
                    let first = route.servers.first().map(|server| server.address);
                    !route.called.ip().is_loopback() && known.insert((route.called, first))
                });
                all.extend(routes.take(LOOKED_AT_ROUTES).enumerate());
            }
            all.sort_by_key(|(rank, _)| *rank);
            let mut steps = Steps::default();
            for (_, (node, route)) in all {
                steps.follow(node, route);
            }
            steps
        });
        steps.unwrap_or_default()
    }
}
