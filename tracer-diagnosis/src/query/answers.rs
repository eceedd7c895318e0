//! A question, and what the nodes have answered.

use std::borrow::Cow;
use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, bail, ensure};
use tracer_model::{
    directory::Directory,
    facts::{MissingName, Relation},
    flow::Side,
    nodes::Nodes,
    observation::Observation,
    question::Scope,
    text::printable,
};

use crate::causes::diagnoses::Seen;
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::lookups::Lookup;
use crate::evidence::pool::Pool;
use crate::evidence::traffic::Connections;
use crate::evidence::{Evidence, Failure};
use crate::judge::{Judgement, Question, explain, judge};
use crate::link::chain::Chain;
use crate::link::fault::Weight;
use crate::link::incident::Incident;
use crate::link::involved::{Involved, add};
use crate::locate::calls::Calls;
use crate::render;
use crate::render::nodes::missing;
use crate::thresholds::{MAIN_PEERS, OBSERVED_TOGETHER};
use crate::verdict::Verdict;
use crate::words::{list, seconds_between, span};

/// A question, and what the nodes have answered.
#[derive(Clone, Debug, Default)]
pub struct Answers {
    /// For people, such as `deployment shop/cart`.
    pub subject: String,
    /// What it is about.
    pub scope: Scope,
    /// Of the nodes that answered.
    pub observations: Vec<Answer>,
    /// Who was asked.
    pub nodes: Nodes,
    /// True if all were asked at once. Different times are then those of different clocks.
    pub were_asked_at_once: bool,
    /// True for a file that has only the evidence for its own question.
    pub is_for_one_question: bool,
    /// For a file without other tenants: the subject for which it was made. It answers only questions about a part of that.
    pub recorded_for: Option<(String, Scope)>,
    /// What the plugin has read in the API server.
    pub directory: Directory,
}

/// The answer of one node.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The name by which it was asked.
    pub name: String,
    /// Its own addresses, as far as they are known: a masquerade or a tunnel gives them to its pods' packets.
    pub addresses: Vec<IpAddr>,
    /// Its evidence.
    pub observation: Observation,
    /// Replaces the events of the observation after [`Self::compact`].
    pub compacted: Option<Compacted>,
}

/// What the judge needs of the events of an observation.
#[derive(Clone, Debug)]
pub struct Compacted {
    failures: Box<[Failure]>,
    may_lack_faults: bool,
}

impl Answer {
    /// Of the node with this name and these addresses.
    pub const fn new(name: String, addresses: Vec<IpAddr>, observation: Observation) -> Self {
        Self {
            name,
            addresses,
            observation,
            compacted: None,
        }
    }

    /// Of a node that is known only by its observation.
    pub fn of(observation: Observation) -> Self {
        let snapshot = &observation.snapshot;
        Self::new(
            snapshot.node.clone(),
            snapshot.addresses.node.clone(),
            observation,
        )
    }

    /// Keeps the events only in the judge's form, which is smaller. The verdict stays the same, but the observation has no
    /// events afterwards.
    pub fn compact(&mut self, pool: &mut Pool) {
        self.compacted.get_or_insert_with(|| Compacted {
            may_lack_faults: self.observation.may_lack_faults(),
            failures: pool.failures(&std::mem::take(&mut self.observation.events)),
        });
    }

    fn failures(&self) -> Cow<'_, [Failure]> {
        match &self.compacted {
            Some(compacted) => Cow::Borrowed(&compacted.failures),
            None => self.observation.events.iter().map(Failure::of).collect(),
        }
    }

    fn may_lack_faults(&self) -> bool {
        match &self.compacted {
            Some(compacted) => compacted.may_lack_faults,
            None => self.observation.may_lack_faults(),
        }
    }
}

/// Something whose node may explain a failure.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lead {
    /// A node, by its name.
    Node(String),
    /// A pod, as `NS/NAME`.
    Pod(String),
    /// A Service, as `NS/NAME`.
    Service(String),
    /// The address of a node.
    Address(IpAddr),
    /// A few nodes, whichever they are. They may reach a server outside the cluster, or get its replies.
    AnyNodes,
}

impl Answers {
    /// Judges. It is an error if nothing is known about the subject.
    pub fn verdict(&self) -> Result<Verdict> {
        self.about_subject(|cluster, question, judgement| {
            let asked = (Some(&*self.subject), self.limits());
            render::verdict::verdict(cluster, question, judgement, asked)
        })
    }

    /// Fails if the evidence for this question was left out of the recording.
    pub fn check_recorded(&self) -> Result<()> {
        if let Some((subject, scope)) = &self.recorded_for {
            ensure!(
                self.scope.is_part_of(scope),
                "this recording has only the evidence about {}. For other questions, record a node or -A",
                printable(subject)
            );
        }
        Ok(())
    }

    /// Lines about what the answers lack.
    pub(crate) fn limits(&self) -> Vec<String> {
        self.clocks().into_iter().chain(self.omissions()).collect()
    }

    /// As [`Self::judge`], with an error if nothing is known about the subject.
    pub(crate) fn about_subject<T>(
        &self,
        then: impl FnOnce(&Cluster, &Question, &Judgement) -> T,
    ) -> Result<T> {
        self.check_recorded()?;
        let answer = self.judge(|cluster, question, judgement| {
            let needs_home = self.scope.only_pod().or(self.scope.node()).is_some();
            let is_known = !needs_home || question.home.is_some() || !judgement.chains.is_empty();
            is_known.then(|| then(cluster, question, judgement))
        });
        match answer {
            Some(Some(answer)) => Ok(answer),
            Some(None) => bail!(printable(&self.nothing_known()).into_owned()),
            None => bail!(
                "no node has answered: {}",
                printable(&missing(&self.nodes).join("; "))
            ),
        }
    }

    /// Where to ask next along the chains of failures, the most important first. It may name nodes that were asked already.
    pub fn leads(&self) -> Vec<Lead> {
        let leads = self.judge(|cluster, _, judgement| {
            let chains = judgement.chains.iter().filter(|of| of.is_worth_following());
            let seen = chains.flat_map(Chain::incidents).flat_map(Incident::seen);
            // The node of a node port has neither end of the calls, but a part of their trace.
            let traced = seen
                .clone()
                .filter_map(|(_, of)| of.symptom.traced.as_ref());
            let passed = traced
                .flat_map(|of| &of.departures)
                .filter_map(|of| of.way().next_node.clone());
            let dns_servers = seen.clone().flat_map(|(node, of)| dns_servers(node, of));
            let open = seen.filter(|(node, seen)| seen.is_open(node.evidence));
            let lead = |(node, seen): (Node, Seen)| {
                let calls = Calls::of(node.evidence, seen.symptom).pop()?;
                let node = calls
                    .node()
                    .filter(|other| *other != node.name)
                    .map(|name| Lead::Node(name.to_owned()));
                node.or(calls.service.map(|name| Lead::Service(name.to_owned())))
            };
            // Only the server's node can tell a long poll from a server that hangs.
            let events = cluster.nodes.iter().flat_map(|node| &node.evidence.events);
            let waits = events.filter(|of| {
                self.scope.is_specific() && of.may_poll() && self.scope.has_pod(&of.pod)
            });
            let awaited = waits.filter_map(|of| of.peer.as_ref()?.node.clone());
            let mut known = HashSet::new();
            open.filter_map(lead)
                .chain(passed.map(Lead::Node))
                .chain(dns_servers)
                .chain(awaited.map(Lead::Node))
                .filter(|lead| known.insert(lead.clone()))
                .collect()
        });
        leads.unwrap_or_default()
    }

    /// True if the verdict has a fault that is not over.
    pub fn has_present_failures(&self) -> bool {
        let fails = |of: &Chain| of.weight() > Weight::Noted && !of.root.is_over();
        self.judge(|_, _, judgement| judgement.chains.iter().any(fails)) == Some(true)
    }

    /// The objects whose states the verdict may need.
    pub fn involved(&self) -> Involved {
        let found = self.judge(|cluster, _, judgement| {
            // A few symptoms of each incident come first, so that a large one does not displace the others.
            let incidents = judgement.chains.iter().flat_map(Chain::incidents);
            let first = incidents.clone().flat_map(|of| of.seen().take(2));
            let all = first.chain(incidents.flat_map(Incident::seen));
            let mut found = Involved::of(all.clone().chain(judgement.harmless.iter().copied()));
            found.add_blocked_elsewhere(all, cluster.nodes.iter().zip(judgement.local));
            found.add_pods(
                self.scope
                    .pods()
                    .filter(|_| self.scope.service().is_some())
                    .take(MAIN_PEERS),
            );
            found.add_pods(
                cluster
                    .connections
                    .servers()
                    .iter()
                    .map(|of| of.pod)
                    .take(MAIN_PEERS),
            );
            let lookups = cluster
                .nodes
                .iter()
                .flat_map(|node| node.evidence.lookups.all());
            let own =
                lookups.filter(|of| self.scope.is_specific() && self.scope.has_pod(&of.client.pod));
            add(
                &mut found.services,
                own.filter_map(Lookup::missed_service).take(MAIN_PEERS),
            );
            let connections = &cluster.connections;
            let is_called = |pod: &str| connections.served(pod).calls() > 0;
            if !found.has_findings && !connections.subject().into_iter().any(is_called) {
                found.uncalled = self.scope.service().map(str::to_owned);
            }
            for stray in cluster.connections.strays.iter().take(MAIN_PEERS) {
                add(&mut found.services, [stray.service.service.clone()]);
                found.add_pods(cluster.connections.pod_at(stray.receiver.address.ip()));
            }
            found
        });
        let mut found = found.unwrap_or_default();
        let unready = self.nodes.unanswered.iter().filter(|of| of.not_ready);
        add(
            &mut found.nodes,
            self.scope
                .node()
                .into_iter()
                .chain(unready.map(|of| &*of.node))
                .map(str::to_owned),
        );
        add(&mut found.services, self.scope.service().map(str::to_owned));
        found
    }

    /// The addresses of the main peers that the directory lacks, each with the end that the pod which talks to it is.
    pub fn unnamed(&self) -> Vec<(Side, IpAddr)> {
        self.connections().unnamed()
    }

    /// The nodes of the subject's main servers, the most important first. Behind a proxy, only they see a failure.
    pub fn nodes_of_servers(&self) -> Vec<String> {
        let connections = self.connections();
        let servers = connections.servers().into_iter().map(|of| of.pod);
        // Replicas that get no calls are compared with those that do.
        let replicas = self
            .directory
            .services
            .iter()
            .flat_map(|of| connections.backends(of));
        let pods = connections
            .failing_clients()
            .chain(servers)
            .chain(replicas.map(|(pod, _)| pod));
        pods.filter_map(|pod| connections.node_of(pod))
            .map(str::to_owned)
            .collect()
    }

    fn connections(&self) -> Connections<'_> {
        let nodes = self
            .observations
            .iter()
            .map(|of| (&*of.name, &*of.addresses, &of.observation.snapshot));
        Connections::of(&nodes.collect::<Vec<_>>(), &self.scope, &self.directory)
    }

    /// `None` if no node has answered.
    pub(crate) fn judge<T>(
        &self,
        then: impl FnOnce(&Cluster, &Question, &Judgement) -> T,
    ) -> Option<T> {
        let scope = &self.scope;
        let all = &self.observations;
        let failures: Vec<_> = all.iter().map(Answer::failures).collect();
        let service = scope
            .service()
            .and_then(|name| self.directory.endpoints(name));
        let asked: Option<Vec<_>> = service.map(|endpoints| endpoints.ready().collect());
        let asked = asked.as_ref();
        let evidence = all.iter().zip(&failures).map(|(of, failures)| {
            let mut evidence = Evidence::of(&of.observation.snapshot, failures.iter());
            evidence.drops.has_gaps |= of.observation.flows_omitted > 0;
            evidence.policy_checks = &self.directory.policy_checks;
            if let Some(asked) = asked {
                let known = &of.observation.snapshot.addresses;
                let own =
                    || (of.addresses.iter().chain(&known.node)).chain(known.pods.iter().flatten());
                let is_here = |at: &SocketAddr| own().any(|address| *address == at.ip());
                evidence.endpoints = asked.iter().copied().filter(is_here).collect();
            }
            evidence
        });
        let evidence: Vec<Evidence> = evidence.collect();
        let nodes = all.iter().zip(&evidence).map(|(of, evidence)| Node {
            name: &of.name,
            addresses: &of.addresses,
            evidence,
        });
        let is_simultaneous = self.were_asked_at_once || self.clocks().is_none();
        let cluster = Cluster::of(
            nodes.collect(),
            Some(&self.nodes),
            is_simultaneous,
            (scope, &self.directory),
        );
        let question = Question {
            scope,
            home: Self::home(scope, &cluster),
        };
        (!all.is_empty()).then(|| {
            judge(&cluster, &question, |judgement| {
                then(&cluster, &question, judgement)
            })
        })
    }

    /// The node that is asked for, or the one that knows the only pod that is asked for.
    fn home<'a>(scope: &Scope, cluster: &Cluster<'a>) -> Option<Node<'a>> {
        let nodes = || cluster.nodes.iter().copied();
        let Some(pod) = scope.only_pod() else {
            return nodes().find(|node| scope.node() == Some(node.name));
        };
        let has_figures = |node: &Node| {
            node.evidence.counters.figures(Some(pod)).is_some()
                || node.evidence.facts().sandboxes.iter().any(|of| of == pod)
        };
        // A server that no packet reaches has no figures, nor has a pod above `--max-pods`. Events still name them.
        let has_events = |node: &Node| {
            node.evidence.has_failures()
                && explain(node.evidence, |all| all.pods().any(|of| of == pod))
        };
        nodes()
            .find(has_figures)
            .or_else(|| nodes().find(has_events))
            .or_else(|| cluster.node(cluster.connections.node_of(pod)?))
    }

    /// Names the nodes that had to leave out whole flows or facts. Events from the middle of a flow change no count.
    fn omissions(&self) -> Option<String> {
        let all = self.observations.iter();
        let thinned = all.filter(|of| of.may_lack_faults());
        let mut nodes: Vec<&str> = thinned.map(|of| &*of.name).collect();
        nodes.sort_unstable();
        (!nodes.is_empty()).then(|| {
            format!(
                "the smallest failures on {}: there was more evidence than fits into an answer, so \
                 faults may be missing or miscounted; \
                 `kubectl tracer record --node NAME` saves all of it",
                list(nodes.iter())
            )
        })
    }

    /// What it means that the times of the observations differ, if they do.
    fn clocks(&self) -> Option<String> {
        let times = self.observations.iter();
        let times = times.map(|of| (*of.observation.snapshot.time, &of.name));
        let ((first, early), (last, late)) = times.clone().min().zip(times.max())?;
        let apart =
            Some(seconds_between(first, last)).filter(|apart| *apart > OBSERVED_TOGETHER)?;
        let by = span(apart);
        Some(if self.were_asked_at_once {
            format!(
                "the true times: the clock of {late} is {by} ahead of that of {early}, and each time is that of its node"
            )
        } else {
            format!(
                "whether the nodes failed together: the recording of {late} is {by} later than that of {early}, so only calls \
                 with the same ports at both ends were joined"
            )
        })
    }

    /// The error for a pod or node that no observation has.
    fn nothing_known(&self) -> String {
        let missing = missing(&self.nodes);
        match (
            self.scope.only_pod().filter(|_| missing.is_empty()),
            &self.observations[..],
        ) {
            (Some(pod), [only]) => format!(
                "no pod {pod} has had traffic on node {} since tracer began to count",
                only.name
            ),
            (Some(pod), _) => format!("no pod {pod} has had traffic on these nodes"),
            (None, _) => format!(
                "no other node fails to reach {}, and tracer cannot know {}",
                self.subject,
                missing.join("; ")
            ),
        }
    }
}

/// The replicas of a DNS server that fails lookups. Their nodes show whether the failure is their own.
fn dns_servers(node: Node, Seen { symptom, .. }: Seen) -> Vec<Lead> {
    let is_forwarded = |of: &&MissingName| {
        of.qname.contains('.')
            && of
                .found
                .as_ref()
                .is_none_or(|of| of.relation == Relation::Nothing)
    };
    let called = match (symptom.followed.as_deref(), symptom.missing_name) {
        (Some(followed), _) => followed.called,
        (None, name) => name
            .filter(is_forwarded)
            .and_then(|of| Some(of.server?.ip())),
    };
    if let Some(service) = symptom.service().filter(|_| called.is_some()) {
        return vec![Lead::Service(service.to_owned())];
    }
    let answering = node.evidence.facts().names.answering.iter();
    let backends = answering.filter(|of| Some(of.server.ip().to_canonical()) == called);
    backends.map(|of| Lead::Address(of.backend.ip())).collect()
}
