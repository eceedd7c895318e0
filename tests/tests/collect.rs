//! `--collect basic`: neighbour tables, lookups and their drops, without connections.

use std::io::ErrorKind;
use std::time::Duration;

use tests::bpffs::BpfFs;
use tests::dns::{A, Client, Lookup};
use tests::field::apps::Seen;
use tests::field::causes::failed;
use tests::field::replay_with;
use tests::memory::of_maps;
use tests::storm::{CLOSED, refused};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

const BASIC: [&str; 2] = ["--collect", "basic"];
const SOON: Duration = Duration::from_secs(10);

#[test]
fn lookups_are_explained_and_connections_are_said_to_be_unwatched() {
    replay_with(
        &BASIC,
        &Family::ALL,
        ["cart", "web", "pay", "dns"],
        |case, [cart, web, pay, dns]| {
            let _server = dns.serve_dns();
            let _rule = case.deny(dns, &format!("{} saddr {}", case.ip(), pay.ip));
            web.look_up(6, dns.at(53), "refused.test", Seen::ServerError);
            pay.look_up(6, dns.at(53), "ok.test", Seen::NoAnswer);
            cart.call(
                20,
                dns.at(80),
                Seen::NoConnection(ErrorKind::ConnectionRefused),
            );
            case.expect(web, &["[dns-server-error]", &failed(6)]);
            case.expect(pay, &["[firewall-rule]", &failed(6)]);
            let verdict = case.why(cart);
            assert_eq!(verdict["findings"], serde_json::json!([]), "{verdict:#}");
            assert_eq!(verdict["complete"], false, "{verdict:#}");
            assert!(
                verdict
                    .to_string()
                    .contains("the hook tcp is off: the agent runs with --collect basic"),
                "{verdict:#}"
            );
            let metrics = case.metrics();
            assert_eq!(
                metrics.count("tracer_hook_state", &[("hook", "tcp"), ("state", "off")]),
                1
            );
            assert_eq!(metrics.count("tracer_hook_impaired", &[("hook", "tcp")]), 0);
            assert_eq!(
                metrics.matching("tracer_node_connects_total", &[]).count(),
                0
            );
            assert!(
                !case.agent.stderr().contains("hook tcp"),
                "{}",
                case.agent.stderr()
            );
        },
    );
}

#[test]
fn a_restart_changes_the_choice_and_keeps_the_counters() {
    let lab = Lab::new();
    let (pod, bpffs) = (lab.pod("cart", 1, 1), BpfFs::mount());
    let (state, hub) = (
        bpffs.join("state").display().to_string(),
        pod.hub(Family::V4),
    );
    let client = Client {
        timeout: Duration::from_millis(300),
        linger: Duration::ZERO,
    };
    let mut memory = Vec::new();
    for (choice, lookups, connects) in [("all", 3, 5), ("basic", 6, 5), ("all", 9, 10)] {
        let agent = Agent::start(&["--state-dir", &state, "--collect", choice]);
        client.run(&pod, vec![Lookup::new("a.test", A, hub); 3]);
        assert_eq!(
            refused(&pod, hub, [CLOSED; 5].into_iter()),
            5,
            "the lab failed"
        );
        eventually(SOON, || {
            let metrics = agent.metrics();
            let counted = ["tracer_pod_dns_lookups_total", "tracer_pod_connects_total"]
                .map(|name| metrics.count(name, &pod.labels()));
            ensure(counted == [lookups, connects], || {
                format!("{choice}: {counted:?}")
            })
        });
        assert_eq!(
            agent.metrics().count("tracer_state_resets_total", &[]),
            0,
            "{}",
            agent.stderr()
        );
        memory.push(of_maps(agent.pid()));
        agent.stop_cleanly();
    }
    assert!(memory[1] + (8 << 20) < memory[0], "{memory:?}");
}
