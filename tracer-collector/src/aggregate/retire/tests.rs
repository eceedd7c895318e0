use std::{sync::Mutex, time::Duration};

use tracer_common::{AF_INET, dns, tcp};

use super::*;
use crate::{
    aggregate::{tests as counters, tests::Changing},
    bpf::{address, maps::Reading},
    pods::{Ask, PodRecord, PodSource},
};

mod gone;
mod reasons;

/// A pod of a StatefulSet, in this namespace.
fn web(net_cookie: u64) -> PodRecord {
    PodRecord {
        net_cookie: Some(net_cookie),
        ..PodRecord::of(Owner::new("shop", "web-0"))
    }
}

/// Records the removed keys. Nothing was counted since the last reading.
#[derive(Default)]
struct Out {
    neigh: Vec<u64>,
    receivers: Vec<ReceiverKey>,
    others: Vec<&'static str>,
}

impl DeleteKeys for Out {
    fn neigh(&mut self, key: &neigh::Key) -> Deletion<neigh::Value> {
        if key.family == u32::from(AF_INET) {
            self.neigh.push(key.net_cookie);
        }
        Deletion::NotFound
    }

    fn forwarded(&mut self, _: &neigh::ForwardedKey) -> Deletion<neigh::Value> {
        self.others.push("forwarded");
        Deletion::NotFound
    }

    fn dns(&mut self, _: &dns::Key) -> Deletion<dns::Value> {
        self.others.push("dns");
        Deletion::NotFound
    }

    fn receiver(&mut self, key: &ReceiverKey) -> Deletion<ReceiverValue> {
        self.receivers.push(*key);
        Deletion::NotFound
    }

    fn drops(&mut self, _: &drops::Key) -> Deletion<drops::Value> {
        self.others.push("drops");
        Deletion::NotFound
    }

    fn tcp(&mut self, _: &tcp::Key) -> Deletion<tcp::Value> {
        self.others.push("tcp");
        Deletion::NotFound
    }
}

fn retire(aggregate: &mut Aggregate, resolver: &Resolver, now: Instant) -> Out {
    let mut out = Out::default();
    aggregate.retire(resolver, now, &mut out);
    out
}

/// A reading after `walks` walks of the table. Only the first two walks found entries of the first namespace.
fn reading(walks: u32) -> Reading {
    let key = |net_cookie| neigh::Key {
        net_cookie,
        ..neigh::Key::rest(AF_INET)
    };
    let value = |netns, generation: u32| neigh::Value {
        counts: neigh::Counts {
            created: 3,
            ..neigh::Counts::default()
        },
        live: 1,
        live_generation: generation,
        netns,
        ..neigh::Value::default()
    };
    let mut reading = Reading {
        neigh: vec![
            (key(5), value(50, walks.min(2))),
            (key(6), value(60, walks)),
        ],
        ..Reading::default()
    };
    reading.walks[0].generation = walks;
    reading
}

#[test]
fn outdated_attempts_are_removed_even_if_unattributed() {
    let destination = tcp::Destination {
        address: [1, 0, 0, 0],
        net_cookie: 0,
        family: AF_INET,
        port: 80,
        _pad: 0,
    };
    let attempt = |answered| {
        let key = tcp::AttemptsKey {
            client: tcp::Key::default(),
            destination,
            answered,
        };
        let first = tcp::AttemptsValue {
            failed: 1,
            first_ns: 1,
        };
        (key, first)
    };
    let many = CROWDED_ATTEMPTS as u64;
    let now_ns = u64::try_from(monotonic().as_nanos()).unwrap();
    let value = tcp::DestinationValue {
        answered: many,
        last_failed_ns: now_ns,
        ..tcp::DestinationValue::default()
    };
    let reading = Reading {
        attempts: (0..many).map(attempt).collect(),
        destinations: vec![(destination, value)],
        ..Reading::default()
    };
    let resolver = Resolver::with(vec![Box::new(Unheard)]);
    let mut aggregate = Aggregate::new(ledger::GRACE, 10);
    let start = Instant::now();
    aggregate.update(reading, &resolver, start, 0);
    assert!(aggregate.is_crowded_by_attempts());
    retire(&mut aggregate, &resolver, start);
    let over = aggregate.retire_attempts();
    assert_eq!(over.attempts.len(), CROWDED_ATTEMPTS);
}

/// A pod source that has not answered yet.
struct Unheard;

impl PodSource for Unheard {
    fn name(&self) -> &'static str {
        "unheard"
    }

    fn pods(&mut self, _addresses: bool) -> anyhow::Result<Vec<PodRecord>> {
        anyhow::bail!("not yet")
    }
}

#[test]
fn idle_ports_are_removed_when_one_pod_fills_the_map() {
    let owner = ReceiverKey {
        net_cookie: 5,
        cgroup_id: 9,
        ..ReceiverKey::default()
    };
    let lost = drops::ReceiverValue {
        dropped: 1,
        ..drops::ReceiverValue::default()
    };
    let port = |port| (ReceiverKey { port, ..owner }, lost);
    let reading = Reading {
        receive_drops: vec![(owner, lost)],
        receive_ports: (1..=CROWDED as u16).map(port).collect(),
        ..Reading::default()
    };
    let pods = Arc::new(Mutex::new(vec![web(5)]));
    let mut resolver = Resolver::with(vec![Box::new(Changing(pods))]);
    resolver.refresh(Ask::Regularly);
    let mut aggregate = Aggregate::new(ledger::GRACE, 10);
    let start = Instant::now();
    aggregate.update(reading.clone(), &resolver, start, 0);
    assert!(
        retire(&mut aggregate, &resolver, start)
            .receivers
            .is_empty()
    );
    let idle = start + ledger::CROWDED_GRACE;
    aggregate.update(reading, &resolver, idle, 120);
    assert_eq!(
        retire(&mut aggregate, &resolver, idle).receivers.len(),
        CROWDED + 1
    );
}

#[test]
fn keys_are_removed_a_grace_period_after_their_pod() {
    let source = [10, 0, 0, 1].into();
    let with_address = PodRecord {
        addresses: vec![source],
        ..web(5)
    };
    let pods = Arc::new(Mutex::new(vec![with_address, web(6)]));
    let mut resolver = Resolver::with(vec![Box::new(Changing(pods.clone()))]);
    resolver.refresh(Ask::Regularly);
    let mut aggregate = Aggregate::new(ledger::GRACE, 10);
    let start = Instant::now();
    let mut reading = reading(2);
    let forwarded = neigh::ForwardedKey {
        source: address::words(source),
        net_cookie: 1,
        sender: 0,
        family: AF_INET.into(),
        source_family: AF_INET.into(),
    };
    reading.forwarded = vec![(forwarded, neigh::Value::default())];
    aggregate.update(reading, &resolver, start, 0);
    let mut left = |resolver: &Resolver, after: u32| {
        let now = start + after * ledger::GRACE;
        let out = retire(&mut aggregate, resolver, now);
        out.neigh.len() + out.others.len()
    };
    assert_eq!([0, 1, 2].map(|after| left(&resolver, after)), [0; 3]);
    pods.lock().unwrap().clear();
    resolver.refresh(Ask::Changed);
    assert_eq!([3, 4].map(|after| left(&resolver, after)), [0, 3]);
}

/// Cgroups that exist: one without an owner, and one of a pod.
const THERE: u64 = 9;
const PODS: u64 = 10;

/// A reading with one key in each map that counts by a socket's owner.
fn of_socket(cgroup_id: u64, net_cookie: u64) -> Reading {
    let client = dns::Key {
        cgroup_id,
        net_cookie,
    };
    let receiver = ReceiverKey {
        cgroup_id,
        net_cookie,
        ..ReceiverKey::default()
    };
    let dropped = drops::Key {
        cgroup_id,
        net_cookie,
        ..drops::Key::default()
    };
    Reading {
        dns: vec![(client, dns::Value::default())],
        receive_drops: vec![(receiver, ReceiverValue::default())],
        tcp: vec![(client, tcp::Value::default())],
        ..of_packet(dropped)
    }
}

fn of_packet(key: drops::Key) -> Reading {
    let key = drops::Key { reason: 7, ..key };
    Reading {
        drops: vec![(key, drops::Value::default())],
        ..Reading::default()
    }
}

/// A reading for forwarded packets that were refused a neighbour entry. 1 is the node's namespace.
fn of_forwarded(source: [u8; 4], sender: u64) -> Reading {
    let key = neigh::ForwardedKey {
        source: address::words(source.into()),
        net_cookie: 1,
        sender,
        family: AF_INET.into(),
        source_family: AF_INET.into(),
    };
    Reading {
        forwarded: vec![(key, neigh::Value::default())],
        ..Reading::default()
    }
}

/// Returns the final counts of deleted keys, because the kernel counts until a key is removed.
struct Last {
    reading: Reading,
    stays: bool,
}

impl Last {
    fn of<K: PartialEq, V: Copy>(&self, all: &[(K, V)], key: &K) -> Deletion<V> {
        match all.iter().find(|(k, _)| k == key) {
            _ if self.stays => Deletion::Failed,
            Some((_, last)) => Deletion::Done(*last),
            None => Deletion::NotFound,
        }
    }
}

impl DeleteKeys for Last {
    fn neigh(&mut self, key: &neigh::Key) -> Deletion<neigh::Value> {
        self.of(&self.reading.neigh, key)
    }

    fn forwarded(&mut self, key: &neigh::ForwardedKey) -> Deletion<neigh::Value> {
        self.of(&self.reading.forwarded, key)
    }

    fn dns(&mut self, key: &dns::Key) -> Deletion<dns::Value> {
        self.of(&self.reading.dns, key)
    }

    fn receiver(&mut self, key: &ReceiverKey) -> Deletion<ReceiverValue> {
        let all = if key.port == 0 {
            &self.reading.receive_drops
        } else {
            &self.reading.receive_ports
        };
        self.of(all, key)
    }

    fn drops(&mut self, key: &drops::Key) -> Deletion<drops::Value> {
        self.of(&self.reading.drops, key)
    }

    fn tcp(&mut self, key: &tcp::Key) -> Deletion<tcp::Value> {
        self.of(&self.reading.tcp, key)
    }
}

#[test]
fn counts_up_to_key_removal_go_to_the_owner() {
    let counted = |n| {
        let mut reading = counters::counted(counters::WEB, counters::WEBS, n);
        reading.forwarded[0].0.sender = counters::WEB;
        reading.drops[2].0.sender = counters::WEB;
        reading
    };
    let web = |net_cookie| PodRecord {
        net_cookie: Some(net_cookie),
        addresses: vec![counters::WEBS.into()],
        ..PodRecord::of(counters::web())
    };
    for stays in [false, true] {
        let pods = Arc::new(Mutex::new(vec![web(counters::WEB)]));
        let mut resolver = Resolver::with(vec![Box::new(Changing(pods.clone()))]);
        resolver.refresh(Ask::Addresses);
        let mut aggregate = Aggregate::new(ledger::GRACE, 10);
        let start = Instant::now();
        aggregate.update(counted(100), &resolver, start, 0);
        // The pod is recreated, and its old namespace counts a little more.
        *pods.lock().unwrap() = vec![web(99)];
        resolver.refresh(Ask::Changed);
        let idle = start + ledger::GRACE;
        let reading = counted(200);
        aggregate.retire(&resolver, idle, &mut Last { reading, stays });
        let next = if stays { counted(200) } else { counted(30) };
        aggregate.update(next, &resolver, idle, 1);
        let figures = &aggregate.figures().owners[&counters::web()];
        if stays {
            counters::assert_is(figures, 200);
        } else {
            assert_eq!(figures.dns.queries, 204 + 34);
            assert_eq!(figures.tcp.results[0], 205 + 35);
            assert_eq!(figures.neigh[0].table_full, (201 + 203) + (31 + 33));
            assert_eq!(figures.neigh[1].created, 201 + 31);
            let by_reason = [(2, (207 + 209) + (37 + 39)), (3, 208 + 38)];
            assert_eq!(figures.drops, by_reason.into_iter().collect());
            let by_port = [(None, 200 + 30), (Some(53), 6 + 6)];
            assert_eq!(figures.receive_drops, by_port.into_iter().collect());
        }
    }
}

#[test]
fn idle_keys_are_removed_sooner_from_a_crowded_map() {
    let cgroups: Vec<_> = (1..=CROWDED as u64).map(|id| (id, "/there")).collect();
    let pods = Arc::new(Mutex::new(vec![web(5)]));
    let mut resolver = Resolver::with(vec![Box::new(Changing(pods))]).knowing(&cgroups);
    resolver.refresh(Ask::Regularly);
    let crowd = |add_keys: fn(&mut Reading, Reading), n: usize| {
        let mut crowd = Reading::default();
        for (id, _) in &cgroups[..n] {
            let mut one = of_socket(*id, 5);
            one.forwarded = of_forwarded([0; 4], 5).forwarded;
            one.forwarded[0].0.net_cookie = *id;
            add_keys(&mut crowd, one);
        }
        crowd
    };
    let kinds: [fn(&mut Reading, Reading); 5] = [
        |crowd, one| crowd.dns.extend(one.dns),
        |crowd, one| crowd.tcp.extend(one.tcp),
        |crowd, one| crowd.drops.extend(one.drops),
        |crowd, one| crowd.receive_drops.extend(one.receive_drops),
        |crowd, one| crowd.forwarded.extend(one.forwarded),
    ];
    for (kind, add_keys) in kinds.into_iter().enumerate() {
        for n in [CROWDED - 1, CROWDED] {
            let mut aggregate = Aggregate::new(ledger::GRACE, 10);
            let start = Instant::now();
            aggregate.update(crowd(add_keys, n), &resolver, start, 0);
            let mut left = |after| {
                let out = retire(&mut aggregate, &resolver, start + after);
                out.others.len() + out.receivers.len()
            };
            assert_eq!(left(ledger::CROWDED_GRACE / 2), 0, "{kind}");
            let all = if n == CROWDED { n } else { 0 };
            assert_eq!(left(ledger::CROWDED_GRACE), all, "{kind}");
        }
    }
}

#[test]
fn attempts_are_kept_while_their_client_exists() {
    let client = tcp::Key {
        cgroup_id: 9,
        net_cookie: 5,
    };
    let destination = tcp::Destination::default();
    let key = tcp::AttemptsKey {
        client,
        destination,
        answered: 0,
    };
    let failed = tcp::AttemptsValue {
        failed: 3,
        first_ns: 1,
    };
    let reading = Reading {
        tcp: vec![(client, tcp::Value::default())],
        attempts: vec![(key, failed)],
        destinations: vec![(destination, tcp::DestinationValue::default())],
        ..Reading::default()
    };
    let pods = Arc::new(Mutex::new(vec![web(5)]));
    let mut resolver = Resolver::with(vec![Box::new(Changing(pods))]);
    resolver.refresh(Ask::Regularly);
    let mut aggregate = Aggregate::new(ledger::GRACE, 10);
    aggregate.update(reading, &resolver, Instant::now(), 0);
    assert_eq!(aggregate.figures().dead_endpoints.len(), 1);
    assert!(!aggregate.is_crowded_by_attempts());
    assert!(aggregate.retire_attempts().attempts.is_empty());
}
