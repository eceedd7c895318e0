//! The seeds of the corpus that are made from tracer's own types.

use std::time::{Duration, Instant, SystemTime};

use tracer_common::{AF_INET, dns, event, neigh, tcp};

use crate::{
    aggregate::{Aggregate, peers::PeerCounts},
    bpf::maps::Reading,
    engine::memory::Written,
    pods::{GoneAddresses, Resolver},
};

/// One record of each kind, and of other lengths.
pub fn records() -> Vec<(String, Vec<u8>)> {
    let name = b"\x03api\x05local\0\0\x1c\0\x01";
    (event::KIND_NEIGHBOUR_OVERFLOW..=event::KIND_CONNECT_FAILURE)
        .map(|kind| {
            let rest = (0..600).map(|at: usize| name[at % name.len()]);
            let head = [kind.to_ne_bytes(), event::VERSION.to_ne_bytes()].concat();
            let bytes = head.into_iter().chain(rest).collect();
            (format!("kind-{kind}"), bytes)
        })
        .collect()
}

/// The saved state of an agent that has counted some events of each kind.
pub fn memory() -> Vec<u8> {
    let mut aggregate = Aggregate::new(Duration::from_mins(1), 10);
    let now = Instant::now();
    let dns = dns::Key {
        cgroup_id: 7,
        net_cookie: 5,
    };
    let tcp = tcp::Key {
        cgroup_id: 7,
        net_cookie: 5,
    };
    let mut reading = Reading::default();
    let key = neigh::Key {
        net_cookie: 5,
        family: AF_INET.into(),
        _pad: 0,
    };
    let mut value = neigh::Value::default();
    value.counts.created = 3;
    reading.neigh.push((key, value));
    let mut value = dns::Value::default();
    value.counts.queries = 4;
    reading.dns.push((dns, value));
    let mut value = tcp::Value::default();
    value.counts.results[1] = 2;
    reading.tcp.push((tcp, value));
    let resolver = Resolver::with(Vec::new());
    aggregate.update(reading.clone(), &resolver, now, 1);
    aggregate.update(reading, &resolver, now + crate::aggregate::ledger::HOLD, 31);
    let written = Written {
        names: &crate::export::report::NameCounts::default(),
        since: SystemTime::UNIX_EPOCH + Duration::from_hours(1),
        epoch: now,
        highest: [5, 7],
        pressures: Default::default(),
        aggregate: &aggregate,
        peers: &PeerCounts::default(),
        gone: &GoneAddresses::default(),
        pods: Vec::new(),
    };
    written.to_bytes().unwrap()
}
