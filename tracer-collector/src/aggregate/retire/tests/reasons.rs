//! Tests each reason for removing the keys of sockets and packets.

use super::*;

/// The maps from which long-idle keys are removed after the pods have changed from `before` to `after`.
fn leaves(reading: &Reading, before: &[PodRecord], after: &[PodRecord]) -> Vec<&'static str> {
    let pods = Arc::new(Mutex::new(before.to_vec()));
    let mut resolver = Resolver::with(vec![Box::new(Changing(pods.clone()))])
        .knowing(&[(THERE, "/there"), (PODS, "/pod/c1")]);
    resolver.refresh(Ask::Addresses);
    let mut aggregate = Aggregate::new(ledger::GRACE, 10);
    let start = Instant::now();
    aggregate.update(reading.clone(), &resolver, start, 0);
    *pods.lock().unwrap() = after.to_vec();
    resolver.refresh(Ask::Changed);
    retire(&mut aggregate, &resolver, start);
    let held = start + ledger::HOLD;
    aggregate.update(reading.clone(), &resolver, held, 30);
    let out = retire(&mut aggregate, &resolver, held + ledger::GRACE);
    let receivers = out.receivers.iter().map(|_| "receiver");
    receivers.chain(out.others).collect()
}

#[test]
fn each_condition_alone_removes_a_socket_key() {
    const ALL: [&str; 4] = ["receiver", "dns", "drops", "tcp"];
    let by_cgroup = PodRecord {
        cgroup: Some("/pod".to_owned()),
        ..web(6)
    };
    let stays: [&str; 0] = [];
    let alive = [web(5)];
    assert_eq!(leaves(&of_socket(THERE, 5), &alive, &alive), stays);
    let gone = [];
    assert_eq!(leaves(&of_socket(THERE, 5), &alive, &[web(6)]), ALL);
    assert_eq!(leaves(&of_socket(u64::MAX, 5), &alive, &alive), ALL);
    assert_eq!(leaves(&of_socket(THERE, 7), &alive, &alive), ALL);
    let alive = [by_cgroup];
    assert_eq!(leaves(&of_socket(PODS, 7), &alive, &alive), stays);
    assert_eq!(leaves(&of_socket(PODS, 7), &alive, &gone), ALL);
    // The overflow keys.
    assert_eq!(leaves(&of_socket(0, 0), &alive, &gone), stays);
}

#[test]
fn each_condition_alone_removes_a_packet_key() {
    const WEBS: [u8; 4] = [10, 0, 0, 1];
    let at = |net_cookie| PodRecord {
        addresses: vec![WEBS.into()],
        ..web(net_cookie)
    };
    let dropped = |net_cookie, address: [u8; 4], sender| {
        of_packet(drops::Key {
            net_cookie,
            sender,
            address: address::words(address.into()),
            family: AF_INET,
            ..drops::Key::default()
        })
    };
    let stays: [&str; 0] = [];
    let (alive, anew, gone) = ([at(5)], [at(6)], []);
    for (packet, name) in [
        (
            &(|address, sender| dropped(1, address, sender)) as &dyn Fn(_, _) -> _,
            "drops",
        ),
        (&of_forwarded, "forwarded"),
    ] {
        assert_eq!(leaves(&packet(WEBS, 0), &alive, &alive), stays, "{name}");
        assert_eq!(leaves(&packet(WEBS, 0), &alive, &anew), stays, "{name}");
        assert_eq!(leaves(&packet(WEBS, 5), &alive, &alive), stays, "{name}");
        assert_eq!(leaves(&packet(WEBS, 5), &alive, &anew), [name]);
        assert_eq!(leaves(&packet(WEBS, 0), &alive, &gone), [name]);
        assert_eq!(leaves(&packet([10, 0, 0, 7], 0), &alive, &alive), [name]);
    }
    let in_the_pod = dropped(5, WEBS, 0);
    assert_eq!(leaves(&in_the_pod, &alive, &alive), stays);
    assert_eq!(leaves(&in_the_pod, &alive, &anew), ["drops"]);
}
