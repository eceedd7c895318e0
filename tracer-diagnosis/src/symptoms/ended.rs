//! Selects the connections that a server has closed or reset. TCP does not show whether the client's last data was a request,
//! or a message that needs no answer, so a few prove little.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;

use crate::evidence::idle::{Idle, idle_at_close, met_nothing};
use crate::evidence::refusals::was_ending;
use crate::evidence::{Events, Evidence, Failure};
use crate::thresholds::{FEW, PATTERN, RESTART_GRACE};

/// The clients' events, one for each connection.
#[derive(Default)]
pub(super) struct Ended<'a> {
    /// Oldest first.
    pub events: Events<'a>,
    /// Servers that end only a few.
    pub rare: HashSet<Option<SocketAddr>>,
}

impl<'a> Ended<'a> {
    pub fn of(evidence: &Evidence<'a>) -> Self {
        let mut servers: HashMap<Option<SocketAddr>, Events> = HashMap::new();
        for &event in &evidence.ended {
            servers.entry(event.destination).or_default().push(event);
        }
        let mut ended = Self::default();
        for (called, events) in servers {
            let selected = ended.select(evidence, called, &events);
            selected.iter().for_each(|of| ended.events.push(of));
        }
        ended.events = ended.events.sorted();
        ended
    }

    fn select(
        &mut self,
        evidence: &Evidence,
        called: Option<SocketAddr>,
        events: &Events<'a>,
    ) -> Events<'a> {
        let resetting = servers_that_reset_in_use(evidence, events);
        let in_use = |event: &Failure| {
            event.is_reset_in_use() && resetting.contains(&(&*event.pod, event.server()))
        };
        let interrupted =
            events.only(|of| of.lacks_answer() && !of.may_be_idle_close() || in_use(of));
        let lasts = interrupted.total() >= FEW && interrupted.duration() >= RESTART_GRACE;
        match called.and_then(|called| evidence.idle.get(&called)) {
            Some(Idle::Forgotten(_)) => {
                return events.only(|of| of.is_interrupted || met_nothing(of));
            }
            Some(Idle::Timeout(_)) => {
                let crossed = events.only(|of| idle_at_close(of).is_some());
                self.rare
                    .extend((crossed.total() < PATTERN as u64).then_some(called));
                return crossed;
            }
            None if lasts => return interrupted,
            None if !resetting.is_empty() => {
                self.rare.insert(called);
                return interrupted;
            }
            None => {}
        }
        let mut reasons: HashMap<Option<&str>, u64> = HashMap::new();
        for event in events.iter().filter(|of| of.rare.reset_reason.is_some()) {
            *reasons
                .entry(event.rare.reset_reason.as_deref())
                .or_default() += event.count;
        }
        let explained =
            events.only(|of| reasons.get(&of.rare.reset_reason.as_deref()) >= Some(&FEW));
        if !explained.is_empty() {
            return explained;
        }
        self.rare.insert(called);
        events.only(Failure::lacks_answer)
    }
}

/// The servers that reset connections in use again and again, each with a client. One that shuts down does so only once. One that checks its idle
/// timeout only now and then resets a few early, and most late.
fn servers_that_reset_in_use<'a>(
    evidence: &Evidence,
    events: &Events<'a>,
) -> HashSet<(&'a str, Option<SocketAddr>)> {
    let mut servers: HashMap<_, Events> = HashMap::new();
    for &event in events
        .iter()
        .filter(|event| !event.lacks_answer() && !was_ending(&evidence.counters, event))
    {
        servers
            .entry((&*event.pod, event.server()))
            .or_default()
            .push(event);
    }
    servers.retain(|_, all| {
        all.mostly(Failure::is_reset_in_use)
            && all.only(Failure::is_reset_in_use).duration() >= RESTART_GRACE
    });
    servers.into_keys().collect()
}
