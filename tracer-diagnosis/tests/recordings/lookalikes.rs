//! Recorded failures that look like other failures, or look harmless. As in `replays`, these cases test only the judgement.

use std::{ops::Range, sync::Arc, time::Duration};

use tracer_model::time::Time;
use tracer_model::{
    event::{Details, Peer, ServiceState},
    recording::Recording,
};

use crate::{
    cases::{self, case, findings},
    hosts::{HANGS, failed, read, replay, replay_over, verdict},
};

const CALLS: usize = 9;

/// A client was refused 9 times by the first server of its list, and connected to the second. The agent misses such a fallback
/// if the client waits for a CPU between the two attempts.
fn with_missed_fallbacks(missed: Range<usize>) -> Box<Recording> {
    let (mut recording, _) = read("server-list");
    let events = recording.events.iter_mut();
    let mut fallbacks: Vec<_> = events
        .filter_map(|of| match &mut of.details {
            Details::ConnectFailure(of) => Some(&mut of.circumstances.fallback),
            _ => None,
        })
        .collect();
    assert_eq!(fallbacks.len(), CALLS);
    for fallback in &mut fallbacks[missed] {
        assert!(fallback.take().is_some());
    }
    recording
}

#[test]
fn a_few_missed_fallbacks_count_as_failed_and_raise_no_alarm() {
    for missed in 0..=CALLS {
        for first in 0..=CALLS - missed {
            let recording = with_missed_fallbacks(first..first + missed);
            let health = match missed {
                0 => "fine",
                1..=4 => "warning",
                _ => "fails_elsewhere",
            };
            for pod in [None, Some("(netns)/app")] {
                let verdict = verdict(&recording, pod);
                assert_eq!(verdict["health"], health, "{missed}: {verdict:#}");
                let is_corrected = findings(&verdict)
                    .iter()
                    .all(|of| of["cause"] == "address-fallback");
                assert_eq!(is_corrected, missed <= 4, "{missed}: {verdict:#}");
            }
        }
    }
}

/// The client was refused 25 times by a Service, and called another server at the same port right afterwards.
#[test]
fn calls_to_two_services_in_a_row_are_no_fallback() {
    let names = ["web", "prices", "catalog"];
    replay("two-services-in-a-row", names, |[web, prices, _]| {
        web.expect("port-closed", &[&prices.name, &failed(25)]);
    });
}

/// The node probed the pod once a second for a minute.
#[test]
fn a_pod_that_never_listens_is_not_starting() {
    replay("pod-never-listens", ["broken"], |[broken]| {
        broken.expect("port-closed", &["port 8080"]);
    });
}

/// `scanner` tried 25 ports. `cart` was refused 4 times, and then the server started to listen.
#[test]
fn a_port_scan_and_a_restart_give_only_a_warning() {
    let names = ["scanner", "cart", "api"];
    replay("../node/scan-and-restart", names, |[scanner, cart, api]| {
        scanner.expect_noted("port-scan");
        cart.expect_noted("port-closed");
        api.expect_noted("port-closed");
    });
}

/// The proxy sent as many answers as it received, like a proxy that retries requests.
#[test]
fn a_tcp_proxy_that_passes_closes_on_is_not_excused() {
    let (file, names) = ("../node/proxy-passes-closes-on", ["cart", "proxy", "api"]);
    replay_over(&["ipv4"], file, names, |[_, proxy, _]| {
        proxy.expect("closed-before-answer", &[]);
    });
}

/// The forwarder `dns` had a slow and a quick upstream server. `web` asked a server that was slow by itself.
#[test]
fn a_slow_upstream_server_is_distinguished_from_a_slow_server() {
    let names = ["cart", "dns", "slow", "quick", "web"];
    replay(
        "slow-and-quick-upstream",
        names,
        |[cart, dns, slow, _, web]| {
            cart.expect("dns-upstream-slow", &[&dns.name, &slow.at(53)]);
            web.expect("unknown", &["answers lookups slowly"]);
            web.expect_not("upstream");
        },
    );
}

/// Both clients sent requests of several packets: `cart` to a server that never accepted, and `web` to a host that was gone.
/// That host reset the connections in the end.
#[test]
fn hung_server_and_dead_host_are_not_reported_as_mtu_problems() {
    let names = ["cart", "hung", "web", "dead"];
    replay(
        "large-uploads-to-hung-and-dead",
        names,
        |[cart, hung, web, _]| {
            cart.expect("requests-unread", &[HANGS, &failed(5)]);
            hung.expect("requests-unread", &[HANGS, &failed(5)]);
            let silent = ["does not answer|does not acknowledge", &failed(5)];
            web.expect_each(&[("unknown", &silent), ("reset-by-server", &[&failed(5)])]);
        },
    );
}

/// The masquerade had only eight ports, but conntrack's `insert_failed` stayed 0.
#[test]
fn a_firewall_behind_the_masquerade_is_not_a_lack_of_ports() {
    replay("firewall-behind-masquerade", ["cart", "db"], |[cart, _]| {
        cart.expect("firewall-rule", &[&failed(6)]);
        cart.expect_not("insert_failed grows:");
    });
}

/// `cart` lost every other connect to an outside address. `web` lost all its connects to a second outside address.
#[test]
fn lost_connections_are_distinguished_from_a_dead_server() {
    let names = ["cart", "web", "router"];
    replay("lost-connects-and-dead-server", names, |[cart, web, _]| {
        let [flaky, dead] = if cart.ip.contains(':') {
            ["2001:db8::1", "[2001:db8::2]:80"]
        } else {
            ["203.0.113.1", "203.0.113.2:80"]
        };
        cart.expect("some-connects-unanswered", &["some new connections", flaky]);
        web.expect("unknown", &[dead]);
        web.expect_not("some new connections");
    });
}

/// The same client with 4 missed fallbacks, if its refusals have lasted, or if the counter has more of them than there are events.
#[test]
fn fallbacks_correct_neither_missed_ones_nor_failures_without_events() {
    for (later, without_event) in [(0, 0), (20, 0), (0, 1), (0, 1000)] {
        let mut recording = with_missed_fallbacks(0..4);
        let snapshot = &mut recording.snapshot;
        let time = *snapshot.time + Duration::from_secs(later);
        snapshot.time = Time::micros(time);
        let figures = snapshot.pods.iter_mut().map(|of| &mut of.figures);
        for of in figures
            .chain([&mut snapshot.total])
            .flat_map(|of| &mut of.episodes)
        {
            of.failed += without_event;
            of.recent_failed += without_event;
            of.recent_attempts += without_event;
        }
        let verdict = verdict(&recording, None);
        let rows = verdict["calls"].as_array().unwrap().iter();
        let count: u64 = rows.map(|row| row["failed"].as_u64().unwrap()).sum();
        assert_eq!(count, 4 + without_event, "{later}: {verdict:#}");
        assert_ne!(verdict["health"], "fine", "{later}: {verdict:#}");
    }
}

/// A client called three servers in turn, over connections that it kept. One got SIGTERM, and closed its connection 8 ms before the
/// next request. It had no idle timeout.
#[test]
fn the_close_of_a_server_that_ends_is_no_idle_timeout() {
    let (recording, _) = read("shutdown-closes-idle-connection");
    let verdict = verdict(&recording, Some("(netns)/u5-client"));
    let causes: Vec<_> = findings(&verdict).iter().map(|of| &of["cause"]).collect();
    assert_eq!(causes[0], "stopped-listening");
    assert!(
        !causes.iter().any(|of| *of == "server-idle-timeout"),
        "{verdict:#}"
    );
}

/// A refused call through a Service does not show its pod. Here, the two nodes have also kept no call in common.
#[test]
fn only_a_pod_and_port_of_the_service_explain_its_refusals() {
    let whole = case("lasting-target_port");
    for [has_pod, has_port] in [[true, true], [true, false], [false, true]] {
        let mut answers = whole.clone();
        let nodes = answers.observations.iter_mut();
        for event in nodes.flat_map(|of| &mut of.observation.events) {
            if let Details::ConnectFailure(call) = &mut event.details
                && let Some(peer) = &mut event.peer
            {
                let mut source = *call.source.known().unwrap();
                source.set_port(source.port() / 2);
                call.source = source.into();
                if let Some(ServiceState::Backends(of)) = &mut Arc::make_mut(peer).service_state {
                    of.target_port += u16::from(!has_port);
                    if !has_pod && of.pod.is_some() {
                        of.pod = Some("shop/other".into());
                    }
                }
            }
        }
        let first = &cases::verdict(&answers)["findings"][0];
        assert_eq!(first["cause"], "wrong-target-port", "{first:#}");
        assert_eq!(
            first["cause_node"] == "node2",
            has_pod && has_port,
            "{first:#}"
        );
    }
}

/// nginx and two backends ran in a new pod. One backend got SIGTERM, and nginx answered half of its requests with 502.
#[test]
fn a_new_pod_has_stopped_listening_only_if_its_server_was_seen_to_end() {
    let (mut recording, _) = read("loopback-backend-killed");
    let causes = |recording: &Recording| -> Vec<_> {
        let verdict = verdict(recording, Some("(netns)/rp1-proxy"));
        findings(&verdict)
            .iter()
            .map(|of| of["cause"].clone())
            .collect()
    };
    assert_eq!(causes(&recording), ["stopped-listening"]);
    for event in &mut recording.events {
        if let Details::Drop { port, .. } = &mut event.details {
            (port.closed_seconds, port.exit_signal) = (None, None);
        }
    }
    assert_eq!(causes(&recording), ["port-closed"]);
}

/// nginx passed WebSockets to two backends on a bridge, and the link of one went down.
#[test]
fn a_backend_without_a_link_is_neither_a_wrong_route_nor_a_wrong_mtu() {
    let (recording, _) = read("backend-link-down");
    let verdict = verdict(&recording, Some("(netns)/rp8-proxy"));
    let first = &findings(&verdict)[0];
    assert_eq!(first["between"][1], "server_pod", "{first:#}");
    assert_eq!(first["trace"]["device"], "v-proxy");
    assert!(first["why"].to_string().contains("none led to 10.83.8.12"));
    assert!(
        findings(&verdict)
            .iter()
            .all(|of| of["cause"] != "large-packets-lost")
    );
}

/// The recording is edited: the agent also knows kube-dns, and that the address is an unused one in the range of Services.
#[test]
fn a_wrong_dns_address_among_those_of_services_is_no_deleted_service() {
    let (mut recording, _) = read("../node/wrong-dns-address");
    for fact in &mut recording.snapshot.node_facts.names.wrong_addresses {
        fact.cluster_dns.is_kube_dns = true;
    }
    for event in &mut recording.events {
        event.peer = Some(Arc::new(Peer {
            service_state: Some(ServiceState::Unallocated),
            ..Peer::default()
        }));
    }
    let verdict = verdict(&recording, Some("(netns)/tt2035-1-cart-ipv4"));
    assert_eq!(findings(&verdict)[0]["cause"], "wrong-dns-address");
}

/// A Service had no endpoint at first, and then one that refused the calls. The recording is edited: the Service stays empty until
/// so many seconds before the last call, and its pod is not in its first start, which would excuse the calls.
#[test]
fn an_empty_service_explains_refusals_only_until_the_node_learns_of_an_endpoint() {
    let cause = |seconds| {
        let mut answers = case("wrong-port-after-empty-service").clone();
        let events = (answers.observations.iter_mut()).flat_map(|of| &mut of.observation.events);
        let calls: Vec<_> = events
            .filter_map(|of| Some((*of.time.time(), Arc::make_mut(of.peer.as_mut()?))))
            .filter(|(_, peer)| peer.service.as_deref() == Some("s901/api"))
            .collect();
        let filled = calls.last().unwrap().0 - Duration::from_secs(seconds);
        for (time, peer) in calls {
            if time < filled {
                (peer.no_ready_endpoints, peer.service_state) = (true, None);
            } else if let Some(ServiceState::Backends(of)) = &mut peer.service_state {
                of.first_start = None;
            }
        }
        answers.verdict().unwrap().findings[0].cause
    };
    assert_eq!(cause(5), "service-without-endpoints");
    assert_eq!(cause(15), "port-closed");
}
