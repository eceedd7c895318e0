//! Selects the connections that a server has closed or reset. TCP does not show whether the client's last data was a request,
//! or a message that needs no answer, so a few prove little.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::time::Duration;

use tracer_common::{ending::Ending, tcp::Outcome};
use tracer_model::{
    event::LONG_POLL,
    flow::{Flow, Side},
    rule::Rule,
};

use super::symptom::{Period, Symptom, What};
use crate::evidence::idle::{Idle, idle_at_close, met_nothing};
use crate::evidence::refusals::was_ending;
use crate::evidence::{Evidence, Failure, failure::total};
use crate::thresholds::{CLIENTS_STOPPED, CLOSED_TOGETHER, FEW, PATTERN, RESTART_GRACE};
use crate::words::{parse_time, seconds_between};

/// The clients' events, one for each connection.
#[derive(Default)]
pub(super) struct Ended<'a> {
    /// Oldest first.
    pub events: Vec<&'a Failure>,
    /// Servers that go on ending connections with a request, for longer than a restart takes.
    pub lasting: HashSet<Option<SocketAddr>>,
    /// Servers that end so few that only a question shows them.
    pub rare: HashSet<Option<SocketAddr>>,
}

/// True if the client lacks an answer. A subscriber's or publisher's last message may be long before the close.
fn is_interrupted(event: &Failure) -> bool {
    let dialogue = &event.dialogue;
    let is_old = event.waited >= Some(LONG_POLL) && dialogue.is_later() && !dialogue.expected;
    event.is_interrupted || dialogue.ending.is_some_and(Ending::is_ended_by_server) && !is_old
}

fn duration(events: &[&Failure]) -> f64 {
    let ends = events.first().zip(events.last());
    ends.map_or(0.0, |(first, last)| seconds_between(first.time, last.time))
}

impl<'a> Ended<'a> {
    pub fn of(evidence: &Evidence<'a>) -> Self {
        let mut servers: HashMap<Option<SocketAddr>, Vec<&Failure>> = HashMap::new();
        for &event in &evidence.ended {
            servers.entry(event.destination).or_default().push(event);
        }
        let mut ended = Self::default();
        for (called, events) in servers {
            let selected = ended.select(evidence, called, &events);
            ended.events.extend(selected);
        }
        ended.events.sort_by_key(|of| (of.time, of.source));
        ended
    }

    fn select(
        &mut self,
        evidence: &Evidence,
        called: Option<SocketAddr>,
        events: &[&'a Failure],
    ) -> Vec<&'a Failure> {
        let only = |holds: &dyn Fn(&Failure) -> bool| -> Vec<&'a Failure> {
            events.iter().copied().filter(|of| holds(of)).collect()
        };
        let interrupted = only(&is_interrupted);
        if total(&interrupted) >= FEW && duration(&interrupted) >= RESTART_GRACE {
            self.lasting.insert(called);
        }
        match called.and_then(|called| evidence.idle.get(&called)) {
            Some(Idle::Forgotten(_)) => return only(&|of| of.is_interrupted || met_nothing(of)),
            Some(Idle::Timeout(_)) => {
                let crossed = only(&|of| idle_at_close(of).is_some());
                self.rare
                    .extend((crossed.len() < PATTERN).then_some(called));
                return crossed;
            }
            None if self.lasting.contains(&called) => return interrupted,
            None => {}
        }
        let mut reasons: HashMap<Option<&str>, u64> = HashMap::new();
        for event in events.iter().filter(|of| of.reset_reason.is_some()) {
            *reasons.entry(event.reset_reason.as_deref()).or_default() += event.count;
        }
        let explained = only(&|of| reasons.get(&of.reset_reason.as_deref()) >= Some(&FEW));
        if !explained.is_empty() {
            return explained;
        }
        let few = only(&|of| {
            of.dialogue.ending.is_some_and(Ending::is_ended_by_server)
                && is_interrupted(of)
                && !was_ending(&evidence.counters, of)
        });
        // A server that shuts down ends its connections together, after it has answered others.
        if duration(&few) < CLOSED_TOGETHER && has_answered(evidence, called) {
            return Vec::new();
        }
        self.rare.insert(called);
        few
    }
}

fn flows<'a>(evidence: &Evidence<'a>) -> impl Iterator<Item = &'a Flow> {
    evidence.counters.snapshot.flows.iter().flatten()
}

fn has_answered(evidence: &Evidence, called: Option<SocketAddr>) -> bool {
    flows(evidence).any(|of| of.called() == called && of.traffic.count(Ending::Answered) > 0)
}

/// Clients that are not on this node, and all of whose connections a server of this node has ended without an answer. They
/// may be outside the cluster, where nobody else sees that.
pub(super) fn at_servers<'a>(evidence: &'a Evidence) -> Vec<Symptom<'a>> {
    let snapshot = evidence.counters.snapshot;
    let symptom = |flow: &'a Flow| {
        let traffic = &flow.traffic;
        let failed = (traffic.count(Ending::Closed)).saturating_add(traffic.count(Ending::Reset));
        let is_here = flow.last_owner.is_some() || flow.address.is_loopback();
        // One may be a scanner that speaks another protocol.
        if flow.side != Side::Server || is_here || failed < 2 || traffic.answers > 0 {
            return None;
        }
        let idle = Duration::try_from_secs_f64(traffic.idle_seconds).ok()?;
        let last = parse_time(&snapshot.time)?.checked_sub(idle)?;
        let (client, what) = ((flow.address, 0).into(), What::Established(Outcome::Closed));
        Some(Symptom {
            called: Some(client),
            server: Some(client),
            is_server_end: true,
            is_below_threshold: true,
            failed,
            period: Some(Period {
                first: last,
                last,
                is_over: traffic.idle_seconds >= CLIENTS_STOPPED,
            }),
            ..Symptom::new(what, Rule::ConnectionsReset, Some(&flow.pod))
        })
    };
    flows(evidence).filter_map(symptom).collect()
}
