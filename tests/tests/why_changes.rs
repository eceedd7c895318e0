//! A finding says what changed on its path shortly before it began, and nothing else.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
use tests::field::apps::{Call, SHORT};
use tests::field::{Case, Host, replay, replay_over, shell};
use tests::wait::ensure;
use tests::{Family, eventually};

const PATIENCE: Duration = Duration::from_secs(25);

/// Calls until the client's first finding has exactly one line with each of these texts, and returns that finding.
fn expect_lines(case: &Case, client: &Host, to: SocketAddr, texts: &[&str]) -> Value {
    eventually(PATIENCE, || {
        client.at_once(3, || Call::new(to, SHORT).run());
        let finding = case.why(client)["findings"][0].clone();
        let lines = finding["changed"].to_string();
        let count = finding["changed"].as_array().map_or(0, Vec::len);
        let fits = count == texts.len() && texts.iter().all(|text| lines.contains(text));
        ensure(fits && !finding.is_null(), || {
            format!("not {texts:?}: {finding}")
        })?;
        Ok::<_, String>(finding)
    })
}

#[test]
fn routes_and_devices_are_named_only_on_their_own_paths() {
    replay(
        ["cart", "far", "wrong", "web", "db", "idle"],
        |case, [cart, far, wrong, web, db, idle]| {
            let (outside, other) = (case.outside(far, 1), case.outside(idle, 2));
            let ip = case.pick("ip", "ip -6");
            shell(
                case.node,
                &format!("{ip} rule add from {} lookup 7 priority 70", idle.ip),
            );
            shell(
                case.node,
                &format!("{ip} rule add from {} lookup 7 priority 71", web.ip),
            );
            case.node
                .ip(&format!("route replace {outside} via {}", wrong.ip));
            case.node.ip(&format!("route replace blackhole {other}"));
            case.node.ip(&format!("link set {} mtu 1400", cart.link));
            for pod in [&*idle, db] {
                case.node.ip(&format!("link set {} mtu 1300", pod.link));
            }
            let _lost = case.lose(db, "tcp dport 80");
            let (route, mtu) = (
                format!("via {} dev", wrong.ip),
                format!("{} went from 1500 to 1400", cart.link),
            );
            expect_lines(case, cart, SocketAddr::new(outside, 80), &[&route, &mtu]);
            expect_lines(case, web, db.at(80), &["routing rule 71", &db.link]);
        },
    );
}

#[test]
fn a_new_rule_is_named_and_a_resync_is_not() {
    replay(
        ["cart", "api", "web", "db"],
        |case, [cart, api, web, db]| {
            let family = case.ip();
            let resync = format!(
                "nft 'add table {family} guard; delete table {family} guard; add table {family} guard; \
             add chain {family} guard pass {{ type filter hook forward priority 0; }}; \
             add rule {family} guard pass {family} daddr {} tcp dport 80 counter drop; \
             add rule {family} guard pass tcp dport 22 drop; \
             add rule {family} guard pass tcp dport {{ 80, 81 }} counter accept'",
                api.ip
            );
            shell(case.node, &resync);
            let line = format!(
                "a blocking rule (to {} port 80) was added in chain pass of table guard",
                api.ip
            );
            expect_lines(case, cart, api.at(80), &[&line]);

            shell(case.node, &resync);
            // When this has its line, the agent has seen the resync.
            shell(
                case.node,
                &format!("nft insert rule {family} guard pass tcp dport 81 drop"),
            );
            expect_lines(case, web, db.at(81), &["(port 81) was added"]);
            let changed = &expect_lines(case, cart, api.at(80), &["(by nft)"])["changed"][0];
            assert_eq!(changed["flaps"], Value::Null, "{changed}");
        },
    );
}

#[test]
fn a_setting_that_flaps_is_counted_and_not_advised_while_it_is_set() {
    replay_over(&[Family::V4], ["cart", "api"], |case, [cart, api]| {
        for _ in 0..3 {
            case.node.sysctl("ipv4/ip_forward", "0");
            cart.at_once(3, || Call::new(api.at(80), SHORT).run());
            case.node.sysctl("ipv4/ip_forward", "1");
        }
        eventually(PATIENCE, || {
            let finding = &case.why(cart)["findings"][0];
            let is_advised = finding["commands"].to_string().contains("\"change\"");
            let is_named =
                finding["cause"] == "forwarding-off" && finding["changed"][0]["flaps"] == 3;
            ensure(is_named && !is_advised, || finding.to_string())?;
            let history = case.agent.api("GET", "/api/v1/findings").body;
            ensure(history.contains("net.ipv4.ip_forward was set to 0"), || {
                history.clone()
            })
        });
    });
}
