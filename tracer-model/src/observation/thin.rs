//! Chooses the events that an observation keeps.
//!
//! A *flow* is the events of one pod, client and server with the same cause. Each flow keeps its first few events and its
//! latest ones without a gap, so that its span and its pace survive. A kept event counts the omitted ones of its
//! [variant] after it.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    hash::Hash,
    sync::Arc,
};

use tracer_common::tcp::Outcome;

use super::{
    Observation,
    ends::{Ends, pod_of},
    variant::variant,
};
use crate::{
    event::{Details, Event},
    owner::Owner,
    question::Scope,
};

/// If not every flow can keep an event, the largest flows of so many different failures are kept before all others.
const MAIN_FLOWS: usize = 8;
/// With so many events each, which is enough to show a pattern.
const MAIN_EVENTS: usize = 6;
/// A flow keeps so many of its first events.
const FIRST_EVENTS: usize = 3;
/// Flows of the question keep so many times more events than others, and so do flows of the window.
const PREFERENCE: usize = 4;

/// Removes the events and the fields that no verdict reads, and sorts the events.
pub(super) fn remove_unread(observation: &mut Observation) {
    let (age, is_recent) = (observation.ages(), observation.is_recent());
    // In place, because this runs in the agent, with thousands of events.
    let events = &mut observation.events;
    events.retain(is_recent);
    events.sort_by_cached_key(|of| Reverse((age(of) * 1e9) as i128));
    let (no_node, mut without_uid) = (Arc::<str>::default(), HashMap::new());
    for event in events {
        event.node = no_node.clone();
        if event.pod.uid().is_some() {
            let pod = without_uid
                .entry(event.pod.clone())
                .or_insert_with_key(|pod| {
                    Arc::new(Owner::from_labels(
                        pod.namespace().into(),
                        pod.pod().into(),
                        None,
                    ))
                });
            event.pod = pod.clone();
        }
        if let Details::DnsFailure(lookup) | Details::DnsSlow(lookup) = &mut event.details {
            lookup.id = None;
        }
    }
}

#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Flow {
    /// The places of its events, oldest first.
    events: Vec<usize>,
    /// How many events it had before any were omitted.
    size: u64,
    /// Flows with the same cause and server share this number.
    failure: usize,
    /// Those that also have the same pod share this one.
    of_pod: usize,
    is_asked: bool,
    is_in_window: bool,
    /// True if its events only add to others: see [`leaders`].
    follows: bool,
    /// True for protocol errors. They get only the space that is left, because the snapshot has their counts.
    is_spare: bool,
}

/// The events of an observation by importance.
pub(super) struct Ranking {
    flows: Vec<Flow>,
    /// The places of all events, the most important first.
    order: Vec<usize>,
    /// The [variant] of each event.
    variants: Vec<u64>,
}

impl Ranking {
    pub fn of(observation: &Observation, scope: &Scope, most: usize) -> Self {
        let events = &observation.events;
        let ends: Vec<Ends> = events.iter().map(Ends::of).collect();
        let leaders = leaders(events, &ends);
        let followed: HashSet<usize> = leaders.iter().flatten().map(|of| of.place).collect();
        let variants = events.iter().enumerate();
        let variants: Vec<u64> = variants
            .map(|(at, of)| variant(of, followed.contains(&at)))
            .collect();
        let mut flows = flows(observation, &ends, &leaders, scope);
        flows.sort_by_key(|flow| (!flow.is_in_window, !flow.is_asked, Reverse(flow.size)));
        // For each event: the round in which it is kept, its flow, and its depth there.
        let mut ranks = vec![(usize::MAX, 0, 0); events.len()];
        let is_crowded = flows
            .iter()
            .filter(|flow| flow.is_in_window && !flow.is_spare)
            .count()
            > most;
        let mut main = HashSet::new();
        for (number, flow) in flows.iter().enumerate().filter(|(_, flow)| !flow.follows) {
            let is_main = is_crowded
                && !flow.is_spare
                && flow.is_in_window
                && main.len() < MAIN_FLOWS
                && main.insert(flow.failure);
            let step = PREFERENCE.pow(u32::from(!flow.is_asked) + u32::from(!flow.is_in_window));
            for (depth, place) in by_importance(&flow.events, events, &variants).enumerate() {
                let round = if is_main && depth < MAIN_EVENTS {
                    0
                } else {
                    (depth + 1) * step
                };
                ranks[place] = (round, number, 2 * depth);
            }
        }
        // The latest follower comes right after its leader, and each earlier one a round later.
        let mut followers: HashMap<_, usize> = HashMap::new();
        for (place, leader) in leaders.iter().enumerate().rev() {
            if let Some(Leader { place: leader, .. }) = *leader {
                let (round, flow, depth) = ranks[leader];
                let later = followers
                    .entry((leader, ends[place].cause, ends[place].is_of_server))
                    .or_default();
                let round = usize::saturating_add(round, *later * PREFERENCE);
                ranks[place] = ranks[place].min((round, flow, depth + 1));
                *later += 1;
            }
        }
        let mut order: Vec<usize> = (0..events.len()).collect();
        order.sort_by_key(|&place| (events[place].details.is_protocol_error(), ranks[place]));
        Self {
            flows,
            order,
            variants,
        }
    }

    /// Removes all but the `most` important events.
    pub fn keep(&self, observation: &mut Observation, most: usize) {
        let events = &mut observation.events;
        let mut is_kept = vec![false; events.len()];
        self.order
            .iter()
            .take(most)
            .for_each(|&place| is_kept[place] = true);
        let first_kept = |flow: &Flow| flow.events.iter().copied().find(|&place| is_kept[place]);
        // A flow without a kept event counts for the largest flow of the same pod and failure.
        let mut of_pods = HashMap::new();
        for flow in self.flows.iter().rev() {
            of_pods.extend(first_kept(flow).map(|place| (flow.of_pod, place)));
        }
        for flow in &self.flows {
            let own = first_kept(flow);
            observation.flows_omitted +=
                u64::from(own.is_none() && !flow.follows && !flow.is_spare);
            let Some(mut kept) = own.or(of_pods.get(&flow.of_pod).copied()) else {
                continue;
            };
            // The latest kept event of each variant so far, or else its first.
            let own = flow.events.iter().rev().filter(|place| is_kept[**place]);
            let mut alike: HashMap<u64, usize> = own.map(|&at| (self.variants[at], at)).collect();
            for &place in &flow.events {
                if is_kept[place] {
                    kept = place;
                    alike.insert(self.variants[place], place);
                } else {
                    let heir = *alike.get(&self.variants[place]).unwrap_or(&kept);
                    events[heir].omitted = events[heir]
                        .omitted
                        .saturating_add(events[place].omitted)
                        .saturating_add(1);
                }
            }
        }
        observation.events_omitted += events.len().saturating_sub(most) as u64;
        let mut is_kept = is_kept.into_iter();
        events.retain(|_| is_kept.next() == Some(true));
        events.shrink_to_fit();
    }
}

/// The places of a flow's events: the latest, the first, the first of each variant from the most frequent on, and then
/// backwards from the latest.
fn by_importance(
    places: &[usize],
    events: &[Event],
    variants: &[u64],
) -> impl Iterator<Item = usize> {
    let mut firsts: HashMap<u64, (Reverse<u64>, usize)> = HashMap::new();
    for &place in places {
        let (Reverse(size), _) = firsts.entry(variants[place]).or_insert((Reverse(0), place));
        *size += 1 + u64::from(events[place].omitted);
    }
    let mut firsts: Vec<_> = firsts.into_values().collect();
    firsts.sort_unstable();
    let ends = places.last().into_iter().chain(places.first()).copied();
    let latest = places.iter().rev().copied();
    let mut known = HashSet::new();
    ends.chain(firsts.into_iter().map(|(_, place)| place))
        .chain(latest.clone().take(2 * MAIN_EVENTS))
        .chain(places.iter().copied().take(FIRST_EVENTS))
        .chain(latest)
        .filter(move |place| known.insert(*place))
}

/// Gives equal keys the same number, from 0.
fn number<K: Eq + Hash>(numbers: &mut HashMap<K, usize>, key: K) -> usize {
    let next = numbers.len();
    *numbers.entry(key).or_insert(next)
}

fn flows(
    observation: &Observation,
    ends: &[Ends],
    leaders: &[Option<Leader>],
    scope: &Scope,
) -> Vec<Flow> {
    let (snapshot, age) = (&observation.snapshot, observation.ages());
    let (mut failures, mut of_pods, mut numbers) = (HashMap::new(), HashMap::new(), HashMap::new());
    let mut flows = Vec::new();
    for (place, (event, ends)) in observation.events.iter().zip(ends).enumerate() {
        let in_window = |event| age(event) <= snapshot.window_seconds;
        let is_in_window = in_window(event);
        // A call from before the window accounts for no packet in it.
        let leader = leaders[place].filter(|of| {
            of.is_certain && (!is_in_window || in_window(&observation.events[of.place]))
        });
        let follows = leader.is_some();
        let failure = number(
            &mut failures,
            (
                ends.cause,
                ends.server,
                ends.is_of_server,
                is_in_window,
                follows,
            ),
        );
        let of_pod = number(
            &mut of_pods,
            (failure, pod_of(event), event.pod_replaced, &ends.dropped_in),
        );
        let flow = number(&mut numbers, (of_pod, ends.client, ends.called));
        if flow == flows.len() {
            flows.push(Flow {
                events: Vec::new(),
                size: 0,
                failure,
                of_pod,
                is_asked: scope.has_node(&snapshot.node),
                is_in_window,
                follows,
                is_spare: event.details.is_protocol_error(),
            });
        }
        let flow = &mut flows[flow];
        flow.events.push(place);
        flow.size += 1 + u64::from(event.omitted);
        flow.is_asked = flow.is_asked
            || scope.has_pod(&pod_of(event))
            || ends
                .owner
                .iter()
                .chain(&ends.dropped_in)
                .any(|pod| scope.has_pod(pod))
            || (event.peer.as_deref())
                .is_some_and(|peer| scope.is_called(peer) || scope.is_server(peer));
    }
    // The servers of the question may fail because their own calls do.
    let asked = flows.iter().filter(|flow| flow.is_asked);
    let servers: HashSet<&String> = asked
        .filter_map(|flow| ends[flow.events[0]].owner.as_ref())
        .collect();
    for flow in &mut flows {
        flow.is_asked |= servers.contains(&pod_of(&observation.events[flow.events[0]]));
    }
    flows
}

/// The event that another one adds to.
#[derive(Clone, Copy)]
struct Leader {
    place: usize,
    /// False if only the ports agree, which may be chance. The other event then counts in its own flow.
    is_certain: bool,
}

/// For each event, the one without which it would count as a failure of its own:
///
/// - for a dropped packet, the call with its client port;
/// - for one of several events of a stalled connection, the one that a verdict counts;
/// - for a request that waited, the event in which its client gave up.
fn leaders(events: &[Event], ends: &[Ends]) -> Vec<Option<Leader>> {
    let stall = |place: usize| {
        let (Details::ConnectFailure(connection), of) = (&events[place].details, &ends[place])
        else {
            return None;
        };
        let is_silent = connection.result == Outcome::Silent;
        let rank = (of.is_of_server, !is_silent, Reverse(place));
        (is_silent || connection.result == Outcome::Unanswered)
            .then_some(((of.client, of.client_port, of.server), rank))
    };
    let mut stalls = HashMap::new();
    for (connection, rank) in (0..events.len()).filter_map(stall) {
        let best = stalls.entry(connection).or_insert(rank);
        *best = rank.min(*best);
    }
    let counted = |place| stall(place).map_or(place, |(connection, _)| stalls[&connection].2.0);
    let given_up = |place: usize| -> Option<usize> {
        let own = &ends[place];
        let waits = matches!(
            &events[place].details,
            Details::ConnectFailure(of) if of.result == Outcome::Stalled
        );
        let connection = (own.client, own.client_port, own.server);
        let (is_of_server, is_unanswered, Reverse(end)) = *stalls.get(&connection)?;
        (waits && is_unanswered && is_of_server == own.is_of_server && end > place).then_some(end)
    };
    let is_drop = |place: &usize| matches!(events[*place].details, Details::Drop { .. });
    let ports = |of: &Ends| {
        [of.server, of.called].map(|server| of.client_port.zip(server.map(|at| at.port())))
    };
    let sender = |place: usize| Some((pod_of(&events[place]), ends[place].client_port?));
    let (mut by_ports, mut by_sender) = (HashMap::new(), HashMap::new());
    let socket = |place: usize| ends[place].client.zip(ends[place].client_port);
    let mut by_socket = HashMap::new();
    for call in (0..events.len())
        .filter(|place| !is_drop(place) && !events[*place].details.is_protocol_error())
    {
        by_ports.extend(
            ports(&ends[call])
                .into_iter()
                .flatten()
                .map(|ports| (ports, call)),
        );
        by_socket.extend(socket(call).map(|socket| (socket, call)));
        by_sender.extend(sender(call).map(|sender| (sender, call)));
    }
    let leader = |place: usize| {
        if !is_drop(&place) {
            let first = given_up(place).unwrap_or_else(|| counted(place));
            return (first != place).then_some(Leader {
                place: first,
                is_certain: true,
            });
        }
        let same_ports = || {
            ports(&ends[place])
                .into_iter()
                .find_map(|ports| by_ports.get(&ports?))
        };
        let certain = socket(place)
            .and_then(|socket| by_socket.get(&socket))
            .or_else(|| by_sender.get(&sender(place)?));
        Some(Leader {
            place: counted(*certain.or_else(same_ports)?),
            is_certain: certain.is_some(),
        })
    };
    (0..events.len()).map(leader).collect()
}
