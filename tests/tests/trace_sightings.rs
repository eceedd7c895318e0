//! The sightings of a trace are the packets that tcpdump captures on each device.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use tests::field::apps::{Call, LONG, Seen};
use tests::field::traces::{Leader, TRACING, target, while_calling};
use tests::field::{Case, Host, replay_with, shell};
use tests::netns::DEVICE;
use tests::process::{Collected, Reaped, collect};
use tests::wait::{ensure, patient};
use tests::{Family, Netns, eventually};

/// tcpdump on all devices of a namespace.
struct Capture {
    _child: Reaped,
    lines: Collected,
}

impl Capture {
    fn start(netns: &Netns) -> Self {
        let mut command = Command::new("tcpdump");
        command.args([
            "-i",
            "any",
            "-ntlSp",
            "-s",
            "400",
            "-c",
            "2000",
            "--immediate-mode",
            // A package that is only unpacked has no user of its own.
            "--relinquish-privileges=root",
            "tcp or udp",
        ]);
        let mut child = netns.run(|| {
            Reaped(
                command
                    .stdout(Stdio::piped())
                    .stderr(Stdio::piped())
                    .spawn()
                    .unwrap(),
            )
        });
        let log = collect(child.0.stderr.take().unwrap());
        eventually(Duration::from_secs(20), || {
            ensure(log.text().contains("listening on"), || log.text())
        });
        Self {
            lines: collect(child.0.stdout.take().unwrap()),
            _child: child,
        }
    }

    /// Device, direction and addresses of the SYNs, the segments with data, and the DNS messages of one family.
    fn packets(&self, family: &str) -> Vec<String> {
        // The packet inside a tunnel has a line of its own.
        let text = self.lines.text().replace("\nIP", " IP");
        let lines = text
            .lines()
            .filter(|line| line.contains("[S") || !line.ends_with("length 0"));
        let packet = |line: &str| {
            let words: Vec<&str> = line.split_whitespace().collect();
            let inner = words
                .iter()
                .rposition(|word| ["IP", "IP6"].contains(word))
                .filter(|at| words[*at] == family)?;
            let (from, to) = (words[inner + 1], words[inner + 3].trim_end_matches(':'));
            let is_call = [from, to]
                .iter()
                .any(|end| [".80", ".53"].iter().any(|port| end.ends_with(port)));
            let direction = if words[1] == "Out" { "out" } else { "in" };
            is_call.then(|| {
                format!(
                    "{} {direction} {from} > {to} tunnel={}",
                    words[0],
                    inner > 2
                )
            })
        };
        let mut all: Vec<String> = lines.filter_map(packet).collect();
        all.sort();
        all
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().unwrap().iter()
}

/// The same of a trace, in a pod or on the node.
fn sightings(trace: &Value, pod: Option<&str>) -> Vec<String> {
    let mut all = Vec::new();
    for way in items(&trace["ways"]) {
        for packet in items(&way["packets"])
            .filter(|of| way["kind"] != "segments" || !of["answered"].is_null())
        {
            for at in items(&way["sightings"]).filter(|at| {
                at["pod"].as_str() == pod && (at["point"] == "in" || at["point"] == "out")
            }) {
                let text = |field: &str| at[field].as_str().unwrap();
                let server: SocketAddr = text("server").parse().unwrap();
                let port =
                    &packet["ports"][usize::from(at["client"] != way["sightings"][0]["client"])];
                let mut ends = [
                    format!("{}.{port}", text("client")),
                    format!("{}.{}", server.ip(), server.port()),
                ];
                ends.rotate_left(usize::from(way["direction"] == "reply"));
                all.push(format!(
                    "{} {} {} tunnel={}",
                    text("device"),
                    text("point"),
                    ends.join(" > "),
                    !at["tunnel"].is_null()
                ));
            }
        }
    }
    all.sort();
    all
}

/// Sends the node's packets for a pod, and the pod's replies, through VXLAN. Returns the node's address in the tunnel.
fn tunnel(case: &Case, pod: &Host) -> IpAddr {
    let (device, id, own, nodad) = case.pick(
        ("vx4", 4, "192.0.2.1", ""),
        ("vx6", 6, "2001:db8::1", "nodad"),
    );
    let end = |local, remote, to: &str, [mac, far]: [u8; 2]| {
        format!(
            "ip link add {device} address 2:0:0:0:0:{mac} mtu 1400 up type vxlan id {id} local {local} remote {remote} dstport 4789
             ip neighbour add {to} lladdr 2:0:0:0:0:{far} dev {device}; ip route replace {to} dev {device}"
        )
    };
    pod.netns
        .ip(&format!("address add {} dev {DEVICE} {nodad}", pod.spare));
    pod.netns
        .ip(&format!("address add fe80::2/64 dev {DEVICE} nodad"));
    shell(
        case.node,
        &end(pod.gateway, pod.spare, &pod.ip.to_string(), [1, 2]),
    );
    shell(&pod.netns, &end(pod.spare, pod.gateway, own, [2, 1]));
    case.node
        .ip(&format!("address add {own} dev {device} {nodad}"));
    own.parse().unwrap()
}

#[test]
fn sightings_equal_the_captures_through_a_bridge_nat_and_a_tunnel() {
    replay_with(TRACING, &Family::ALL, ["web", "api"], |case, [web, api]| {
        case.bridge(&[web]);
        let (source, ip) = (tunnel(case, api), case.ip());
        let _servers = (api.serve(80), api.serve_dns());
        let [(_tcp, service), (_dns, resolver)] = [80, 53].map(|port| case.service(port, &[api]));
        let _masquerade = case.rule(
            "nat hook postrouting priority 100",
            &format!("{ip} daddr {} snat {ip} to {source} fully-random", api.ip),
        );
        web.call(1, service, Seen::Answer);

        let places = [
            (&web.netns, Some(&*web.name)),
            (case.node, None),
            (&api.netns, Some(&*api.name)),
        ];
        let dumps = places.map(|(netns, pod)| (Capture::start(netns), pod));
        let targets = [
            ("connects", service),
            ("segments", service),
            ("lookups", resolver),
        ]
        .map(|(kind, to)| target(kind, web, to));
        let mut leader = Leader::start(case.agent, &targets);
        // A trace ends if it is not polled.
        let other = while_calling(
            || drop(leader.poll()),
            || {
                let mut other = Leader::start(case.agent, &targets);
                while_calling(
                    || drop(other.poll()),
                    || {
                        web.send(
                            3,
                            Call {
                                answer: 3000,
                                ..Call::new(service, patient(LONG))
                            },
                            Seen::Answer,
                        );
                        web.look_up(3, resolver, "ok.secret-name.test", Seen::Answer);
                    },
                );
                other.finish()
            },
        );
        let trace = eventually(Duration::from_secs(20), || {
            let trace = leader.poll();
            for (capture, pod) in &dumps {
                let (captured, traced) = (
                    capture.packets(case.pick("IP", "IP6")),
                    sightings(&trace, *pod),
                );
                ensure(captured == traced && traced.len() >= 18, || {
                    format!("{pod:?}: tcpdump has {captured:#?}, tracer {traced:#?}")
                })?;
            }
            Ok::<_, String>(trace)
        });
        let is_delivered =
            |way: &Value| items(&way["sightings"]).any(|at| at["point"] == "delivered");
        let is_reply = |way: &Value| way["kind"] != "lookups" && way["direction"] == "reply";
        for way in items(&trace["ways"]) {
            // On a slow machine, the server's FIN or a repeated answer comes after the client has closed. The kernel runs no
            // program for a time-wait entry. It also drops the answer to a repeated SYN.
            let has_arrived = items(&way["sightings"])
                .any(|at| at["point"] == "in" && at["pod"] == web.name.as_str());
            assert!(
                is_delivered(way)
                    || is_reply(way) && has_arrived
                    || items(&way["packets"]).all(|of| of["merged"] == true),
                "this is not delivered: {way:#}\nin {trace:#}"
            );
        }
        for kind in ["connects", "segments"] {
            let mut ways = items(&trace["ways"]).filter(|way| way["kind"] == kind);
            assert!(
                ways.any(|way| is_reply(way) && is_delivered(way)),
                "{trace:#}"
            );
        }

        // Neither names nor sequence numbers leave the agent, and each trace has hashes of its own.
        let ids = |trace: &Value| -> BTreeSet<String> {
            items(&trace["ways"])
                .flat_map(|way| items(&way["packets"]))
                .map(|of| of["id"].to_string())
                .collect()
        };
        assert!(ids(&other).len() >= 9 && ids(&trace).is_disjoint(&ids(&other)));
        let (text, captured) = (trace.to_string(), dumps[0].0.lines.text());
        let numbers = captured
            .split("[S], seq ")
            .skip(1)
            .map(|rest| rest.split(',').next().unwrap());
        let secrets: Vec<&str> = numbers.chain(["secret"]).collect();
        assert!(
            secrets.len() > 3 && secrets.iter().all(|of| !text.contains(of)),
            "{secrets:?}"
        );
    });
}
