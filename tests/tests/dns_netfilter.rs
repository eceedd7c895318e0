//! Hook `dns` with hook `drops`: lookups that a packet filter kills, wherever it does.

use std::net::UdpSocket;
use std::sync::Arc;
use std::time::Duration;

use tests::Family;
use tests::dns::packet::query;
use tests::dns::scene::lookups;
use tests::dns::{A, Lookup, Scene};
use tests::netns::Netns;
use tests::nft::Rules;
use tests::router::Wiring;

const QUERY: &str = "udp dport 53";
const ANSWER: &str = "udp sport 53";

/// Name, namespace, netfilter hook and match of a place where packets can be refused.
type Place<'a> = (&'a str, fn(&Scene) -> Arc<Netns>, &'a str, &'a str);

/// Two lookups of each family die in each of these places, and one more while nothing is in the way
/// shows that it was the rule.
fn refused_in(scene: &mut Scene, places: &[Place<'_>]) {
    let to = Family::ALL.map(|family| scene.address(family));
    for (what, netns, hook, matches) in places {
        let rules = Rules::drop(&netns(scene), hook, matches);
        let asked = lookups(&["ok-refused"], &to);
        scene.fail(what, &asked, "netfilter", &["netfilter_drop"]);
        assert_eq!(
            rules.hits(),
            asked.len() as u64,
            "the lab failed, {what}: dropped once each"
        );
        drop(rules);
        assert_eq!(
            scene.answered(&["ok-free"]),
            4,
            "the lab failed after {what}"
        );
    }
    scene.check();
}

fn client(scene: &Scene) -> Arc<Netns> {
    Arc::clone(&scene.client.netns)
}

fn node(scene: &Scene) -> Arc<Netns> {
    Arc::clone(&scene.router)
}

fn server(scene: &Scene) -> Arc<Netns> {
    Arc::clone(&scene.far.netns)
}

/// The first case needs a pod without failures, and the last one reuses a query id.
#[test]
fn lookups_that_a_rule_drops_or_rejects_have_cause_netfilter() {
    let (_lab, mut scene) = Scene::new(Wiring::Routed);
    an_answered_retry_does_not_count_as_a_failure(&mut scene);
    refused_in(
        &mut scene,
        &[
            ("query in the pod", client, "postrouting", QUERY),
            ("query on the node", node, "prerouting", QUERY),
            ("query at the server", server, "input", QUERY),
            ("answer at the server", server, "output", ANSWER),
            ("answer on the node", node, "postrouting", ANSWER),
            ("answer in the pod", client, "input", ANSWER),
        ],
    );
    a_query_that_output_refuses_twice_is_one_lookup(&mut scene);
    rejected_query_has_cause_netfilter(&mut scene);
    dropped_queries_with_one_id_from_new_sockets_count_separately(&mut scene);
    scene.settle();
}

/// One lookup of each family, asked twice, from a socket that is not told of errors.
fn asked_twice(scene: &Scene, script: &str) -> Vec<Lookup> {
    let to = Family::ALL.map(|family| scene.address(family));
    let twice = to.map(|server| {
        let mut lookup = Lookup::new(format!("{script}.test"), A, server);
        lookup.again_after = Some(Duration::from_millis(300));
        lookup
    });
    twice.into()
}

fn a_query_that_output_refuses_twice_is_one_lookup(scene: &mut Scene) {
    let before = scene.tally.queries;
    let rules = Rules::drop(&scene.client.netns, "output", QUERY);
    let asked = asked_twice(scene, "ok-twice");
    scene.fail("twice", &asked, "netfilter", &["netfilter_drop"]);
    assert_eq!(rules.hits(), 4, "the lab failed");
    assert_eq!(scene.tally.queries - before, 4);
    scene.check();
}

fn an_answered_retry_does_not_count_as_a_failure(scene: &mut Scene) {
    // Of each family the first of two is dropped, in turn by the pod and by the node.
    let places = [
        (client(scene), "output"),
        (node(scene), "forward"),
        (server(scene), "input"),
    ];
    for (netns, hook) in places {
        let chain = format!(
            " chain first {{ type filter hook {hook} priority 0; \
             ip version 4 udp dport 53 numgen inc mod 2 0 counter name hit drop; \
             ip6 version 6 udp dport 53 numgen inc mod 2 0 counter name hit drop; }}"
        );
        let before = scene.server.received();
        let rules = Rules::load(&netns, &chain);
        let asked = asked_twice(scene, "ok-second-try");
        let tally = scene.ask(&asked);
        let received = scene.server.received() - before;
        assert_eq!(
            (rules.hits(), received, tally.queries),
            (2, 2, 4),
            "the lab failed in {hook}: {tally:?}"
        );
        assert_eq!(tally.outcome("noerror"), 2, "the lab failed: {tally:?}");
    }
    scene.check();
}

/// `reject` answers with an ICMP error, which connected sockets get: their lookups are `unreachable`, those of others end as
/// `timeout`. The cause is the same.
fn rejected_query_has_cause_netfilter(scene: &mut Scene) {
    let to = Family::ALL.map(|family| scene.address(family));
    let rules = Rules::load(
        &scene.router,
        " chain refuse { type filter hook forward priority 0; udp dport 53 counter name hit reject; }",
    );
    let asked = lookups(&["ok-rejected"], &to);
    scene.fail("reject", &asked, "netfilter", &["netfilter_drop"]);
    assert_eq!(rules.hits(), 4, "the lab failed");
    drop(rules);
    scene.check();
}

fn dropped_queries_with_one_id_from_new_sockets_count_separately(scene: &mut Scene) {
    const SENT: u64 = 100;
    let server = scene.address(Family::V4);
    let rules = Rules::drop(&client(scene), "output", QUERY);
    // One after the other: the kernel gives the next socket the memory of the last.
    let refused = scene.client.netns.run(|| {
        (0..SENT)
            .filter(|_| {
                let socket = UdpSocket::bind("0.0.0.0:0").expect("sockets can be made");
                socket
                    .send_to(&query(7, 0, "ok-refused.test", A), (server, 53))
                    .is_err()
            })
            .count() as u64
    });
    assert_eq!((refused, rules.hits()), (SENT, SENT), "the lab failed");
    drop(rules);
    scene.tally.queries += SENT;
    *scene.tally.outcomes.entry("timeout").or_default() += SENT;
    *scene.causes.entry("netfilter").or_default() += SENT;
    // And sockets that are answered, under the same id, in the same memory.
    let asked = Lookup {
        id: 7,
        ..Lookup::new("ok-free.test", A, server)
    };
    for _ in 0..20 {
        assert_eq!(scene.ask(std::slice::from_ref(&asked)).answered(), 1);
    }
    scene.check();
}
