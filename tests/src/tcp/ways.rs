//! Makes connects that end in every possible way, and checks that the client sees the planned result.

use std::net::SocketAddr;
use std::time::Duration;

use super::client::{Ended, Tally, run};
use super::kernel::Statistics;
use super::scene::{CLOSED, DROPPED, OPEN, PATIENCE, RESET, ROUTES, Scene, by_all_means, routed};
use super::truth::POD_CONNECTS;
use crate::neigh::Family;
use crate::netns::Pod;
use crate::wait::patient;

/// At this rate, all connects of a group begin at almost the same time.
const CONNECTS_PER_SECOND: u32 = 1000;

/// A description for error messages, the result that the client must see, and the destinations that give this result.
type Case<'a> = (&'a str, &'a str, Vec<SocketAddr>);

/// Connects to each kind of destination in the scene, with each kind of socket. Returns the results that the client saw.
///
/// Panics if the lab does not give the planned result. A failed connect without an event is noted as a fault of the scene.
pub fn every_way(scene: &mut Scene, client: &Pod) -> Tally {
    let mut tally = Tally::default();
    // The cases of one group run at the same time, because some last until the client's timeout.
    let mut run_group = |scene: &mut Scene, cases: &[Case<'_>], timeout: Duration| {
        let all: Vec<SocketAddr> = cases.iter().flat_map(|(.., to)| to.clone()).collect();
        let ended = run(
            &client.netns,
            &by_all_means(&all, timeout),
            CONNECTS_PER_SECOND,
        );
        for (description, result, to) in cases {
            let of_case: Vec<&Ended> = ended.iter().filter(|one| to.contains(&one.to)).collect();
            assert!(
                of_case.len() == by_all_means(to, timeout).len()
                    && of_case.iter().all(|one| one.result == *result),
                "the lab failed, {description:?}: {of_case:?}"
            );
        }
        tally.join(&Tally::of(&ended));
        scene.expect_events(client, &ended);
    };
    let in_both_families = |port: u16| Family::ALL.map(|family| scene.port(family, port)).to_vec();
    let [open, closed, reset, dropped] = [OPEN, CLOSED, RESET, DROPPED].map(in_both_families);
    // No host has these addresses. ARP and neighbour discovery fail on the node for the first, and in the pod for the second.
    let behind_node = Family::ALL.map(|family| scene.nobody(family, 1)).to_vec();
    let on_link = Family::ALL.map(|family| SocketAddr::new(client.neighbour(family, 2000), OPEN));
    // The pod gives up on a neighbour after 0.3 s, well before the client's timeout.
    for family in Family::ALL {
        let key = format!("{}/neigh/eth0/retrans_time_ms", family.label());
        client.netns.sysctl(&key, "100");
    }
    let mut cases: Vec<Case<'_>> = vec![
        ("an open port", "established", open),
        ("a closed port", "refused", closed),
        ("rejected with a reset", "refused", reset),
        ("dropped by the node", "timeout", dropped),
        ("no host, behind the node", "unreachable", behind_node),
        (
            "no host, on the pod's link",
            "unreachable",
            on_link.to_vec(),
        ),
    ];
    // Linux limits the ICMP errors of IPv4 routes to a burst of five for each client, then one a second (`ip_error` in
    // net/ipv4/route.c). A connect may get its error only for its third SYN, after three seconds. So these cases run one
    // at a time, with a longer timeout. For IPv6, the lab has switched the limit off.
    let mut rate_limited: Vec<Case<'_>> = Vec::new();
    for (number, kind) in ROUTES {
        let [v4, v6] = Family::ALL.map(|family| vec![routed(family, number)]);
        if kind == "blackhole" {
            cases.push((kind, "timeout", [v4, v6].concat()));
        } else {
            cases.push((kind, "unreachable", v6));
            rate_limited.push((kind, "unreachable", v4));
        }
    }
    // An emulated machine may stand still for seconds. Some cases last until the timeout, so it cannot be ten times as long.
    let timeout = patient(PATIENCE).min(PATIENCE * 3);
    run_group(scene, &cases, timeout);
    assert!(scene.dropped() >= 5, "the lab failed");
    for case in rate_limited {
        run_group(scene, &[case], timeout * 2);
    }

    let kernel = Statistics::of(&client.netns);
    assert_eq!(kernel.active_opens, tally.attempts(), "the lab failed");
    let metrics = scene.agent.metrics();
    let of_server = metrics.count(POD_CONNECTS, &scene.node.far.labels());
    assert_eq!(of_server, 0, "a connect counts only for its client");
    tally
}
