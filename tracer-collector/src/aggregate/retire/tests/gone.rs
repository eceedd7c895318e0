//! Tests for pods and units that are gone, or recreated under the same name.

use super::*;
use crate::pods::Host;

#[test]
fn recreated_pod_keeps_its_totals_and_loses_its_old_keys() {
    made_anew(web);
}

/// For agents that cannot get a namespace's cookie, because they lack CAP_SYS_ADMIN.
#[test]
fn recreated_pod_known_only_by_inode_keeps_totals_and_loses_old_keys() {
    made_anew(|net_cookie| PodRecord {
        net_cookie: None,
        netns: Some(10 * net_cookie as u32),
        ..web(net_cookie)
    });
}

fn made_anew(web: impl Fn(u64) -> PodRecord) {
    let pods = Arc::new(Mutex::new(vec![web(5)]));
    let mut resolver = Resolver::with(vec![Box::new(Changing(pods.clone()))]);
    resolver.refresh(Ask::Regularly);
    let mut aggregate = Aggregate::new(ledger::GRACE, 10);
    let start = Instant::now();
    aggregate.update(reading(2), &resolver, start, 0);
    *pods.lock().unwrap() = vec![web(6)];
    assert!(resolver.refresh(Ask::Changed).is_some());
    let later = start + ledger::GRACE;
    // The key stays while the namespace has entries in the table, because they are counted under it.
    for walks in [2, 3] {
        aggregate.update(reading(walks), &resolver, start, 0);
        assert!(retire(&mut aggregate, &resolver, later).neigh.is_empty());
    }
    aggregate.update(reading(4), &resolver, start, 0);
    assert_eq!(retire(&mut aggregate, &resolver, later).neigh, [5]);
    let mut after = reading(4);
    after.neigh.remove(0);
    aggregate.update(after, &resolver, start, 1);
    let owners = &aggregate.figures().owners;
    let web = &owners[&Owner::new("shop", "web-0")];
    assert_eq!(web.neigh[0].created, 6);
}

#[test]
fn pod_recreated_during_downtime_keeps_totals_and_loses_old_keys() {
    let pods = Arc::new(Mutex::new(vec![web(5)]));
    let resolver = || {
        let mut resolver = Resolver::with(vec![Box::new(Changing(pods.clone()))]);
        resolver.refresh(Ask::Regularly);
        resolver
    };
    let mut aggregate = Aggregate::new(ledger::GRACE, 10);
    let start = Instant::now();
    aggregate.update(reading(2), &resolver(), start, 0);
    let bytes = rmp_serde::to_vec_named(&aggregate).unwrap();
    *pods.lock().unwrap() = vec![web(6)];

    let next: Aggregate = rmp_serde::from_slice(&bytes).unwrap();
    let mut next = next.restored(ledger::GRACE, 10);
    let resolver = resolver();
    next.update(reading(4), &resolver, start, 0);
    let idle = start + 2 * ledger::GRACE;
    assert_eq!(retire(&mut next, &resolver, idle).neigh, [5]);
    let mut after = reading(4);
    after.neigh.remove(0);
    next.update(after, &resolver, idle, 1);
    let owners = &next.figures().owners;
    assert_eq!(owners[&Owner::new("shop", "web-0")].neigh[0].created, 6);
}

#[test]
fn unattributed_key_is_kept_while_it_has_neighbour_entries() {
    let resolver = Resolver::with(Vec::new());
    let mut aggregate = Aggregate::new(ledger::GRACE, 10);
    let start = Instant::now();
    aggregate.update(reading(2), &resolver, start, 0);
    aggregate.update(reading(2), &resolver, start + ledger::HOLD, 1);
    let idle = start + 2 * ledger::GRACE;
    assert!(retire(&mut aggregate, &resolver, idle).neigh.is_empty());
    aggregate.update(reading(9), &resolver, idle, 2);
    assert_eq!(retire(&mut aggregate, &resolver, idle).neigh, [5]);
}

#[test]
fn deleted_pod_is_removed_even_if_its_keys_stay_active() {
    let pods = Arc::new(Mutex::new(vec![web(5), web(6)]));
    let mut resolver = Resolver::with(vec![Box::new(Changing(pods.clone()))]);
    resolver.refresh(Ask::Regularly);
    let mut aggregate = Aggregate::new(ledger::GRACE, 10);
    let start = Instant::now();
    let minute = |n: u32| start + Duration::from_mins(n.into());
    let mut busy = reading(2);
    aggregate.update(busy.clone(), &resolver, start, 0);
    pods.lock().unwrap().clear();
    resolver.refresh(Ask::Changed);
    let created = |aggregate: &Aggregate| {
        let owners = &aggregate.figures().owners;
        let web = owners.get(&Owner::new("shop", "web-0"));
        web.map(|web| web.neigh[0].created)
    };
    for n in 1..20 {
        busy.neigh[0].1.counts.created += 1;
        aggregate.update(busy.clone(), &resolver, minute(n), n.into());
        assert_eq!(created(&aggregate), Some(6 + u64::from(n)), "{n}");
        let left = retire(&mut aggregate, &resolver, minute(n)).neigh;
        assert_eq!(left, if n == 6 { vec![6] } else { vec![] }, "{n}");
        busy.neigh
            .retain(|(key, _)| !left.contains(&key.net_cookie));
    }
    aggregate.update(busy, &resolver, minute(24), 20);
    assert_eq!(retire(&mut aggregate, &resolver, minute(24)).neigh, [5]);
    aggregate.update(Reading::default(), &resolver, minute(24), 21);
    assert_eq!(created(&aggregate), None);
}

/// Otherwise, units that get a new name each time would use up the limit for pods.
#[test]
fn stopped_host_unit_is_removed_like_a_pod() {
    let record = |unit, net_cookie| PodRecord {
        net_cookie: Some(net_cookie),
        ..PodRecord::of(Owner::new("(host)", unit))
    };
    let pods = Arc::new(Mutex::new(vec![record("job-17", 5), record("(kernel)", 6)]));
    let mut resolver = Resolver::with(vec![Box::new(Changing(pods.clone()))]);
    resolver.refresh(Ask::Regularly);
    let mut aggregate = Aggregate::new(ledger::GRACE, 1);
    let start = Instant::now();
    aggregate.update(reading(2), &resolver, start, 0);
    pods.lock().unwrap().clear();
    resolver.refresh(Ask::Changed);
    let none = Reading::default;
    let units = |aggregate: &Aggregate| {
        let owners = aggregate.figures().owners.clone();
        owners
            .keys()
            .map(|o| o.pod().to_owned())
            .collect::<Vec<_>>()
    };
    for (after, there) in [(0, 2), (1, 2), (2, 1)] {
        let now = start + after * ledger::GRACE;
        aggregate.update(none(), &resolver, now, after.into());
        assert_eq!(units(&aggregate).len(), there, "{after}");
        retire(&mut aggregate, &resolver, now);
    }
    assert_eq!(units(&aggregate), ["(kernel)"]);
    assert!(aggregate.admitted.is_empty());
}

#[test]
fn idle_host_unit_keeps_its_figures_until_its_cgroup_is_gone() {
    const HOST: u64 = 1;
    let cgroups = [(THERE, "/system.slice/sshd.service")];
    let mut resolver = Resolver::with(Vec::new()).knowing(&cgroups);
    resolver.set_host(Host::Cookie(HOST));
    let mut idle = of_socket(THERE, HOST);
    idle.dns[0].1.counts.queries = 4;
    let queries = |aggregate: &Aggregate| {
        let owners = &aggregate.figures().owners;
        let sshd = owners.get(&Owner::host_unit("sshd.service"));
        sshd.map(|sshd| sshd.dns.queries)
    };
    let mut aggregate = Aggregate::new(ledger::GRACE, 10);
    let start = Instant::now();
    for after in 0..4_u32 {
        let now = start + after * ledger::GRACE;
        aggregate.update(idle.clone(), &resolver, now, after.into());
        assert_eq!(queries(&aggregate), Some(4), "{after}");
        let removed = retire(&mut aggregate, &resolver, now).others;
        assert!(removed.is_empty(), "{after}: {removed:?}");
    }
    let resolver = resolver.knowing(&[]);
    for after in 4..7_u32 {
        let now = start + after * ledger::GRACE;
        retire(&mut aggregate, &resolver, now);
        aggregate.update(Reading::default(), &resolver, now, after.into());
    }
    assert_eq!(queries(&aggregate), None);
}

#[test]
fn portless_receive_drops_count_from_zero_when_their_key_returns() {
    let pods = Arc::new(Mutex::new(vec![web(5)]));
    let mut resolver = Resolver::with(vec![Box::new(Changing(pods))]);
    resolver.refresh(Ask::Regularly);
    let mut aggregate = Aggregate::new(ledger::GRACE, 10);
    let start = Instant::now();
    let lost = |portless| {
        let key = ReceiverKey {
            cgroup_id: u64::MAX, // no such cgroup exists
            net_cookie: 5,
            ..ReceiverKey::default()
        };
        let value = drops::ReceiverValue {
            dropped: portless,
            portless,
            ..drops::ReceiverValue::default()
        };
        Reading {
            receive_drops: vec![(key, value)],
            ..Reading::default()
        }
    };
    aggregate.update(lost(5), &resolver, start, 0);
    let idle = start + ledger::GRACE;
    assert_eq!(retire(&mut aggregate, &resolver, idle).receivers.len(), 1);
    aggregate.update(lost(8), &resolver, idle, 1);
    let owners = &aggregate.figures().owners;
    let web = &owners[&Owner::new("shop", "web-0")];
    assert_eq!(web.receive_drops, [(None, 13)].into_iter().collect());
}
