//! Hook `dns` with hook `drops`: lookups that are lost at a closed port, in a queue, or in routing.

use std::net::IpAddr;
use std::process::Command;

use tests::Family;
use tests::dns::scene::{SERVERS, lookups};
use tests::dns::{A, Lookup, Scene};
use tests::entries::{know, mac};
use tests::netns::{DEVICE, Netns, await_ipv6};
use tests::process::check;
use tests::router::Wiring;

/// Addresses that no device of the lab has.
fn nowhere() -> [IpAddr; 2] {
    ["10.250.0.53", "fd00:0:0:fa::53"].map(|text| text.parse().expect("an address"))
}

/// Reasons that mean a missing route. For a route that forbids, the kernel gives none.
const NO_ROUTE: &[&str] = &[
    "ip_innoroutes",
    "ip_outnoroutes",
    "not_specified",
    "ip_inaddrerrors",
];

#[test]
fn lookups_lost_at_ports_in_queues_and_in_routing_report_the_cause() {
    let (_lab, mut scene) = Scene::new(Wiring::Routed);
    let closed = closed(&scene);
    a_closed_port_behind_the_node_is_named(&mut scene, closed);
    drop_in_a_reused_skb_does_not_affect_an_answered_lookup(&mut scene, closed);
    full_device_queue_reports_a_qdisc_drop(&mut scene);
    queries_without_a_route_report_no_route(&mut scene);
    scene.settle();
}

fn queries_without_a_route_report_no_route(scene: &mut Scene) {
    scene.fail(
        "no route",
        &lookups(&["ok-none"], &nowhere()),
        "no_route",
        NO_ROUTE,
    );
    for kind in ["unreachable", "prohibit", "blackhole"] {
        let routes = ["10.250.0.0/16", "fd00:0:0:fa::/64"];
        let change = |what: &str| {
            for route in routes {
                scene.router.ip(&format!("route {what} {kind} {route}"));
            }
        };
        change("add");
        let asked = lookups(&["ok-forbidden"], &nowhere());
        // The reason is the kernel's affair: a blackhole gives none.
        scene.fail(kind, &asked, "no_route", NO_ROUTE);
        for route in routes {
            scene.router.ip(&format!("route del {kind} {route}"));
        }
    }
    scene.check();
}

/// A queue on a device that has room for nothing.
fn no_room(netns: &Netns, device: &str, verb: &str) {
    let tc = format!("qdisc {verb} dev {device} root bfifo limit 1");
    netns.run(|| check(Command::new("tc").args(tc.split(' '))));
}

fn full_device_queue_reports_a_qdisc_drop(scene: &mut Scene) {
    let (client, far, router) = (
        scene.client.clone(),
        scene.far.clone(),
        scene.router.clone(),
    );
    for family in Family::ALL {
        for pod in [&client, &far] {
            know(
                &pod.netns,
                DEVICE,
                pod.hub(family),
                &mac(&router, &pod.link()),
            );
            know(
                &router,
                &pod.link(),
                pod.address(family),
                &mac(&pod.netns, DEVICE),
            );
        }
    }
    let places = [
        ("query in the pod", &client.netns, DEVICE.to_owned()),
        ("answer on the node", &router, client.link()),
    ];
    let to = Family::ALL.map(|family| scene.address(family));
    for (what, netns, device) in places {
        no_room(netns, &device, "add");
        let reasons = ["qdisc_drop", "qdisc_overlimit", "qdisc_generic"];
        scene.fail(what, &lookups(&["ok-queue"], &to), "dropped", &reasons);
        no_room(netns, &device, "del");
        assert_eq!(
            scene.answered(&["ok-free"]),
            4,
            "the lab failed after {what}"
        );
    }
    scene.check();
}

/// Addresses of the server's pod on which nobody listens.
fn closed(scene: &Scene) -> [IpAddr; 2] {
    let closed = Family::ALL.map(|family| scene.far.neighbour(family, 50));
    let netns = &scene.far.netns;
    for (address, length) in closed.iter().zip([16, 64]) {
        let nodad = if address.is_ipv6() { "nodad" } else { "" };
        netns.ip(&format!(
            "address add {address}/{length} dev {DEVICE} {nodad}"
        ));
    }
    await_ipv6(netns, DEVICE, usize::from(SERVERS) + 1);
    closed
}

fn a_closed_port_behind_the_node_is_named(scene: &mut Scene, closed: [IpAddr; 2]) {
    let asked = lookups(&["ok-closed"], &closed);
    scene.fail("closed", &asked, "port_unreachable", &["no_socket"]);
    scene.check();
}

/// The kernel uses the memory of a packet again at once: what is dropped there next is another's.
fn drop_in_a_reused_skb_does_not_affect_an_answered_lookup(scene: &mut Scene, closed: [IpAddr; 2]) {
    let open = Family::ALL.map(|family| scene.address(family));
    let mut asked = Vec::new();
    for n in 0..300 {
        for to in [open[n % 2], closed[n % 2]] {
            asked.push(Lookup::new(format!("ok-{n}.test"), A, to));
        }
    }
    for some in asked.chunks(200) {
        let tally = scene.ask(some);
        assert_eq!(tally.outcome("noerror"), 100, "the lab failed: {tally:?}");
        assert_eq!(tally.outcome("timeout"), 100, "the lab failed: {tally:?}");
    }
    *scene.causes.entry("port_unreachable").or_default() += 300;
    scene.check();
}
