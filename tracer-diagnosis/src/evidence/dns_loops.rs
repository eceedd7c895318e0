//! DNS servers of this node that forward queries to themselves.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tracer_model::event::Kind;

use super::counters::Counters;
use super::events::Events;
use super::failure::Failure;
use crate::thresholds::{DNS_LOOP_ROUNDS, PATTERN};

/// By pod: the address to which it forwards.
pub fn find<'a>(counters: &Counters, events: &Events<'a>) -> BTreeMap<&'a str, SocketAddr> {
    let mut questions: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for event in events
        .iter()
        .filter(|of| of.kind == Kind::DnsFailure && reaches_itself(of))
    {
        let waited = Duration::try_from_secs_f64(event.waited.unwrap_or_default()).ok();
        let began = waited.and_then(|waited| event.time.checked_sub(waited));
        let question = (event.pod.as_str(), event.pid, &event.name, &event.name_type);
        questions
            .entry(question)
            .or_default()
            .extend(began.zip(event.destination));
    }
    let mut loops = BTreeMap::new();
    for ((pod, ..), mut rounds) in questions {
        rounds.sort_unstable();
        let is_quick = |of: &&[(std::time::SystemTime, SocketAddr)]| {
            of[PATTERN - 1]
                .0
                .duration_since(of[0].0)
                .is_ok_and(|took| took <= DNS_LOOP_ROUNDS)
        };
        let serves = counters
            .figures(Some(pod))
            .is_some_and(|of| of.dns.received >= PATTERN as u64);
        if let Some(rounds) = rounds.windows(PATTERN).rfind(is_quick).filter(|_| serves) {
            loops.insert(pod, rounds[PATTERN - 1].1);
        }
    }
    loops
}

/// True if a lookup is known to reach the process that sent it. An application that asks a cache in its own pod is not.
fn reaches_itself(lookup: &Failure) -> bool {
    let is_loopback = lookup
        .destination
        .is_some_and(|to| to.ip().to_canonical().is_loopback());
    let is_own = lookup.owner() == Some(&lookup.pod);
    // CoreDNS asks itself for this type when it starts, and exits before it answers if the query comes back.
    let is_probe = lookup.name_type.as_deref() == Some("HINFO");
    lookup.asks_itself || is_own && lookup.backend.is_some() || is_probe && (is_loopback || is_own)
}
