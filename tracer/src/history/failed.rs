//! What has newly failed in each row. Calls come from the table of calls. The rest comes from the kernel's counters, or else
//! from events.

use std::{collections::HashMap, net::SocketAddr, time::SystemTime};

use tracer_collector::aggregate::past::{self, Called, FailedCalls};
use tracer_diagnosis::{
    evidence::Evidence,
    symptoms::Symptom,
    timeline::totals::{CONNECTS_FAILED, LOOKUPS_FAILED, REQUESTS_FAILED, SERVED_FAILED},
};
use tracer_model::{flow::Side, past::Transport};

use super::rows::{self, Peer, Row, UNRESOLVED};

/// Seconds for which a counter or an event may outlast the window.
const MARGIN: f64 = 15.0;

/// Failures that are reported once.
#[derive(Clone, Debug)]
pub struct Failed {
    pub row: Row,
    /// That of the pod, if it is known.
    pub uid: Option<String>,
    pub count: u64,
}

/// The calls that the table has booked. `has_all`: see [`rows::is_in_table`].
pub fn of_table(calls: FailedCalls, has_all: bool) -> Vec<Failed> {
    let mut all = Vec::new();
    for ((pod, uid), counts) in calls.0 {
        for (called, count) in counts {
            let (words, peer) = match called {
                Called::Name(name) if name.is_empty() => (UNRESOLVED, Peer::Others),
                Called::Name(name) => (UNRESOLVED, Peer::Name(name)),
                _ if !has_all => continue,
                Called::Connects(at) => (CONNECTS_FAILED, Peer::address(at, false)),
                Called::Row(past::Peer::Socket {
                    side,
                    transport,
                    at,
                    via_proxy,
                }) => match (transport, side) {
                    (Transport::Dns, _) => (LOOKUPS_FAILED, Peer::address(at, false)),
                    (Transport::Tcp, Side::Client) => {
                        (REQUESTS_FAILED, Peer::address(at, via_proxy))
                    }
                    // The symptoms of a server have only the address of the client.
                    (Transport::Tcp, Side::Server) => {
                        (SERVED_FAILED, Peer::address((at.ip(), 0).into(), false))
                    }
                    // A finding has datagrams as dropped packets.
                    (Transport::Udp, _) => continue,
                },
                Called::Row(past::Peer::Name(_)) => continue,
            };
            let (pod, uid) = (pod.clone(), uid.clone());
            let row = Row { pod, words, peer };
            all.push(Failed { row, uid, count });
        }
    }
    all
}

/// Follows the failures that the table lacks from one look to the next.
#[derive(Debug, Default)]
pub struct Growth {
    /// The value and the last failure of each counter, by its row, its signal and its cause.
    counters: HashMap<(Row, [&'static str; 2]), (u64, SystemTime)>,
    /// The last event between each source and destination.
    events: HashMap<[Option<SocketAddr>; 2], SystemTime>,
}

impl Growth {
    /// What these symptoms have that those of the earlier looks lacked.
    pub fn of<'a>(
        &mut self,
        evidence: &Evidence<'a>,
        symptoms: impl Iterator<Item = &'a Symptom<'a>>,
    ) -> Vec<Failed> {
        let counters = &evidence.counters;
        let is_recent =
            |last: SystemTime| counters.age(last) <= counters.snapshot.window_seconds + MARGIN;
        self.counters.retain(|_, (_, last)| is_recent(*last));
        self.events.retain(|_, last| is_recent(*last));
        let (before, mut all) = (self.events.clone(), Vec::new());
        for symptom in symptoms.filter(|symptom| !rows::is_in_table(evidence, symptom)) {
            let Some(mut row) = rows::of_others(symptom) else {
                continue;
            };
            let mut count = 0;
            if let Some(kind) = symptom.counted() {
                let of_node = || counters.episode(None, kind);
                let episode = rows::is_of_node(symptom).then(of_node);
                let Some(episode) = episode.unwrap_or(symptom.episode) else {
                    continue;
                };
                let key = (row.clone(), [kind.signal().name(), kind.cause().name()]);
                // A counter that is new, or has begun anew, may have an earlier fault before the window.
                let known = self.counters.insert(key, (episode.failed, *episode.last));
                let growth = known.and_then(|(known, _)| episode.failed.checked_sub(known));
                count = growth.unwrap_or(episode.recent_failed);
            } else {
                row.peer = (symptom.server).map_or(Peer::Others, |at| Peer::address(at, false));
                // An open connection is reported again and again.
                let events = symptom.events.iter();
                for event in events.filter(|event| !event.is_open() && is_recent(event.time)) {
                    let ends = [event.source, event.destination];
                    if before.get(&ends) < Some(&event.time) {
                        count += event.count;
                    }
                    let last = self.events.entry(ends).or_insert(event.time);
                    *last = event.time.max(*last);
                }
            }
            all.extend((count > 0).then_some(Failed {
                row,
                uid: None,
                count,
            }));
        }
        all
    }
}
