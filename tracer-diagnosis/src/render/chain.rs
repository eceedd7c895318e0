//! The finding of a chain: its root on all nodes, with its effects as lines.

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use tracer_model::{question::Scope, rule::Rule};

use super::tally::{Tally, totals};
use super::{hits, of_case, only, period, pods, sentence, traffic, upstream, when};
use crate::causes::diagnoses::Seen;
use crate::causes::explanation::{Blame, Case, Certainty};
use crate::causes::path::{State, span};
use crate::evidence::cluster::Cluster;
use crate::evidence::hop::Hop;
use crate::evidence::traffic::replicas::Outlier;
use crate::judge::Question;
use crate::link::chain::{Chain, Effect, Link};
use crate::link::fault::Weight;
use crate::link::incident::{Incident, Part};
use crate::link::upstream::Failing;
use crate::locate::calls::Calls;
use crate::locate::client::{self, Client, Hosts};
use crate::symptoms::Symptom;
use crate::verdict::finding::{self, Finding, OutsideCaller};
use crate::words::{count, counted, list, seconds_between};

/// Most lines on who is hit.
const HITS: usize = 4;
/// Most effects that a finding describes.
const EFFECTS: usize = 20;
/// Most callers from outside that it lists.
const CALLERS: usize = 20;
/// Most pods that a finding lists.
const PODS: usize = 1000;

/// What all findings of a verdict need.
pub struct Context<'a> {
    pub cluster: &'a Cluster<'a>,
    pub question: &'a Question<'a>,
    pub outliers: &'a [Outlier<'a>],
    /// Few verdicts need them.
    pub hosts: OnceCell<Hosts<'a>>,
}

impl<'a> Context<'a> {
    pub const fn new(
        cluster: &'a Cluster<'a>,
        question: &'a Question<'a>,
        outliers: &'a [Outlier<'a>],
    ) -> Self {
        Self {
            cluster,
            question,
            outliers,
            hosts: OnceCell::new(),
        }
    }
}

pub fn finding<'a>(chain: &Chain<'a>, context: &Context<'a>) -> Finding {
    let mut finding = of_incident(chain.root, context);
    let effects = chain.effects.iter().take(EFFECTS);
    finding.effects = effects.map(|of| effect(of, context)).collect();
    // An effect with few failures must not take the only line of a short text.
    let failed = |effect: &finding::Effect| effect.totals.iter().map(|total| total.failed).max();
    let is_overload = chain
        .effects
        .iter()
        .any(|effect| effect.link == Link::Overload);
    finding.effects.sort_by_key(|effect| {
        (
            effect.is_over,
            Reverse(failed(effect).filter(|_| is_overload)),
        )
    });
    finding
        .effects
        .splice(..0, chain.upstream.iter().map(upstream::effect));
    finding.chain = line(chain);
    if finding.harmless.is_none() {
        finding.state = super::states::of_chain(chain, context.cluster);
        finding.lookups = super::lookup::of_chain(chain, context.cluster);
    }
    finding.weight = chain.weight();
    let parts = || chain.incidents().flat_map(|of| &of.parts);
    finding.is_over = parts().all(|of| of.is_over);
    let rank = |part: &&Part<'a>| Reverse((part.fault.standing, part.fault.past().is_some()));
    if let Some(part) = parts().min_by_key(rank) {
        super::add_standing(&mut finding, part.node.evidence, &part.fault);
    }
    // The counters of an effect may remember longer than the events of its cause.
    let earliest = chain
        .effects
        .iter()
        .map(|of| of.incident.lead())
        .filter_map(|of| Some((of.fault.first()?, of)));
    if let Some((first, part)) = earliest
        .min_by_key(|(first, _)| *first)
        .filter(|(first, part)| Some(*first) < finding.since && (!part.is_over || finding.is_over))
        && chain
            .root
            .recreated(context.cluster.directory(), context.question.scope, first)
            .is_none()
    {
        (finding.since, finding.when) = (
            Some(first),
            when(
                &part.node.evidence.counters,
                &part.fault,
                part.fault.last(),
                finding.is_over,
            ),
        );
    }
    for rule in parts()
        .flat_map(|of| std::iter::once(of.fault.rule()).chain(of.fault.seen.iter().map(Seen::rule)))
    {
        if !finding.rules.contains(&rule) {
            finding.rules.push(rule);
        }
    }
    let hit: Vec<&Part> = chain.incidents().flat_map(Incident::counted).collect();
    let callers = chain.upstream.iter().flat_map(|of| &of.server.clients);
    let pods = callers
        .clone()
        .map(|pod| (*pod).to_owned())
        .chain(affected(&hit));
    finding.pods = pods.take(PODS).collect();
    if context.cluster.asked.is_some() {
        let of_callers = callers.filter_map(|pod| context.cluster.connections.node_of(pod));
        let nodes: BTreeSet<&str> = hit
            .iter()
            .map(|of| of.node.name)
            .chain(of_callers)
            .collect();
        finding.nodes = nodes.into_iter().map(str::to_owned).collect();
    }
    finding.context.extend(chain.unrelated.map(|(pod, other)| {
        let headline = of_incident(other, context).headline;
        format!(
            "calls of {pod} itself fail too, but they did not begin with this, so they may be \
             unrelated. {headline}"
        )
    }));
    let is_server = |of: &&Outlier| {
        chain
            .root
            .seen()
            .any(|(_, seen)| seen.symptom.called_pod() == Some(of.pod))
    };
    finding.context.extend(
        context
            .outliers
            .iter()
            .filter(is_server)
            .map(traffic::outlier),
    );
    finding
        .context
        .extend(super::shortage::lines(chain.root, context.cluster));
    finding
        .context
        .extend(super::waits::line(chain.root, &context.cluster.connections));
    finding.changed = super::changed::in_cluster(&finding, chain.root, context.cluster);
    finding.unchecked = unchecked(chain.root, context.cluster);
    finding.sentence = sentence(
        &finding,
        chain
            .root
            .lead()
            .node
            .evidence
            .counters
            .snapshot
            .window_seconds,
    );
    finding
}

/// Without its effects and its sentence.
pub(super) fn of_incident<'a>(incident: &Incident<'a>, context: &Context<'a>) -> Finding {
    let (lead, counted) = (incident.lead(), incident.counted());
    let is_normal = lead.fault.cause().blame <= Blame::Nobody;
    let own: Vec<&Symptom> = lead.fault.symptoms().collect();
    let case = Case {
        pod: lead.pod,
        directory: Some(context.cluster.directory()),
        is_over: incident.is_over(),
        is_elsewhere: !context.question.is_home(lead.node),
        has_several_nodes: counted.iter().any(|of| of.node.name != lead.node.name),
        ..Case::of(lead.node.evidence, &own)
    };
    let mut finding = of_case(&case, &lead.fault);
    super::checks::keep_useful(&mut finding, &case, context.cluster);
    if !is_normal {
        finding.only = only::shared(
            incident
                .seen()
                .filter_map(|(_, of)| of.symptom.contrast.as_ref()),
        );
    }
    // The finding is about all these calls, so one without a loss says nothing.
    let has_loss = || {
        incident.seen().any(|(_, seen)| {
            seen.symptom
                .traced
                .as_ref()
                .is_some_and(|traced| traced.loss.is_some())
        })
    };
    finding
        .trace
        .take_if(|trace| trace.lost == 0 && finding.rule == Rule::PathDegraded && has_loss());
    if let Some(trace) = &mut finding.trace {
        // A short text has only the first line.
        trace
            .lines
            .splice(..0, super::trace::other_losses(incident));
    }
    finding.last = incident.parts.iter().filter_map(|of| of.fault.last()).max();
    // The fault has one start, whichever of its pods is asked for.
    let others = incident
        .unasked
        .iter()
        .filter(|of| of.fault.onset.is_some());
    let starts = incident
        .parts
        .iter()
        .chain(others)
        .filter_map(|of| Some((of.fault.first()?, of)));
    // A client's node cannot tell two faults of one server apart, so its start may be that of an earlier fault.
    let is_witness = |part: &Part| {
        let known = part.fault.cause();
        known.cause_node.is_none() && known.certainty == Certainty::Observed
    };
    let onset = starts.clone().filter(|(_, of)| is_witness(of));
    let onset = onset.filter_map(|(_, of)| of.fault.onset).min();
    let window = lead.node.evidence.counters.snapshot.window_seconds;
    let starts = starts.filter(|(first, of)| {
        is_witness(of) || onset.is_none_or(|at| seconds_between(*first, at) <= window)
    });
    if let Some((first, part)) = starts.min_by_key(|(first, _)| *first) {
        finding.since = part.fault.is_start_known().then_some(first);
        finding.when = when(
            &part.node.evidence.counters,
            &part.fault,
            finding.last,
            case.is_over,
        );
    }
    let directory = context.cluster.directory();
    if let Some(created) = finding
        .since
        .and_then(|since| incident.recreated(directory, context.question.scope, since))
        .filter(|at| Some(*at) <= finding.last)
    {
        let start = incident
            .first_after(created)
            .map_or((created, " or later"), |first| (first, ""));
        finding.since = Some(start.0);
        finding.when = period(
            &lead.node.evidence.counters,
            start,
            finding.last,
            case.is_over,
        );
    }
    let once = incident.counted_once();
    let tallies = once.iter().map(|(part, seen)| {
        let start = part.fault.first().max(finding.since);
        (*part, Tally::since(part.node.evidence, seen, start))
    });
    let tallies: Vec<_> = tallies.collect();
    finding.totals = totals(tallies.iter().flat_map(|(_, all)| all));
    finding.hit = hit(&counted, &tallies, context.question.scope);
    name_clients(&mut finding, &once, context);
    if context.cluster.asked.is_some() {
        let node = lead.fault.cause().cause_node.unwrap_or(lead.node.name);
        let mut others: BTreeSet<&str> = incident
            .seen()
            .filter_map(|(_, of)| of.cause.cause_node)
            .collect();
        // A fault of the nodes themselves must be repaired on each.
        let own = incident.parts.iter().filter(|of| {
            of.fault.cause().cause_node.is_none() && of.fault.weight >= Weight::Warning
        });
        others.extend(own.map(|of| of.node.name));
        others.remove(node);
        if !others.is_empty()
            && finding.hop != Some(Hop::Network)
            && finding.rule != Rule::ObjectState
        {
            finding.why = format!(
                "{}. The same is seen on {}",
                finding.why,
                list(others.iter())
            );
        }
        finding.cause_node = Some(node.to_owned());
    }
    finding
}

/// Lists the clients that are no pods. The path of such a client has no client pod, and no client's node.
fn name_clients(finding: &mut Finding, parts: &[(&Part, Vec<Seen>)], context: &Context) {
    let mut callers = BTreeSet::new();
    let all = parts
        .iter()
        .flat_map(|(part, seen)| seen.iter().map(|of| (part.node.evidence, of.symptom)));
    for (place, (evidence, symptom)) in all.enumerate() {
        for address in client::addresses(evidence, symptom) {
            let hosts = context.hosts.get_or_init(|| Hosts::of(context.cluster));
            let client = hosts.client(evidence, symptom, address);
            if place == 0 {
                finding.client = client;
            }
            let without_pod = &context.cluster.directory().without_pod;
            let inferred = client == Client::Unknown && without_pod.contains(&address);
            if client == Client::Outside || inferred {
                let node = context.cluster.node_at(address).map(str::to_owned);
                callers.insert(OutsideCaller {
                    address,
                    node,
                    inferred,
                });
            }
        }
    }
    finding.outside_callers = callers.into_iter().take(CALLERS).collect();
    if finding.client == Client::Outside {
        finding.path.retain(|of| {
            !matches!(of.hop, Hop::ClientPod | Hop::ClientNode)
                || matches!(of.state, State::Broken | State::Suspect)
        });
        finding.between = finding.between.and(span(&finding.path));
    }
}

/// The pods of these parts, each once.
fn affected(parts: &[&Part]) -> Vec<String> {
    let mut known = HashSet::new();
    let all = parts
        .iter()
        .flat_map(|of| pods(&Tally::all(&of.fault.seen), of.pod));
    all.filter(|pod| known.insert(pod.clone())).collect()
}

/// Who is hit, on which nodes.
fn hit(parts: &[&Part], tallies: &[(&Part, Vec<Tally>)], scope: &Scope) -> Vec<String> {
    let mut rest = tallies
        .iter()
        .map(|(part, all)| hits(part.node.evidence, all));
    let mut lines = rest.next().unwrap_or_default();
    let most = lines.len().max(HITS);
    while lines.len() < most
        && let Some(more) = rest.next()
    {
        lines.extend(more);
    }
    let more = lines.len().saturating_sub(most) + rest.len();
    lines.truncate(most);
    lines.extend((more > 0).then(|| {
        counted(
            more as u64,
            "more group of failures",
            "more groups of failures",
        )
    }));
    let place = |parts: &[&Part], pods: usize| {
        let nodes: BTreeSet<&str> = parts.iter().map(|of| of.node.name).collect();
        match (nodes.len(), pods) {
            (1, 2..) => format!("all on {}", list(nodes.iter())),
            (0..=3, _) => format!("on {}", list(nodes.iter())),
            (many, _) => format!("on {} nodes: {}", count(many as u64), list(nodes.iter())),
        }
    };
    let pods = affected(parts);
    let of_workload = scope.workload().and_then(|asked| {
        let hit = pods.iter().filter(|pod| asked.contains(*pod)).count();
        let mut parts = parts.to_vec();
        parts.retain(|of| affected(&[of]).iter().any(|pod| asked.contains(pod)));
        (hit > 0).then(|| format!("{hit} of {} pods, {}", asked.len(), place(&parts, hit)))
    });
    // A node that only passes calls on has neither end.
    let has_its_pods = |part: &Part| {
        let evidence = part.node.evidence;
        let mut all = part.fault.symptoms();
        all.any(|of| of.is_client_here(evidence) || of.is_server_here(evidence))
    };
    let of_nodes = parts
        .iter()
        .any(|of| of.node.name != parts[0].node.name)
        .then(|| match pods.len() {
            pods @ 1.. if parts.iter().any(|of| has_its_pods(of)) => format!(
                "{} {}",
                counted(pods as u64, "pod", "pods"),
                place(parts, pods)
            ),
            _ => format!("the same {}", place(parts, 0)),
        });
    of_workload.or(of_nodes).into_iter().chain(lines).collect()
}

fn effect<'a>(effect: &Effect<'a>, context: &Context<'a>) -> finding::Effect {
    let own = of_incident(effect.incident, context);
    finding::Effect {
        cause: own.cause,
        link: if effect.link == Link::Address {
            Certainty::Observed
        } else {
            Certainty::Inferred
        },
        headline: own.headline,
        why: own.why,
        hit: own.hit,
        totals: own.totals,
        pods: affected(&effect.incident.counted())
            .into_iter()
            .take(PODS)
            .collect(),
        is_over: own.is_over,
    }
}

/// `shop/web > shop/catalog and shop/orders > shop/db`: who calls whom. `None` if no effect is that of a server.
fn line(chain: &Chain) -> Option<String> {
    let mut servers: BTreeMap<usize, BTreeSet<&str>> = BTreeMap::new();
    for Effect { link, depth, .. } in &chain.effects {
        if let Link::Server(pod) = link {
            servers.entry(*depth).or_default().insert(pod);
        }
    }
    let deepest = chain
        .effects
        .iter()
        .filter(|of| Some(&of.depth) == servers.keys().last());
    let callers = deepest
        .flat_map(|of| of.incident.seen())
        .filter(|(node, of)| of.symptom.is_client_here(node.evidence));
    let mut clients: BTreeSet<&str> = callers.filter_map(|(_, of)| of.symptom.pod).collect();
    clients.retain(|pod| !servers.values().any(|of| of.contains(pod)));
    let root = chain.root.lead();
    let symptoms: Vec<&Symptom> = root.fault.symptoms().collect();
    let end = root
        .fault
        .main()
        .called
        .map(|_| Case::of(root.node.evidence, &symptoms).servers());
    let hops = std::iter::once(&clients)
        .chain(servers.values().rev())
        .filter(|of| !of.is_empty());
    let mut hops: Vec<String> = hops.map(|of| list(of.iter())).chain(end).collect();
    // A sidecar calls its own pod.
    hops.dedup();
    let Some(upstream) = &chain.upstream else {
        return (!servers.is_empty()).then(|| hops.join(" > "));
    };
    if servers.is_empty() && upstream.failing != Failing::OwnCalls {
        hops.clear();
    }
    let server = &upstream.server;
    let first = (!server.clients.is_empty()).then(|| list(server.clients.iter()));
    let way = server
        .through
        .iter()
        .chain([&server.pod])
        .map(|pod| (*pod).to_owned());
    // The way from the subject replaces the clients of the last effect.
    hops.splice(
        ..usize::from(!clients.is_empty()),
        first.into_iter().chain(way),
    );
    hops.dedup();
    (hops.len() > 1).then(|| hops.join(" > "))
}

/// What might have shown a better cause, and could not be read.
fn unchecked(incident: &Incident, cluster: &Cluster) -> Vec<String> {
    let mut nodes: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
    for (node, seen) in incident
        .seen()
        .filter(|(node, seen)| seen.is_open(node.evidence))
    {
        let calls = Calls::of(node.evidence, seen.symptom);
        let Some(other) = calls[0].node() else {
            continue;
        };
        let lack = match cluster.node(other) {
            Some(other) if other.evidence.sees_drops() => continue,
            Some(_) => ("all drops", "some have no event"),
            None if cluster.has_answered(other) => continue,
            None if cluster.is_missing(other) => {
                ("the drops, ports and processes", "there was no answer")
            }
            None => ("the drops, ports and processes", "not asked"),
        };
        nodes.entry(lack).or_default().insert(other);
    }
    let lines = nodes
        .into_iter()
        .map(|((what, why), nodes)| format!("{what} on {}: {why}", list(nodes.iter())));
    let is_known = |pod: &&str| {
        cluster
            .nodes
            .iter()
            .any(|node| node.evidence.counters.figures(Some(pod)).is_some())
    };
    let lacks_nodes = cluster.is_alone()
        || cluster
            .asked
            .is_some_and(|of| !of.unanswered.is_empty() || !of.left_out.is_empty());
    let server = incident
        .lead()
        .fault
        .cause()
        .waits_for
        .filter(|pod| lacks_nodes && lines.len() == 0 && !is_known(pod));
    let server = server.map(|pod| {
        format!("whether calls of {pod} itself fail: there is no evidence from its node")
    });
    lines.chain(server).collect()
}
