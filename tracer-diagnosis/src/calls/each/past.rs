//! The single calls in the answers of nodes: those of the window that have an event.

use std::{
    collections::{BTreeMap, HashMap},
    time::{Duration, SystemTime},
};

use tracer_model::time::Time;
use tracer_model::{
    change::{Action, Object},
    each::{
        Call, End, Head, Line, PodStep, Step,
        of_event::{is_about, rules_for},
    },
    flow::Side,
    observation::Observation,
    snapshot::Snapshot,
};

use crate::{Answers, render::nodes::missing, words::counted};

/// A drop may belong to a call if it is this close to the call's time. The clocks of nodes differ.
const MARGIN: Duration = Duration::from_secs(2);
/// How long before its event a call is assumed to have begun, if the event has no wait.
const UNKNOWN_WAIT: Duration = Duration::from_secs(15);

/// A call, and whether it is listed for its own sake. Other drops may still belong to a call that is.
struct Timed {
    time: SystemTime,
    is_wanted: bool,
    call: Call,
}

fn window_start(snapshot: &Snapshot) -> Option<SystemTime> {
    let window = Duration::try_from_secs_f64(snapshot.window_seconds).ok()?;
    let start = snapshot.time.checked_sub(window)?;
    Some(start.max(*snapshot.watched_since))
}

/// The period, and what is missing in it.
pub fn head(answers: &Answers) -> Head {
    let all = || answers.observations.iter().map(|of| &of.observation);
    let start = all().filter_map(|of| window_start(&of.snapshot)).min();
    let end = all().map(|of| *of.snapshot.time).max();
    let period = start.zip(end).map(|(from, to)| to.duration_since(from));
    Head {
        time: start.map_or_default(Time::micros),
        seconds: period
            .and_then(Result::ok)
            .unwrap_or_default()
            .as_secs_f64(),
        has_successful: false,
        missing: (missing(&answers.nodes).into_iter())
            .chain(all().flat_map(lacks))
            .collect(),
    }
}

fn lacks(observation: &Observation) -> Vec<String> {
    let (snapshot, mut lacks) = (&observation.snapshot, Vec::new());
    let (node, start) = (&snapshot.node, window_start(snapshot));
    let of_calls = |name: &str| ["tcp", "dns", "drops"].contains(&name);
    for hook in (snapshot.hooks.iter()).filter(|hook| of_calls(&hook.name.to_string())) {
        let name = &hook.name;
        if !hook.is_attached() {
            lacks.push(format!("the hook {name} is {} on node {node}", hook.state));
        }
        let lost = hook.lost.saturating_add(hook.suppressed);
        let is_recent = hook.last_lost.is_none_or(|last| last.known() >= start);
        if lost > 0 && is_recent {
            let events = counted(lost, "event", "events");
            lacks.push(format!(
                "node {node} has lost events of the hook {name}, which may be of other pods: {events} since counting began"
            ));
        }
    }
    if observation.events_omitted > 0 {
        let events = counted(observation.events_omitted, "event", "events");
        lacks.push(format!(
            "node {node} has left out {events}, to limit the size of its answer"
        ));
    }
    lacks
}

/// The calls of the subject and the steps of all pods, in order of time.
pub fn lines(answers: &Answers) -> Vec<Line> {
    let (mut calls, mut drops, mut steps) = (Vec::new(), Vec::new(), BTreeMap::new());
    for answer in &answers.observations {
        let Observation {
            snapshot, events, ..
        } = &answer.observation;
        let start = window_start(snapshot);
        let node = &snapshot.node;
        for (event, mut call) in events
            .iter()
            .filter_map(|of| Some((of, Call::of(of, node)?)))
        {
            let Some(time) = call.time.known() else {
                continue;
            };
            let is_wanted = Some(time) >= start && is_about(&answers.scope, event, node);
            if let Some(dropped) = &mut call.dropped {
                dropped.rules = rules_for(event, &snapshot.node_facts).to_vec();
            }
            let list = match call.side {
                None => &mut drops,
                Some(_) if is_wanted => &mut calls,
                Some(_) => continue,
            };
            list.push(Timed {
                time,
                is_wanted,
                call,
            });
        }
        for step in pod_steps(snapshot) {
            if let Some(time) = step.time.known().filter(|time| Some(*time) >= start) {
                // Several nodes may know the same pod.
                let key = (time, step.step, step.pod.clone());
                steps.entry(key).or_insert(step);
            }
        }
    }
    calls.sort_by_key(|of| of.time);
    drops.sort_by_key(|of| of.time);
    let alone = join_drops(&mut calls, drops);
    let steps = steps.into_iter().map(|(key, of)| (key.0, Line::Pod(of)));
    let calls = calls.into_iter().chain(alone);
    let calls = calls.map(|of| (of.time, Line::Call(of.call.into())));
    let mut lines: Vec<_> = steps.chain(calls).collect();
    lines.sort_by_key(|(time, _)| *time);
    lines.into_iter().map(|(_, line)| line).collect()
}

/// Adds each drop to its call. Returns the others: the first of each flow, with the number of its packets.
fn join_drops(calls: &mut [Timed], drops: Vec<Timed>) -> Vec<Timed> {
    let mut by_port = HashMap::<u16, Vec<usize>>::new();
    for (place, of) in calls.iter().enumerate() {
        if let Some(port) = of.call.from.port {
            by_port.entry(port).or_default().push(place);
        }
    }
    let (mut alone, mut flows) = (Vec::<Timed>::new(), HashMap::new());
    for drop in drops {
        let ports = [drop.call.from.port, drop.call.to.port];
        let places = ports.iter().filter_map(|port| by_port.get(&(*port)?));
        let places = places.flatten().copied();
        let fitting = places.filter(|place| has_packet(&calls[*place], &drop));
        // The lookups of one socket share their port, and each has sent its own query.
        let packets = |call: &Call| {
            call.lookup
                .as_ref()
                .and(call.dropped.as_ref())
                .map_or(0, |of| of.packets)
        };
        if let Some(place) = fitting.min_by_key(|place| packets(&calls[*place].call)) {
            add_drop(&mut calls[place].call, drop.call);
        } else if drop.is_wanted {
            let of = &drop.call;
            let reason = of.dropped.as_ref().map(|dropped| dropped.reason.clone());
            let names = (of.node.clone(), of.protocol.clone(), reason);
            let flow = (of.from.socket(), of.to.socket(), names);
            let place = *flows.entry(flow).or_insert(alone.len());
            match alone.get_mut(place) {
                Some(first) => add_drop(&mut first.call, drop.call),
                None => alone.push(drop),
            }
        }
    }
    alone
}

/// True if a packet is of this call, and was dropped for the same reason as its earlier ones.
fn has_packet(timed: &Timed, drop: &Timed) -> bool {
    let (call, packet) = (&timed.call, &drop.call);
    let waited = call.waited_seconds.map(Duration::try_from_secs_f64);
    let waited = waited.and_then(Result::ok).unwrap_or(UNKNOWN_WAIT);
    let is_during = match timed.time.duration_since(drop.time) {
        Ok(before) => before <= waited.saturating_add(MARGIN),
        Err(after) => after.duration() <= MARGIN,
    };
    let is_server = |end: &End| {
        let mut servers = [&call.to].into_iter().chain(&call.receiver);
        servers.any(|server| server.socket() == end.socket())
    };
    let has_ends = |client: &End, server: &End| {
        client.port == call.from.port
            && match call.from.address {
                // The node may not know where the call was translated to.
                Some(own) => {
                    client.address == Some(own)
                        && (is_server(server)
                            || call.to.service.is_some() && call.receiver.is_none())
                }
                None => {
                    is_server(server)
                        && (packet.node != call.node
                            || packet.pod == call.pod
                            || client.pod.as_ref() == Some(&call.pod))
                }
            }
    };
    let is_same_drop = (call.dropped.as_ref().zip(packet.dropped.as_ref()))
        .is_none_or(|(a, b)| a.packets == 0 || (&a.reason, &a.node) == (&b.reason, &b.node));
    is_during
        && call.side == Some(Side::Client)
        && (packet.protocol == "tcp" || call.lookup.is_some())
        && is_same_drop
        && (has_ends(&packet.from, &packet.to) || has_ends(&packet.to, &packet.from))
}

fn add_drop(call: &mut Call, packet: Call) {
    match (&mut call.dropped, packet.dropped) {
        (Some(first), Some(next)) if first.packets > 0 => {
            first.packets = first.packets.saturating_add(next.packets);
            if first.rules.is_empty() {
                first.rules = next.rules;
            }
        }
        (first, next) => {
            *first = next;
            call.receiver = call.receiver.take().or(packet.receiver);
            let is_new = |note: &String| !call.notes.contains(note);
            let notes: Vec<String> = packet.notes.into_iter().filter(is_new).collect();
            call.notes.extend(notes);
        }
    }
}

fn pod_steps(snapshot: &Snapshot) -> Vec<PodStep> {
    let step = |time, pod: &str, step| PodStep {
        time,
        pod: pod.to_owned(),
        node: snapshot.node.clone(),
        step,
        addresses: Vec::new(),
    };
    let mut steps = Vec::new();
    for change in &snapshot.node_facts.changes {
        let (pod, what) = match (&change.object, change.action) {
            (Object::Pod { pod }, Action::Created) => (pod, Step::Started),
            (Object::Pod { pod }, Action::Deleted) => (pod, Step::Ended),
            _ => continue,
        };
        steps.push(PodStep {
            addresses: change.ranges.iter().flat_map(|of| of.parse()).collect(),
            ..step(change.time, pod, what)
        });
        steps.extend(change.again.iter().map(|time| step(*time, pod, what)));
    }
    for life in &snapshot.node_facts.lifecycle.pods {
        for (time, what) in [(life.ready, Step::Ready), (life.deleted, Step::Terminating)] {
            steps.extend(time.map(|time| step(time, &life.pod, what)));
        }
    }
    steps
}
