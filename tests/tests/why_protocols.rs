//! Error answers and failed TLS handshakes of real programs, each beside a healthy lookalike.

use serde_json::json;
use tests::Family::{V4, V6};
use tests::field::{Case, Host};
use tests::real::clients::{Client, curl, repeat};
use tests::real::{PATIENCE, replay, servers};

const OF_POD: &str = "tracer_pod_protocol_errors_total";
const OF_NODE: &str = "tracer_node_protocol_errors_total";

fn get(client: &Host, server: &Host, count: u64, path: &str) {
    curl(
        client,
        count,
        &format!("http://{}/{path}", server.at(80)),
        "answered",
    );
}

fn expect(case: &Case, host: &Host, words: &[&str]) {
    case.expect_if_asked(host, &[words]);
}

#[test]
fn counts_of_statuses_equal_the_log_of_nginx() {
    replay(
        V6,
        ["cart", "denied", "browser", "web"],
        |case, [cart, denied, browser, web]| {
            let (nginx, mut events) = (servers::nginx(web, web), case.agent.events());
            for path in ["200?[1-200]", "401?[1-20]", "404?[1-20]"] {
                get(browser, web, 1, path);
            }
            assert_eq!(case.metrics().matching(OF_POD, &[]).count(), 0);
            get(browser, web, 2, "500");
            get(browser, web, 1, "403?[1-9]");
            get(denied, web, 4, "403");
            get(cart, web, 1, "200?[1-100]");
            get(cart, web, 3, "503?[1-100]");
            nginx.await_log("status=", 655);

            let unavailable = [
                "[http-error]",
                "with http 503",
                "300 of 400 requests",
                &web.name,
            ];
            let forbidden = [
                "[http-error]",
                "with http 403",
                "4 of 4 requests",
                &format!("sees the source address {}", denied.ip),
            ];
            expect(case, cart, &unavailable);
            expect(case, denied, &forbidden);
            // The server's findings also have the few errors of the browser.
            let at_server = [
                [
                    "[http-error]",
                    "with http 503 and 500",
                    "302 of 651 requests",
                ],
                ["[http-error]", "with http 403", "13 of 255 requests"],
            ];
            case.expect_if_asked(web, &[&at_server[0], &at_server[1]]);
            case.expect_no_fault(browser);

            let metrics = case.metrics();
            for status in [403, 500, 503] {
                let (class, logged) = (
                    format!("http_{status}"),
                    nginx.logged(&format!("status={status}")),
                );
                let count = |host: &Host, side| {
                    metrics.count(
                        OF_POD,
                        &[
                            ("class", &class),
                            ("side", side),
                            ("pod", host.netns.name()),
                        ],
                    )
                };
                let of_clients: u64 = [cart, denied, browser]
                    .map(|of| count(of, "client"))
                    .iter()
                    .sum();
                assert_eq!([of_clients, count(web, "server")], [logged; 2], "{status}");
                assert!(metrics.count(OF_NODE, &[("class", &class), ("side", "server")]) >= logged);
            }
            let event = events.wait(PATIENCE, |of| of.is("protocol_error", cart.netns.name()));
            assert_eq!(
                event.json["error"],
                json!({"kind": "http_status", "code": 503})
            );
        },
    );
}

#[test]
#[ignore = "slow: starts two TLS servers and about 25 clients"]
fn failed_handshakes_name_the_end_and_the_alert() {
    replay(
        V4,
        [
            "strict", "quiet", "bare", "checked", "terse", "web", "vault",
        ],
        |case, [strict, quiet, bare, checked, terse, web, vault]| {
            let _all = (servers::nginx(web, web), servers::python(vault, "https"));
            let url = format!("https://{}/200", web.at(443));
            let handshake = format!("openssl s_client -connect {}", web.at(443));
            curl(checked, 2, &url, "answered");
            repeat(checked, 6, &handshake, "DONE");
            Client::start(terse, "h2-short", web.at(443)).call(2, "/200", "answered");
            repeat(terse, 6, &handshake, "DONE");
            repeat(quiet, 6, &handshake, "DONE");
            repeat(
                strict,
                3,
                &format!("{handshake} -tls1_2 -verify_return_error"),
                "verify failed",
            );
            curl(
                bare,
                3,
                &format!("--tls-max 1.2 https://{}/", vault.at(8001)),
                "no_handshake",
            );
            let rejected = [
                "[tls-handshake-failed]",
                "unknown ca",
                "3 of 3 connections",
                "after the server's hello",
            ];
            expect(case, strict, &rejected);
            // The server has the faults of all its clients.
            case.expect_if_asked(web, &[&["[tls-handshake-abandoned]"], &rejected]);
            for asked in [bare, vault] {
                expect(
                    case,
                    asked,
                    &["[tls-handshake-failed]", "sends none", "3 of 3 connections"],
                );
            }
            expect(case, quiet, &["[tls-handshake-abandoned]", "(likely)"]);
            case.expect_no_fault(checked);
            case.expect_no_fault(terse);
        },
    );
}
