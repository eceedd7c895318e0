//! `tracer why` reads the node's routes, devices, neighbour entries and settings when servers do not answer.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::thread;

use tests::Family;
use tests::field::apps::{Call, REFUSED, SHORT, Seen, TIMEOUT};
use tests::field::causes::{
    CHECKSUM, DELETED_ROUTE, DEVICE_DOWN, FIREWALL, NEXT_NODE, NO_MASQUERADE, OTHER_PORT,
    POD_ROUTE, REVERSE_PATH, ROUTE_MISSING, TUNNEL, WRONG_MAC, failed,
};
use tests::field::{Case, Host, replay, replay_over, shell};
use tests::netns::DEVICE;
use tests::tcp::kernel::extended;

/// The range of the pods on another node, and one address in it.
fn remote(case: &Case, node: u8, pod: u8) -> (String, SocketAddr) {
    let (range, address) = case.pick(
        (
            format!("10.244.{node}.0/24"),
            format!("10.244.{node}.{pod}:80"),
        ),
        (
            format!("fd44:0:0:{node}::/64"),
            format!("[fd44:0:0:{node}::{pod}]:80"),
        ),
    );
    (range, address.parse().expect("it is an address"))
}

fn time_out(calls: &[(&Host, SocketAddr)]) {
    thread::scope(|scope| {
        for (client, to) in calls {
            scope.spawn(|| client.call(2, *to, TIMEOUT));
        }
    });
}

/// Packets that leave by this link are lost without a trace.
fn swallow(case: &Case, link: &Host) {
    let link = &link.link;
    shell(
        case.node,
        &format!(
            "ip link set {link} arp off; tc qdisc add dev {link} clsact; tc filter add dev {link} egress bpf da bytecode '1,6 0 0 4'"
        ),
    );
}

#[test]
fn a_link_that_is_down_is_named_at_either_end() {
    replay(
        ["cart", "api", "web", "db", "jobs", "far"],
        |case, [cart, api, web, db, jobs, far]| {
            let outside = SocketAddr::new(case.outside(far, 1), 80);
            api.netns.sysctl("ipv6/conf/all/keep_addr_on_down", "1");
            api.netns.ip(&format!("link set {DEVICE} down"));
            far.netns.ip(&format!("link set {DEVICE} down"));
            case.node.ip(&format!("link set {} down", web.link));
            let calls = || {
                thread::scope(|scope| {
                    for (client, to) in [(&*cart, api.at(80)), (web, db.at(80)), (jobs, outside)] {
                        scope.spawn(move || client.at_once(2, || Call::new(to, SHORT).run()));
                    }
                });
            };
            case.expect_after(cart, &[DEVICE_DOWN, &api.link, "no carrier"], calls);
            case.expect_after(web, &[DEVICE_DOWN, &web.link, "switched off"], calls);
            case.expect_after(jobs, &[DEVICE_DOWN, &far.link, "the route to"], calls);
        },
    );
}

#[test]
fn a_missing_route_of_a_client_of_a_server_or_to_a_server_is_named() {
    replay_over(
        &[Family::V4],
        [
            "lost", "isolated", "cart", "api", "web", "db", "jobs", "mute", "wire",
        ],
        |case, [lost, isolated, cart, api, web, db, jobs, mute, wire]| {
            a_pod_without_a_route_is_named(case, [lost, isolated, api]);
            a_missing_route_in_a_server_or_to_it_is_named(
                case,
                [cart, api, web, db, jobs, mute, wire],
            );
        },
    );
}

/// A pod without a default route that calls only its own network is fine.
fn a_pod_without_a_route_is_named(case: &Case, [cart, isolated, api]: [&Host; 3]) {
    for pod in [cart, isolated] {
        pod.netns.ip("route del default");
    }
    let unreachable = Seen::NoConnection(ErrorKind::NetworkUnreachable);
    case.expect_on_node_after(&[POD_ROUTE, &cart.name], || {
        cart.call(1, api.at(80), unreachable);
    });
    case.expect_not_on_node(&isolated.name);
    assert_eq!(case.why(cart)["findings"][0]["cause"], "pod-without-route");
}

/// A pod that only drops the packets has its routes, and the node has one to it.
fn a_missing_route_in_a_server_or_to_it_is_named(
    case: &Case,
    [cart, api, web, db, jobs, mute, wire]: [&Host; 7],
) {
    swallow(case, wire);
    swallow(case, mute);
    let _servers = [api.serve(80), db.serve(80)];
    api.netns.ip("route flush table main");
    case.node.ip_batch(&format!(
        "route add default via {}\nroute flush dev {}",
        wire.ip, db.link
    ));
    let calls = || time_out(&[(cart, api.at(80)), (web, db.at(80)), (jobs, mute.at(80))]);
    case.expect_after(cart, &[POD_ROUTE, &api.name, "cannot answer"], calls);
    case.expect_on_node_after(&[POD_ROUTE, &api.name], calls);
    case.expect_after(web, &[ROUTE_MISSING, "to its pod", &db.name], calls);
    case.expect_not(jobs, POD_ROUTE);
    case.expect_not(jobs, "the route to its pod");
}

/// One silent pod behind a node that has a route says nothing about that node.
#[test]
fn a_missing_route_a_silent_node_and_a_dead_pod_get_different_causes() {
    replay(
        ["cart", "web", "jobs", "wire"],
        |case, [cart, web, jobs, wire]| {
            swallow(case, wire);
            case.node.ip_batch(&format!(
                "route add default via {}\nroute add {} via {}\nroute add {} via {}",
                wire.ip,
                remote(case, 1, 0).0,
                wire.spare,
                remote(case, 2, 0).0,
                wire.ip,
            ));
            let to = |node, pod| remote(case, node, pod).1;
            let calls = || {
                time_out(&[
                    (cart, to(3, 5)),
                    (web, to(1, 5)),
                    (web, to(1, 6)),
                    (jobs, to(2, 5)),
                ]);
            };
            case.expect_after(cart, &[ROUTE_MISSING, "2 ranges"], calls);
            case.expect_after(web, &[NEXT_NODE, &format!("behind {}", wire.spare)], calls);
            case.expect_after(
                jobs,
                &[&format!("through {} to {}", wire.link, wire.ip)],
                calls,
            );
        },
    );
}

/// Another pod begins to fail at the same time, for another reason.
#[test]
fn a_deleted_route_or_rule_explains_only_the_calls_that_needed_it() {
    replay(
        ["cart", "api", "denied", "db"],
        |case, [cart, api, denied, db]| {
            let _listener = api.listen(80, 8);
            // The pod is reached by a rule and a table of its own. IPv4 loses the rule, IPv6 the route.
            let route = format!("{} dev {} table 100", api.ip, api.link);
            let rule = format!("to {} table 100 priority 512", api.ip);
            case.node.ip_batch(&format!(
                "route add {route}\nroute add blackhole {}",
                api.ip
            ));
            case.node
                .ip(&format!("{} rule add {rule}", case.pick("-4", "-6")));
            let _open = cart.hold(1, api.at(80));
            case.expect_fine(api);

            case.node
                .ip(&case.pick(format!("rule del {rule}"), format!("route del {route}")));
            let _policy = case.deny(db, "");
            denied.call(6, db.at(5432), TIMEOUT);
            case.repeat_until(cart, DELETED_ROUTE, || cart.call(1, api.at(80), TIMEOUT));
            case.expect(cart, &[DELETED_ROUTE]);
            case.expect(denied, &[FIREWALL, &failed(6)]);
        },
    );
}

#[test]
fn a_tunnel_that_gets_nothing_back_is_named_with_its_port() {
    replay(["cart", "wire"], |case, [cart, wire]| {
        swallow(case, wire);
        let (id, port) = case.pick((4, 8472), (6, 4789));
        let mut setup = format!(
            "ip link add vx{id} up type vxlan id {id} local {} dstport {port} nolearning",
            wire.gateway
        );
        for (node, end) in [(1, wire.ip), (2, wire.spare)] {
            let ((range, _), gateway) = (remote(case, node, 0), remote(case, node, 1).1.ip());
            setup += &[
                format!("\nip neigh add {gateway} lladdr 02:00:00:00:01:0{node} dev vx{id}"),
                format!("\nbridge fdb add 02:00:00:00:01:0{node} dev vx{id} dst {end}"),
                format!("\nip route add {range} via {gateway} dev vx{id} onlink"),
            ]
            .concat();
        }
        shell(case.node, &setup);
        let calls = || time_out(&[(cart, remote(case, 1, 5).1), (cart, remote(case, 2, 5).1)]);
        case.expect_after(
            cart,
            &[
                TUNNEL,
                &format!("udp port {port}"),
                &wire.ip.to_string(),
                &wire.spare.to_string(),
            ],
            calls,
        );
    });
}

/// Once the outside answers a pod's address, a silent server is not the fault of a masquerade.
#[test]
fn a_missing_masquerade_is_named_unless_pod_addresses_are_routed() {
    replay(["cart", "web", "far"], |case, [cart, web, far]| {
        let [strict, open, down] =
            [1, 2, 3].map(|number| SocketAddr::new(case.outside(far, number), 80));
        let _server = far.serve_any(80);
        let _loss = case.lose(
            far,
            &format!("ct state new {} daddr != {}", case.ip(), open.ip()),
        );
        let of_node = |to| {
            assert_eq!(
                case.node.run(|| Call::new(to, 10 * SHORT).run()),
                Seen::Answer
            );
        };
        case.expect_after(
            cart,
            &[NO_MASQUERADE, &cart.ip.to_string(), "own connections do"],
            || {
                of_node(strict);
                time_out(&[(cart, strict)]);
            },
        );
        case.save_recording("masquerade-missing");
        web.call(1, open, Seen::Answer);
        for _ in 0..8 {
            of_node(down);
            time_out(&[(web, down)]);
        }
        case.expect(web, &["does not answer"]);
    });
}

/// Checks that the server is reachable, applies the fault, and expects these words for both clients.
fn fail_with<T>(
    case: &Case,
    [caller, asker, server]: [&Host; 3],
    words: &[&str],
    fault: impl FnOnce() -> T,
) {
    let _servers = (server.listen(80, 64), server.serve_dns());
    let _open = caller.hold(1, server.at(80));
    asker.look_up(1, server.at(53), "ok.test", Seen::Answer);
    let _fault = fault();
    thread::scope(|scope| {
        scope.spawn(|| caller.call(6, server.at(80), TIMEOUT));
        asker.look_up(7, server.at(53), "ok.test", Seen::NoAnswer);
    });
    case.expect(caller, &[words, &[&failed(6)]].concat());
    case.expect(asker, &[words, &[&failed(7)]].concat());
}

/// IPv6 has no such setting.
#[test]
fn a_reverse_path_filter_that_drops_the_answers_is_named() {
    replay_over(
        &[Family::V4],
        ["caller", "asker", "server"],
        |case, pods| {
            let pods = pods.each_ref();
            let [caller, _, server] = pods;
            // The server answers over a second link.
            fail_with(case, pods, &[REVERSE_PATH, "ens6"], || {
                server.netns.ip(&format!(
                    "link add second up type veth peer name ens6 netns {}",
                    case.node.name()
                ));
                case.node.ip("link set ens6 address 02:00:00:00:00:06 up");
                case.node.ip("address add 10.200.0.1/24 dev ens6");
                case.node.sysctl("ipv4/conf/ens6/rp_filter", "1");
                for scope in ["all", DEVICE] {
                    server
                        .netns
                        .sysctl(&format!("ipv4/conf/{scope}/rp_filter"), "0");
                }
                server.netns.ip_batch(
                    "address add 10.200.0.2/24 dev second\nroute replace default via 10.200.0.1\n\
                 neigh add 10.200.0.1 lladdr 02:00:00:00:00:06 dev second",
                );
            });
            assert!(extended(case.node, "IPReversePathFilter") >= 13);
            case.fix(
                caller,
                &format!(
                    "ip netns exec {} sysctl -w net.ipv4.conf.ens6.rp_filter=2",
                    case.node.name()
                ),
            );
            let _server = server.serve(81);
            caller.call(1, server.at(81), Seen::Answer);
        },
    );
}

fn pin(host: &Host, mac: &str) {
    let gateway = host.gateway;
    host.netns.ip(&format!(
        "neigh replace {gateway} lladdr {mac} dev {DEVICE} nud permanent"
    ));
}

/// The other pod's entry is permanent too, and right. Before Linux 6.13, a pod's entries are found in another way, so run
/// this with `cargo xtask vm` too after a change to that program.
#[test]
fn a_wrong_permanent_entry_in_a_pod_is_named() {
    replay(["cart", "web", "api"], |case, [cart, web, api]| {
        const MAC: &str = "02:00:00:00:00:99";
        let _server = api.serve(80);
        case.node
            .ip(&format!("link set {} address {MAC}", web.link));
        pin(cart, MAC);
        pin(web, MAC);
        web.call(1, api.at(80), Seen::Answer);
        let words = [WRONG_MAC, "permanent", MAC, &cart.gateway.to_string()];
        case.expect_after(cart, &words, || cart.call(3, api.at(80), TIMEOUT));
        case.expect_after(web, &[OTHER_PORT], || web.call(6, api.at(81), REFUSED));
    });
}

#[test]
fn wrong_checksums_are_named() {
    replay(["caller", "asker", "server"], |case, pods| {
        let pods = pods.each_ref();
        fail_with(case, pods, &[CHECKSUM], || {
            for pod in pods {
                shell(&pod.netns, &format!("ethtool -K {DEVICE} tx off rx off"));
            }
            [
                "tcp dport 80 @th,128,16 set 1",
                "udp dport 53 @th,48,16 set 1",
            ]
            .map(|rule| case.rule("filter hook forward priority 0", rule))
        });
    });
}

/// Security groups for pods on EKS. The other pod really lacks its route.
#[test]
fn a_route_in_the_pods_own_table_is_not_missing() {
    replay(
        ["cart", "web", "db", "vlan"],
        |case, [cart, web, db, vlan]| {
            let (link, ip) = (&cart.link, case.pick("ip -4", "ip -6"));
            shell(
                case.node,
                &format!(
                    "{ip} route add default via {next}; {ip} route add default via {next} table 101
             {ip} route flush dev {link}; {ip} route add {own} dev {link} table 101
             {ip} rule add iif {link} table 101; {ip} rule add iif {trunk} table 101
             {ip} route flush dev {broken}",
                    next = vlan.ip,
                    own = cart.ip,
                    trunk = vlan.link,
                    broken = db.link,
                ),
            );
            let _server = vlan.serve(81);
            cart.call(1, vlan.at(81), Seen::Answer);
            let _security_group = case.lose(vlan, "tcp dport 80");
            case.expect_after(web, &[ROUTE_MISSING, &db.name], || {
                cart.call(6, vlan.at(80), TIMEOUT);
                web.call(6, db.at(80), TIMEOUT);
            });
            case.expect(cart, &["does not answer"]);
        },
    );
}
