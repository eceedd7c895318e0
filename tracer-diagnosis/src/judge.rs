//! The judge: from the evidence of one node or many to the chains of incidents that a question is about. It is a pure function.

use std::collections::HashSet;

use tracer_model::question::Scope;

use crate::bar::{Bar, was_given_up};
use crate::causes::{self, kubernetes::Objects};
use crate::chain::{self, Chain};
use crate::cluster::{Cluster, Node};
use crate::evidence::Evidence;
use crate::explanation::{Blame, Explained};
use crate::fault::{Scale, Weight, faults};
use crate::incident::{Incident, Part};
use crate::locate::{contrast, traced::Locator, witness::Witnesses};
use crate::merge::merge;
use crate::objects;
use crate::protocol_errors::ProtocolErrors;
use crate::symptoms::{self, Symptom};
use crate::trace::{self, Traces};
use crate::upstream::{self, Upstream};
use crate::view::{Seen, Views};

/// A question, in the terms of the nodes that answered.
pub struct Question<'a> {
    /// What it is about.
    pub scope: &'a Scope,
    /// The node that it is about, or that has the only pod that it is about.
    pub home: Option<Node<'a>>,
}

impl Question<'_> {
    /// True if this is that node.
    pub fn is_home(&self, node: Node) -> bool {
        self.home.is_some_and(|home| home.name == node.name)
    }
}

/// All that is decided.
pub struct Judgement<'a> {
    /// The worst first.
    pub chains: Vec<Chain<'a>>,
    /// The incidents at the subject's servers. Those without a doubt are in the chains.
    pub upstreams: Vec<Upstream<'a>>,
    /// The failures of the subject that seem harmless. The states of their pods may show that they are not.
    pub harmless: Vec<(Node<'a>, Seen<'a>)>,
    /// True if no fault involves the node that the question is about.
    pub is_blameless: bool,
}

/// Groups the failures of a node into symptoms, and explains them with the evidence of that node.
pub fn explain<'a>(evidence: &'a Evidence) -> Views<'a> {
    explain_at(evidence, Bar::Usual)
}

/// The same for a question with this bar.
pub fn explain_at<'a>(evidence: &'a Evidence, bar: Bar) -> Views<'a> {
    let snapshot = evidence.counters.snapshot;
    let (node, mut better) = (&*snapshot.node, [Vec::new()]);
    let traces = &trace::Part::all(node, snapshot).collect();
    let symptoms = symptoms::group(evidence);
    let own = explain_on_node(evidence, symptoms, bar, Locator { node, traces });
    causes::lost::explain(std::slice::from_ref(&own), &mut better);
    let [better] = better;
    if better.is_empty() {
        own
    } else {
        views(evidence, own.with(better), bar)
    }
}

fn explain_on_node<'a>(
    evidence: &'a Evidence,
    symptoms: Vec<Symptom<'a>>,
    bar: Bar,
    locator: Locator<'_, 'a>,
) -> Views<'a> {
    let explained = causes::explain(evidence, symptoms, bar, Some(locator));
    views(evidence, explained, bar)
}

fn views<'a>(evidence: &Evidence, explained: Vec<Explained<'a>>, bar: Bar) -> Views<'a> {
    let mut views = Views::of(explained);
    let faults = merge(evidence, views.node()).into_iter();
    let places: Vec<Vec<usize>> = faults
        .map(|fault| fault.iter().map(|seen| seen.place).collect())
        .collect();
    views.link(&places);
    if bar == Bar::Low {
        views.lower_bar(evidence);
    }
    views
}

/// Judges, and passes the result to `then`, because it borrows from each step.
pub fn judge<T>(cluster: &Cluster, question: &Question, then: impl FnOnce(&Judgement) -> T) -> T {
    let bar = Bar::of(question.scope);
    let traces: &Traces = &(cluster.nodes.iter())
        .flat_map(|of| trace::Part::all(of.name, of.evidence.counters.snapshot))
        .collect();
    let of_nodes = cluster.nodes.iter();
    let mut symptoms: Vec<Vec<Symptom>> = of_nodes.map(|of| symptoms::group(of.evidence)).collect();
    contrast::add(cluster, &mut symptoms);
    let own: Vec<Views> = (cluster.nodes.iter().zip(symptoms))
        .map(|(node, symptoms)| {
            explain_on_node(
                node.evidence,
                symptoms,
                bar,
                Locator {
                    node: node.name,
                    traces,
                },
            )
        })
        .collect();
    let stuck = causes::stuck_starts(cluster, &own, bar);
    let own: Vec<Views> = (cluster.nodes.iter().zip(own).zip(stuck))
        .map(|((node, own), stuck)| {
            if stuck.is_empty() {
                own
            } else {
                views(node.evidence, own.with(stuck), bar)
            }
        })
        .collect();
    // Drops that are routine for their node matter if a client on another one fails.
    let others = cluster
        .nodes
        .iter()
        .filter(|node| cluster.nodes.len() > 1 && node.evidence.has_failures());
    let routine: Vec<(Node, Views)> = others
        .map(|node| {
            (
                *node,
                Views::of(causes::explain(
                    node.evidence,
                    symptoms::with_all_requests(node.evidence),
                    bar,
                    None,
                )),
            )
        })
        .collect();
    let mut witnesses = Witnesses::default();
    for (node, views) in &routine {
        witnesses.add(*node, views);
    }
    let mut better = if cluster.is_alone() {
        <_>::default()
    } else {
        causes::remote::explain(cluster, &own, &witnesses)
    };
    let objects = Objects::of(cluster, &own);
    let mut better: Vec<_> = (cluster.nodes.iter().zip(&own))
        .map(|(node, own)| {
            let mut better = better.remove(node.name).unwrap_or_default();
            objects.explain(*node, own, &mut better);
            better
        })
        .collect();
    causes::lost::explain(&own, &mut better);
    let improved: Vec<Option<Views>> = (cluster.nodes.iter().zip(&own).zip(better))
        .map(|((node, own), better)| {
            (!better.is_empty()).then(|| views(node.evidence, own.with(better), bar))
        })
        .collect();
    let states = objects.states();
    let errors = (bar == Bar::Low)
        .then(|| ProtocolErrors::of(cluster))
        .flatten();
    let (mut asked, mut others, mut is_blameless) = (Vec::new(), Vec::new(), false);
    for ((node, own), improved) in cluster.nodes.iter().zip(&own).zip(&improved) {
        let views = improved.as_ref().unwrap_or(own);
        let [own, rest] = parts(cluster, *node, views, question, errors.as_ref());
        if question.is_home(*node) {
            let of_node = faults(node.evidence, views.node(), Scale::Node);
            let mut all = own.iter().map(|part| &part.fault).chain(&of_node);
            is_blameless = !all.any(|fault| fault.involves_this_node(node.evidence));
        }
        asked.extend(own);
        others.extend(rest);
    }
    asked.extend(objects::parts(cluster, &states, &asked));
    asked.append(&mut others);
    if let Some(errors) = &errors {
        errors.add(&mut asked, question.scope.only_pod());
    }
    let incidents = Incident::all(asked);
    let upstreams = upstream::find(cluster, &incidents);
    let mut chains = chain::follow(&incidents, &upstreams);
    objects::rank(&mut chains);
    then(&Judgement {
        chains,
        harmless: harmless(cluster, &own, question.scope),
        upstreams,
        is_blameless,
    })
}

fn harmless<'a>(
    cluster: &Cluster<'a>,
    views: &'a [Views<'a>],
    scope: &Scope,
) -> Vec<(Node<'a>, Seen<'a>)> {
    let nodes = cluster.nodes.iter().zip(views);
    let all = nodes.flat_map(|(node, views)| views.all().map(|seen| (*node, seen)));
    all.filter(|(node, Seen { symptom, cause, .. })| {
        let mut pods = symptom.pod.into_iter().chain(symptom.called_pod());
        cause.blame <= Blame::Undecided
            && (scope.has_node(node.name) || pods.any(|pod| scope.has_pod(pod)))
    })
    .collect()
}

/// The faults of a node that the question is about, the worst first, and its others.
fn parts<'a>(
    cluster: &Cluster,
    node: Node<'a>,
    views: &'a Views<'a>,
    question: &Question<'a>,
    errors: Option<&ProtocolErrors<'a>>,
) -> [Vec<Part<'a>>; 2] {
    let (scope, is_home) = (question.scope, question.is_home(node));
    let pod = scope.only_pod().filter(|_| is_home);
    let (mut seen, scale) = match pod {
        Some(pod) => (views.pod(pod), Scale::Pod(pod)),
        None if is_home || scope.has_node(node.name) => (
            views.node().into_iter().chain(views.waits()).collect(),
            Scale::Node,
        ),
        None => (views.scope(scope), Scale::EachPod),
    };
    // A server's counts stand in for the client's events only if the client's node has not answered.
    seen.retain(|Seen { symptom, .. }| {
        let client = symptom
            .called
            .filter(|_| symptom.is_server_end && symptom.events.is_empty());
        client.is_none_or(|at| !cluster.connections.has_watched_pod(at.ip()))
    });
    // An earlier pod with that name, on this node or on another, is not the one that was asked for.
    let asked = scope.only_pod().filter(|_| scope.is_one_pod());
    let home = asked.zip(question.home);
    // Ages are compared, because the clocks of the nodes may differ.
    let lifetime = home.and_then(|(pod, home)| {
        let created = home.evidence.lives.recreated(pod)?;
        Some(home.evidence.counters.age(created)).filter(|age| *age > 0.0)
    });
    let is_of_predecessor = |Seen { symptom, .. }: &Seen| {
        let is_own = asked.is_some() && symptom.pod == asked;
        let is_older = lifetime
            .zip(symptom.last())
            .is_some_and(|(lifetime, last)| node.evidence.counters.age(last) > lifetime);
        is_own && (symptom.is_pod_replaced || home.is_some() && !is_home)
            || is_older && (is_own || symptom.called_pod() == asked)
    };
    seen.retain(|of| !is_of_predecessor(of));
    let places: HashSet<usize> = seen.iter().map(|of| of.place).collect();
    let mut rest = views.node();
    // However few they are, the failures of a proxy may explain its errors.
    for of in &mut rest {
        if errors.is_some_and(|errors| errors.is_call_of_gateway(of.symptom)) {
            *of = views.asked(of.place);
        }
    }
    rest.retain(|of| {
        !places.contains(&of.place)
            && (!of.symptom.is_below_threshold || of.passes_low_bar)
            && !is_of_predecessor(of)
    });
    [(seen, scale, true), (rest, Scale::EachPod, false)].map(|(mut seen, scale, is_asked)| {
        seen.retain(|of| !errors.is_some_and(|errors| errors.replace(of.symptom)));
        let faults = faults(node.evidence, seen, scale).into_iter();
        let parts = faults.map(|mut fault| {
            // That another node is sick does not make the subject so.
            if !is_asked || question.home.is_some() && !is_home {
                fault.weight = fault.weight.min(Weight::Elsewhere);
            }
            let is_untested =
                |of: &Seen| of.passes_low_bar && was_given_up(node.evidence, of.symptom);
            let is_over =
                fault.is_over(&node.evidence.counters) && !fault.seen.iter().all(is_untested);
            Part {
                node,
                fault,
                is_asked,
                pod: pod.filter(|_| is_asked),
                is_over,
            }
        });
        parts.collect()
    })
}
