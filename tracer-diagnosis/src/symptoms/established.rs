//! Symptoms of established connections. The agent has no counters by window for them, so the events give the numbers.

use std::collections::{BTreeMap, HashMap};
use std::time::SystemTime;

use tracer_common::{ending::Ending, tcp::Outcome};
use tracer_model::{
    event::{DropReason, Peer},
    flow::Side,
    past::Transport,
    rule::Rule,
};

use super::ended::Ended;
use super::flows::by_server;
use super::symptom::{Symptom, What};
use crate::evidence::{Events, Evidence, Failure, failure::Connection};
use crate::thresholds::CLOSED_TOGETHER;

pub(super) fn symptoms<'a>(evidence: &'a Evidence) -> Vec<Symptom<'a>> {
    let mut groups: BTreeMap<(Rule, &str, &str), (Outcome, Events)> = BTreeMap::new();
    let ended = Ended::of(evidence);
    for &event in stalled(evidence).iter().chain(&ended.events) {
        let result = match event.result {
            Some(Outcome::Reset) if follows_close(event) => Outcome::Closed,
            Some(result) => result,
            None => continue,
        };
        let rule = match result {
            Outcome::Reset | Outcome::Closed => Rule::ConnectionsReset,
            _ if evidence.large_packets.contains_key(&event.connection()) => Rule::LargePacketsLost,
            Outcome::Silent => Rule::SilentPeer,
            _ => Rule::ConnectionsUnanswered,
        };
        let group = groups.entry((rule, result.name(), &event.pod));
        group.or_insert((result, Events::default())).1.push(event);
    }
    let mut symptoms = Vec::new();
    for ((rule, _, pod), (result, events)) in groups {
        let blank = Symptom::new(What::Established(result), rule, Some(pod));
        symptoms.extend(by_server(evidence, &blank, &events));
    }
    let repeats: HashMap<Connection, SystemTime> = (evidence.events.iter())
        .filter(|of| of.result == Some(Outcome::Stalled) && of.dialogue.is_open())
        .map(|of| (of.connection(), of.time))
        .collect();
    for symptom in &mut symptoms {
        let silent = symptom
            .events
            .iter()
            .filter(|of| of.is_acknowledged_silence());
        symptom.still_waiting = silent
            .filter_map(|of| repeats.get(&of.connection()).copied())
            .max();
        // A client that got the small answers before reports nothing, but it waits all the same.
        if let (Rule::LargePacketsLost, true, Some(last)) =
            (symptom.rule, symptom.is_server_end, symptom.events.last())
            && let Some(client) = last.owner()
        {
            (symptom.server_pod, symptom.pod) = (symptom.pod, Some(client));
            (symptom.called, symptom.server, symptom.is_server_end) =
                (last.source, last.source, false);
        }
        // One request may just be slow.
        let is_one_request =
            |of: &Failure| of.dialogue.reused_seconds.is_some() && !of.dialogue.halfway;
        symptom.is_weak = symptom.mostly(Failure::may_poll)
            || symptom.what == What::Established(Outcome::Stalled)
                && symptom.failed == 1
                && symptom.mostly(is_one_request);
        if symptom.rule == Rule::ConnectionsReset {
            symptom.is_weak =
                ended.rare.contains(&symptom.called) || symptom.mostly(Failure::may_be_message);
            // Only a firewall answers a dropped packet with a reset, in the server's name.
            symptom
                .dropped
                .take_if(|of| of.reason != DropReason::NetfilterDrop);
        }
        symptom.is_weak |= is_unsure(symptom);
    }
    symptoms.retain(|symptom| !has_client_left(symptom));
    symptoms.retain(|symptom| !is_unsure(symptom) || symptom.has_same_waits());
    symptoms
}

/// True if the server had closed the connection before the reset. A close right after an answer counts as `answered`, before
/// the next request is sent.
fn follows_close(event: &Failure) -> bool {
    match event.dialogue.ending {
        Some(Ending::Closed) => true,
        Some(Ending::Answered) => {
            event.is_interrupted && event.circumstances.closed_seconds.is_some()
        }
        _ => false,
    }
}

/// True if a server's last packets follow a client that has closed after its answers. A pod is removed right after its process.
fn has_client_left(symptom: &Symptom) -> bool {
    let is_done = |event: &Failure| {
        let dialogue = &event.dialogue;
        dialogue.ended_by == Some(Side::Client)
            && dialogue.ending.is_some_and(|ending| !ending.is_failure())
            && dialogue.answers > Some(1)
    };
    symptom.rule == Rule::SilentPeer
        && symptom.is_server_end
        && symptom.events.duration() < CLOSED_TOGETHER
        && symptom.mostly(is_done)
}

fn is_unsure(symptom: &Symptom) -> bool {
    symptom.mostly(|event| event.dialogue.unsure)
}

/// One event for each connection on which nothing comes back. Both ends may report it, and a client gives up on a silent
/// connection in the end.
fn stalled<'a>(evidence: &Evidence<'a>) -> Events<'a> {
    let rank = |event: &Failure| (event.is_of_server(), event.result != Some(Outcome::Silent));
    let stalled = evidence
        .events
        .only(|of| of.is_stalled() && !of.is_lost_fin() && !only_waits(evidence, of));
    let mut best: HashMap<Connection, &Failure> = HashMap::new();
    for &event in &stalled {
        let known = best.entry(event.connection()).or_insert(event);
        if rank(event) <= rank(known) {
            *known = event;
        }
    }
    stalled.only(|of| std::ptr::eq(of, best[&of.connection()]))
}

/// A pod shows on its own node if it does not read, or if its answer is lost. Without that, a call to it only waits, unless
/// its row has never waited so long. The server behind any other address is found only by following the route of a symptom.
fn only_waits(evidence: &Evidence, event: &Failure) -> bool {
    // The API server may not have named the pod yet.
    let is_known = |peer: &Peer| peer.pod.is_some() || peer.range_node.is_some();
    // A translated call may be masqueraded too. The node of a server that never took it then cannot name the client.
    let may_be_hidden = event.backend.is_some() && !event.dialogue.is_later();
    let is_inside = event.last_owner.is_some()
        || event.circumstances.via_proxy
        || event.peer.as_deref().is_some_and(is_known) && !may_be_hidden
        || event.destination.is_some_and(|to| to.ip().is_loopback());
    let past =
        (event.destination).and_then(|to| evidence.rows.past((&event.pod, Transport::Tcp, to)));
    event.may_poll()
        && is_inside
        && !past.is_some_and(|past| past.hangs)
        && !evidence.is_answer_resent(Some(event))
}
