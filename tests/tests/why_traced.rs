//! `tracer why` follows the packets of calls that are lost without a drop. The cluster's scenes do that across nodes.

use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use tests::field::apps::{Seen, TIMEOUT};
use tests::field::traces::{TRACING, while_calling};
use tests::field::{Host, replay_with, shell};
use tests::netns::DEVICE;
use tests::process::{run, tracer};
use tests::wait::ensure;
use tests::{Family, Netns, eventually};

const SOON: Duration = Duration::from_secs(40);

/// Makes tc steal all TCP and UDP packets at a device, which the kernel does not report as a drop.
fn steal(netns: &Netns, device: &str, hook: &str, family: Family) {
    let (kind, protocol) = if family == Family::V4 {
        (0x0800, 23)
    } else {
        (0x86dd, 20)
    };
    let program =
        format!("7,40 0 0 12,21 0 4 {kind},48 0 0 {protocol},21 1 0 6,21 0 1 17,6 0 0 4,6 0 0 0");
    shell(
        netns,
        &format!(
            "tc qdisc replace dev {device} clsact; tc filter add dev {device} {hook} bpf da bytecode '{program}'"
        ),
    );
}

fn place(finding: &Value) -> Value {
    json!([
        finding["cause"],
        finding["hop"],
        finding["trace"]["direction"],
        finding["trace"]["device"]
    ])
}

/// Loses the calls of six pairs of pods, each at another place of one node.
fn locate_all(family: Family, call: impl Fn(&Host, &Host) + Sync) {
    let names = [
        "c0", "s0", "c1", "s1", "c2", "s2", "c3", "s3", "c4", "s4", "c5", "s5",
    ];
    replay_with(TRACING, &[family], names, |case, hosts| {
        let locate = |number: usize, [client, server]: &[Host; 2]| {
            let _servers = (server.serve(80), server.serve_dns());
            client.call(1, server.at(80), Seen::Answer);
            let (netns, device, hook, hop, direction) = [
                (&client.netns, DEVICE, "egress", "client_pod", "request"),
                (
                    case.node,
                    &*client.link,
                    "ingress",
                    "client_node",
                    "request",
                ),
                (&server.netns, DEVICE, "ingress", "server_pod", "request"),
                (&server.netns, DEVICE, "egress", "server_pod", "reply"),
                (case.node, &*server.link, "ingress", "client_node", "reply"),
                (&client.netns, DEVICE, "ingress", "client_pod", "reply"),
            ][number];
            let cause = match hop {
                "client_node" => "lost-on-node",
                _ => "lost-in-pod",
            };
            steal(netns, device, hook, family);
            let finding = while_calling(|| call(client, server), || case.traced(&client.name, &[]));
            assert_eq!(
                place(&finding),
                json!([cause, hop, direction, device]),
                "{finding:#}"
            );
            assert_eq!(
                finding["trace"]["lost"], finding["trace"]["sent"],
                "{finding:#}"
            );
        };
        thread::scope(|scope| {
            for (number, pair) in hosts.as_chunks().0.iter().enumerate() {
                scope.spawn(move || locate(number, pair));
            }
        });
    });
}

#[test]
#[ignore = "slow: traces six pairs of pods"]
fn lost_connects_are_located() {
    locate_all(Family::V4, |client, server| {
        client.call(1, server.at(80), TIMEOUT);
    });
}

#[test]
#[ignore = "slow: traces six pairs of pods"]
fn lost_lookups_are_located() {
    locate_all(Family::V6, |client, server| {
        client.look_up(2, server.at(53), "ok.test", Seen::NoAnswer);
    });
}

#[test]
fn a_call_by_hand_is_traced_and_the_recording_keeps_the_trace() {
    replay_with(
        TRACING,
        &[Family::V4],
        ["web", "api"],
        |case, [web, api]| {
            let _loss = case.lose(api, "");
            web.call(6, api.at(80), TIMEOUT);
            let quiet = case.traced(&web.name, &["--trace=2s"]);
            assert!(
                quiet["trace"]["lines"][0]
                    .as_str()
                    .unwrap()
                    .starts_with("nothing was sent"),
                "{quiet:#}"
            );
            assert_eq!(quiet["hop"], "unknown");
            let live = while_calling(
                || web.call(1, api.at(80), TIMEOUT),
                || case.traced(&web.name, &["--trace=5m"]),
            );
            assert_eq!(live["cause"], "lost-on-node", "{live:#}");

            let recording = run(
                tracer().args(["record", "--redact", "--agent", &case.agent.address()]),
                SOON,
            )
            .stdout;
            let mac = shell(
                case.node,
                &format!("ip -br link show {} | awk '{{print $3}}'", web.link),
            );
            for private in [
                web.netns.name(),
                &web.ip.to_string(),
                &api.ip.to_string(),
                mac.trim(),
            ] {
                assert!(!recording.contains(private), "{private}");
            }
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, recording).unwrap();
            let text = run(tracer().args(["why", "--from"]).arg(file.path()), SOON).stdout;
            assert!(text.contains("[lost-on-node]"), "{text}");
        },
    );
}

#[test]
#[ignore = "slow: asks for the timeline until the agent has traced by itself"]
fn the_timeline_shows_where_packets_were_lost_although_nobody_asked() {
    replay_with(
        TRACING,
        &[Family::V4],
        ["web", "api"],
        |case, [web, api]| {
            let (_server, _loss) = (api.serve(80), case.lose(web, ""));
            let timeline = || {
                let text = run(case.why_command(&web.name).arg("--since=10m"), SOON).stdout;
                let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
                let place = format!("replies to SYNs arrived at {} on lab", api.link);
                ensure(
                    text.contains("[lost-on-node]") && text.contains(&place),
                    || text,
                )
            };
            while_calling(
                || web.call(2, api.at(80), TIMEOUT),
                || eventually(SOON, timeline),
            );
        },
    );
}
