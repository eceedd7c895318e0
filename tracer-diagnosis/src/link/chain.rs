//! Follows failures to their root. An incident is the effect of another if
//!
//! - its server is a failing client of the other, and both began together: a pod that is not ready because its database does
//!   not answer, a proxy that waits for its upstream, a DNS server without answers of its own;
//! - or its calls go to an address that a wrong lookup has given to the same pod;
//! - or both are part of one overload of a Service.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

use tracer_common::{dns, tcp::Outcome};
use tracer_model::{event::FailureKind, rule::Rule};

use crate::causes::diagnoses::Seen;
use crate::causes::explanation::{Blame, Certainty, Object, PORT_CLOSED};
use crate::evidence::cluster::Node;
use crate::evidence::failure::{DNS_PORT, Failure, is_of_cluster};
use crate::evidence::traffic::errors::Errors;
use crate::link::fault::Weight;
use crate::link::incident::Incident;
use crate::link::upstream::Upstream;
use crate::symptoms::lookups::Origin;
use crate::symptoms::{Symptom, What};
use crate::thresholds::{
    AGENT_NOTICES, CALLS_PER_ANSWER, CAUSE_LAGS, EFFECT_FOLLOWS, MOST_CALLS, MOST_CALLS_PER_ANSWER,
    MOST_CANDIDATES, SKEW, ratio,
};

/// How an incident follows from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link<'a> {
    /// This pod is its server, and a failing client of the other. That is inferred from the times.
    Server(&'a str),
    /// Its calls go to the address that the other's lookups returned.
    Address,
    /// It calls a Service that the other finding reports as overloaded.
    Overload,
}

/// An incident that follows from another.
pub struct Effect<'a> {
    /// The incident.
    pub incident: &'a Incident<'a>,
    /// How it follows.
    pub link: Link<'a>,
    /// 1 if it follows from the root, 2 if from such an effect, and so on.
    pub depth: usize,
}

/// A root with all that follows from it. It is one finding.
pub struct Chain<'a> {
    /// The cause of all.
    pub root: &'a Incident<'a>,
    /// Those that were asked for, and those on the way from them to the root.
    pub effects: Vec<Effect<'a>>,
    /// Failing calls of the root's server that did not begin with it, and that pod.
    pub unrelated: Option<(&'a str, &'a Incident<'a>)>,
    /// How it reaches the subject, if none of its incidents was asked for.
    pub upstream: Option<Upstream<'a>>,
}

impl<'a> Chain<'a> {
    /// The root and its effects.
    pub fn incidents(&self) -> impl Iterator<Item = &'a Incident<'a>> + Clone {
        std::iter::once(self.root).chain(self.effects.iter().map(|of| of.incident))
    }

    /// Their symptoms, each with its node.
    pub fn seen(&self) -> impl Iterator<Item = (Node<'a>, Seen<'a>)> + Clone {
        self.incidents().flat_map(Incident::seen)
    }

    /// True if other nodes may show more about it.
    pub fn is_worth_following(&self) -> bool {
        self.weight() > Weight::Harmless
    }

    /// How bad it is. A warning that has failing calls as its effect is no longer a mere warning.
    pub fn weight(&self) -> Weight {
        let weight = |effect: &Effect| match effect.link {
            // The few packets that a client's node then drops do not make it sick.
            Link::Overload => effect.incident.weight().min(Weight::Elsewhere),
            _ => effect.incident.weight(),
        };
        let effects = self.effects.iter().map(weight).max();
        match (self.root.weight(), effects) {
            (Weight::Warning, Some(Weight::Elsewhere)) => Weight::Elsewhere,
            (own, effects) => own.max(effects.unwrap_or(own)),
        }
    }
}

/// The least and the most seconds since some calls began to fail. Unlike times, they do not depend on the node's clock.
#[derive(Clone, Copy)]
struct Onset([f64; 2]);

impl Onset {
    fn of(node: Node, symptom: &Symptom) -> Self {
        let counters = &node.evidence.counters;
        let Some(first) = symptom.first().map(|first| counters.age(first)) else {
            return Self([0.0, f64::INFINITY]);
        };
        let event = symptom.events.first();
        let waited = event.and_then(|of| of.waited).unwrap_or_default();
        let watched = counters.age(*counters.snapshot.watched_since);
        // Earlier failures have left the window, unless it begins with a longer pause than these have.
        let pause = (2.0 * symptom.events.median_pause().unwrap_or_default()).max(CAUSE_LAGS);
        let recorded = event.map_or(first, |of| counters.age(of.time));
        let is_inside = !symptom.is_sampled && recorded + pause < counters.snapshot.window_seconds;
        // A counter remembers longer, but also the pod's earlier failures at other servers.
        let counted = symptom
            .episode
            .map(|of| *of.since)
            .map(|since| counters.age(since));
        let [least, most] = match counted {
            _ if symptom.errors.is_some() && symptom.is_start_unknown => [first, f64::INFINITY],
            _ if symptom.period.is_some() => [first; 2],
            _ if is_inside && symptom.dead.is_none() => [recorded; 2],
            _ if is_inside => [recorded, first],
            Some(counted) => [first, counted.max(first)],
            None => [first, f64::INFINITY],
        };
        let is_older_than_agent = most + AGENT_NOTICES >= watched;
        Self([
            least + waited,
            if is_older_than_agent {
                f64::INFINITY
            } else {
                most + waited
            },
        ])
    }

    /// That of the earliest of several.
    fn first(all: impl Iterator<Item = Self>) -> Self {
        Self(all.fold([0.0; 2], |[least, most], Self(of)| {
            [of[0].max(least), of[1].max(most)]
        }))
    }
}

/// Failing calls of one pod in one incident.
struct Calls<'a> {
    incident: usize,
    node: Node<'a>,
    seen: Vec<Seen<'a>>,
}

impl Calls<'_> {
    fn onset(&self) -> Onset {
        Onset::first(self.seen.iter().map(|of| Onset::of(self.node, of.symptom)))
    }

    /// True if about one of these calls fails for each of a server's error answers.
    fn are_as_many_as(&self, errors: &Errors) -> bool {
        let failed = self
            .seen
            .iter()
            .map(|of| of.symptom.failed)
            .fold(0, u64::saturating_add);
        (CALLS_PER_ANSWER..=MOST_CALLS_PER_ANSWER)
            .contains(&ratio(failed, errors.at_server.max(errors.failed())))
    }

    /// True if these are the calls of a DNS server to the API server, and most of these lookups get errors for names of the
    /// cluster. It learns those names only there.
    fn explain_cluster_names(&self, lookups: &Symptom) -> bool {
        lookups.counted() == Some(FailureKind::Dns(dns::Cause::Server))
            && lookups.mostly(|lookup| lookup.name.as_deref().is_some_and(is_of_cluster))
            && self
                .seen
                .iter()
                .any(|seen| seen.symptom.is_call_to_api_server())
    }

    /// True if these are the calls of a DNS server to its own server, and explain such lookups of its clients. It answers
    /// from its cache and for the cluster's own names, so it is silent only if most of its calls fail, or if the sample
    /// shows that it has forwarded these lookups there.
    fn explain_lookups(&self, lookups: &Symptom) -> bool {
        let is_error = lookups.counted() == Some(FailureKind::Dns(dns::Cause::Server));
        self.seen.iter().any(|Seen { symptom, cause, .. }| {
            let is_dns = symptom.lookup_cause().is_some()
                || symptom.called.is_some_and(|to| to.port() == DNS_PORT);
            let share = symptom
                .episode
                .map_or(0.0, |of| ratio(of.recent_failed, of.recent_attempts));
            let loops = symptom
                .pod
                .is_some_and(|pod| self.node.evidence.dns_loops.contains_key(pod));
            let fails_clients = symptom
                .pod
                .and_then(|pod| self.node.evidence.dns_servers.suspect(pod))
                .is_some();
            // Connects that still wait have no episode yet.
            let is_stuck = symptom.is_connecting() && fails_clients;
            let names: HashSet<&str> = symptom
                .events
                .iter()
                .filter_map(|of| of.name.as_deref())
                .collect();
            let is_asked =
                |of: &&Failure| of.name.as_deref().is_none_or(|name| names.contains(name));
            let are_same_names = names.is_empty()
                || lookups.events.is_empty()
                || lookups.events.iter().any(is_asked);
            let were_forwarded = lookups.followed.as_ref().is_some_and(|followed| {
                followed.forwarders.last().copied() == symptom.pod
                    && matches!(&followed.origin, Origin::Addresses(all) if symptom.called.is_some_and(|to| all.contains(&to.ip())))
            });
            // The connections that carry the failing queries show less than the samples.
            let is_vaguer = were_forwarded && lookups.fails_by_question() && matches!(symptom.what, What::Established(_));
            is_dns
                && !is_vaguer
                && cause.blame > Blame::Minor
                && (loops || are_same_names && (were_forwarded || is_error && fails_clients || share >= MOST_CALLS || is_stuck))
        })
    }
}

/// The place of the incident that another follows from. `Err` has its server, and an incident of that pod that began at
/// another time.
type Found<'a> = Result<(usize, Link<'a>), (&'a str, usize)>;

/// The failures of all incidents by client.
#[derive(Default)]
struct Index<'a> {
    calls: HashMap<&'a str, Vec<Calls<'a>>>,
    /// The incidents that give a pod a wrong address.
    addresses: HashMap<(&'a str, IpAddr), usize>,
}

impl<'a> Index<'a> {
    fn of(incidents: &'a [Incident<'a>]) -> Self {
        let mut index = Self::default();
        for (place, incident) in incidents.iter().enumerate() {
            let parts = incident
                .parts
                .iter()
                .chain(&incident.unasked)
                .filter(|of| of.fault.may_lead_to_others());
            for (node, seen) in
                parts.flat_map(|part| part.fault.seen.iter().map(|seen| (part.node, *seen)))
            {
                let (symptom, Some(pod)) = (seen.symptom, seen.symptom.pod) else {
                    continue;
                };
                if symptom.rule == Rule::SearchList {
                    let mut captures = node.evidence.facts().names.captures.iter();
                    let own = captures.find(|of| {
                        of.pod == pod && seen.cause.objects.contains(&Object::Name(&of.domain))
                    });
                    index
                        .addresses
                        .extend(own.and_then(|of| Some(((pod, of.address?), place))));
                }
                if symptom.is_own_call() {
                    let known = index.calls.entry(pod).or_default();
                    if known.last().is_none_or(|last| last.incident != place) {
                        known.push(Calls {
                            incident: place,
                            node,
                            seen: Vec::new(),
                        });
                    }
                    known
                        .last_mut()
                        .into_iter()
                        .for_each(|last| last.seen.push(seen));
                }
            }
        }
        index
    }

    /// The incident that the one at this place follows from.
    fn cause(&self, incidents: &[Incident<'a>], place: usize) -> Option<Found<'a>> {
        let effect = &incidents[place];
        let (_, main) = effect
            .seen()
            .next()
            .filter(|(_, of)| of.cause.blame > Blame::Nobody)?;
        let wrong = |of: &Symptom<'a>| self.addresses.get(&(of.pod?, of.called?.ip()));
        if let Some(lookup) = wrong(main.symptom).filter(|_| {
            effect
                .seen()
                .all(|(_, of)| wrong(of.symptom).is_some() || of.symptom.called.is_none())
        }) {
            return Some(Ok((*lookup, Link::Address)));
        }
        // A mesh proxy passes on its servers' errors, and each replica may have failing calls of its own.
        let others = main
            .symptom
            .errors
            .iter()
            .flat_map(|of| &of.servers)
            .copied();
        let servers = std::iter::once(main.cause.waits_for?)
            .chain(others)
            .take(MOST_CANDIDATES);
        servers
            .filter_map(|server| self.cause_at(incidents, place, server))
            .min_by_key(Result::is_err)
    }

    /// The same among the failing calls of one server.
    fn cause_at(
        &self,
        incidents: &[Incident<'a>],
        place: usize,
        server: &'a str,
    ) -> Option<Found<'a>> {
        let effect = &incidents[place];
        let (node, main) = effect.seen().next()?;
        let Onset([least, most]) =
            Onset::first(effect.seen().map(|(node, of)| Onset::of(node, of.symptom)));
        let has_worked = has_worked(node, main.symptom, least);
        let is_lookup =
            main.symptom.lookup_cause().is_some() || main.symptom.rule == Rule::ServerDoesNotAnswer;
        let candidates = self.calls.get(server)?.iter().take(MOST_CANDIDATES);
        let candidates = candidates.filter(|of| {
            of.incident != place
                && (effect.is_over() || !incidents[of.incident].is_over())
                && (incidents[of.incident].weight() > Weight::Noted
                    || main.symptom.pod != Some(server))
        });
        let rate = |calls: &Calls| {
            let Onset([since, before]) = calls.onset();
            // A pod that has served although these calls failed from its start does not need them. It may still exit for them.
            let is_from_start = calls
                .node
                .evidence
                .counters
                .age_of(server)
                .is_some_and(|age| since + CAUSE_LAGS >= age);
            let delay = if is_from_start && main.cause.family != PORT_CLOSED {
                CAUSE_LAGS
            } else {
                EFFECT_FOLLOWS
            };
            let began_together =
                before + CAUSE_LAGS >= least && (since <= most + delay || !has_worked);
            let is_as_frequent = main
                .symptom
                .errors
                .as_ref()
                .is_some_and(|of| calls.are_as_many_as(of));
            let is_source = calls.explain_cluster_names(main.symptom);
            let fits = match is_lookup {
                true if is_source || calls.explain_lookups(main.symptom) => true,
                // Its remaining calls can only keep a DNS server from being ready.
                true => began_together && main.symptom.unready_pod().is_some(),
                false => main
                    .symptom
                    .errors
                    .as_ref()
                    .map_or(began_together, |errors| {
                        // A proxy may stop calling a backend that has failed.
                        is_as_frequent && before + CAUSE_LAGS >= least
                            || began_together && errors.are_of_gateway()
                    }),
            };
            let is_named =
                incidents[calls.incident].lead().fault.cause().certainty != Certainty::Unknown;
            // Of onsets that are about as close, the one with a known cause.
            let distance = ((since - least).abs() / (2.0 * CAUSE_LAGS)) as u64;
            (
                fits,
                is_as_frequent || is_source,
                std::cmp::Reverse(distance),
                is_named,
                std::cmp::Reverse(calls.incident),
            )
        };
        let (fits, .., std::cmp::Reverse(best)) = candidates.map(rate).max()?;
        Some(if fits {
            Ok((best, Link::Server(server)))
        } else {
            Err((server, best))
        })
    }
}

/// False if a client may never have reached its server. Its failures, which began so many seconds ago, then show only when it
/// began to call.
fn has_worked(node: Node, symptom: &Symptom, since: f64) -> bool {
    let counters = &node.evidence.counters;
    let Some(pod) = symptom.pod.filter(|_| symptom.connect_result().is_some()) else {
        return true;
    };
    let established = counters
        .figures(Some(pod))
        .and_then(|of| of.connects.get(Outcome::Established.name()));
    established > Some(&0) && counters.age_of(pod).is_none_or(|age| age > since + SKEW)
}

/// The chains of the incidents that were asked for, in the order of those, and of the ones at the subject's servers.
pub fn follow<'a>(incidents: &'a [Incident<'a>], upstreams: &[Upstream<'a>]) -> Vec<Chain<'a>> {
    let index = Index::of(incidents);
    let found: Vec<_> = (0..incidents.len())
        .map(|place| index.cause(incidents, place))
        .collect();
    let mut causes: Vec<Option<(usize, Link)>> =
        found.iter().map(|of| of.and_then(Result::ok)).collect();
    for (effect, root) in super::overload::effects(incidents) {
        causes[effect].get_or_insert((root, Link::Overload));
    }
    break_cycles(incidents, &mut causes);
    let mut chains: Vec<Chain> = Vec::new();
    // For each incident that is in a chain: the place of that, and its depth.
    let mut placed: HashMap<usize, (usize, usize)> = HashMap::new();
    let asked = (0..incidents.len()).filter(|place| incidents[*place].is_asked());
    let harmful = upstreams.iter().filter(|of| of.doubt.is_none());
    for (start, upstream) in asked
        .map(|place| (place, None))
        .chain(harmful.map(|of| (of.place, Some(of))))
    {
        let (mut way, mut at) = (Vec::new(), start);
        while let Some((cause, link)) = causes[at].filter(|_| !placed.contains_key(&at)) {
            way.push((at, link));
            at = cause;
        }
        let (chain, depth) = *placed.entry(at).or_insert_with(|| {
            let unrelated = found[at]
                .and_then(Result::err)
                .map(|(pod, other)| (pod, &incidents[other]));
            chains.push(Chain {
                root: &incidents[at],
                effects: Vec::new(),
                unrelated,
                upstream: upstream.cloned(),
            });
            (chains.len() - 1, 0)
        });
        for ((place, link), depth) in way.into_iter().rev().zip(depth + 1..) {
            placed.insert(place, (chain, depth));
            chains[chain].effects.push(Effect {
                incident: &incidents[place],
                link,
                depth,
            });
        }
    }
    chains
}

/// Pods may wait for each other. The incident of a cycle that began first is its root.
fn break_cycles(incidents: &[Incident], causes: &mut [Option<(usize, Link)>]) {
    let mut visited = HashSet::new();
    for start in 0..causes.len() {
        let (mut way, mut next) = (Vec::new(), Some(start));
        while let Some(at) = next.filter(|at| visited.insert(*at)) {
            way.push(at);
            next = causes[at].map(|(cause, _)| cause);
        }
        let cycle = way.iter().skip_while(|at| Some(**at) != next);
        let age = |at: &usize| {
            Onset::first(
                incidents[*at]
                    .seen()
                    .map(|(node, of)| Onset::of(node, of.symptom)),
            )
            .0[0]
        };
        if let Some(root) = cycle.max_by(|a, b| age(a).total_cmp(&age(b))) {
            causes[*root] = None;
        }
    }
}
