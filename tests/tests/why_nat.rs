//! `tracer why` on failures of address translation and connection tracking, and on their lookalikes.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Instant;

use serde_json::{Value, json};
use tests::Family;
use tests::field::apps::{Call, LONG, SHORT, Seen, TIMEOUT, await_answer, send_query};
use tests::field::causes::{
    CONNTRACK_FULL, CONNTRACK_INVALID, CONNTRACK_NEARLY_FULL, FIREWALL, MASQUERADE_PORTS,
    STALE_ENTRY, UNTRANSLATED, failed,
};
use tests::field::{Case, Host, replay, replay_over};
use tests::nft::Rules;
use tests::router::filter_bridged;
use tests::snmp::conntrack;

/// The client sends all queries from one port, so its entry never expires.
#[test]
fn a_stale_entry_is_named_and_the_command_ends_it() {
    replay(
        ["proxy", "cart", "old", "new"],
        |case, [proxy, cart, old, new]| {
            let (old_server, _new_server) = (old.serve_dns(), new.serve_dns());
            let (old_rules, service) = case.service(53, &[old]);
            let socket = proxy.socket(service);
            let look_up = |timeout| {
                send_query(&socket, "ok.test");
                await_answer(&socket, timeout)
            };
            assert_eq!(look_up(LONG), Seen::Answer);
            case.expect_fine(old);

            let _new_rules = case.service(53, &[new]);
            drop((old_rules, old_server));
            case.node.ip(&format!("route add blackhole {}", old.ip));
            case.delete(old);
            cart.look_up(5, service, "ok.test", Seen::Answer);
            let mut lost = 0;
            case.repeat_until(proxy, STALE_ENTRY, || {
                assert_eq!(look_up(SHORT), Seen::NoAnswer);
                lost += 1;
            });
            case.expect(proxy, &[STALE_ENTRY, &old.name, &failed(lost)]);
            case.expect_fine(cart);
            case.expect_fine(new);

            let port = socket.local_addr().expect("it is bound").port();
            case.fix(
                proxy,
                &format!("conntrack -D -p udp -s {} --sport {port}", proxy.ip),
            );
            assert_eq!(look_up(LONG), Seen::Answer);
        },
    );
}

/// Lets bridged packets of the case's family bypass netfilter, and returns the command that undoes it.
fn bypass_netfilter(case: &Case) -> String {
    // Loads the module.
    filter_bridged(&tests::Netns::new("module"), true);
    let setting = case.pick("bridge-nf-call-iptables", "bridge-nf-call-ip6tables");
    case.node.sysctl(&format!("bridge/{setting}"), "0");
    format!("sysctl -w net.bridge.{setting}=1")
}

/// Each case has its own pods.
#[test]
fn answers_that_bypass_netfilter_are_named_and_the_command_ends_it() {
    replay(
        ["cart", "api", "web", "dns"],
        |case, [cart, api, web, dns]| {
            case.bridge(&[cart, api, web, dns]);
            tcp_answers_bypass_netfilter(case, [cart, api]);
            dns_answers_bypass_netfilter(case, [web, dns]);
            case.expect_on_node_after(&[UNTRANSLATED, &web.name], || ());
        },
    );
}

fn dns_answers_bypass_netfilter(case: &Case, [cart, dns]: [&Host; 2]) {
    let fix = bypass_netfilter(case);
    let server = dns.serve_dns();
    let (_rules, service) = case.service(53, &[dns]);
    cart.look_up(7, service, "ok.test", Seen::NoAnswer);
    assert_eq!(server.answered(), 7);
    case.expect(cart, &[UNTRANSLATED, &dns.ip.to_string(), &failed(7)]);
    case.fix(cart, &fix);
    cart.look_up(1, service, "ok.test", Seen::Answer);
}

fn tcp_answers_bypass_netfilter(case: &Case, [cart, api]: [&Host; 2]) {
    let fix = bypass_netfilter(case);
    let _server = api.serve(80);
    let (_rules, service) = case.service(80, &[api]);
    cart.call(7, service, TIMEOUT);
    case.expect(cart, &[UNTRANSLATED, &failed(7)]);
    case.fix(cart, &fix);
    cart.call(1, service, Seen::Answer);
}

/// Masquerades connections to a host with eight ports.
fn masquerade(case: &Case, to: &Host) -> Rules {
    case.rule(
        "nat hook postrouting priority 100",
        &format!(
            "oifname {} meta l4proto {{ tcp, udp }} masquerade to :20000-20007",
            to.link
        ),
    )
}

/// Each case has its own pods.
#[test]
fn conntrack_shows_who_holds_masquerade_ports_and_where_flows_go() {
    replay(
        [
            "cart", "batch", "db", "web", "crawler", "dns", "app", "old", "new",
        ],
        |case, [cart, batch, db, web, crawler, dns, app, old, new]| {
            connects_lack_masquerade_ports(case, [cart, batch, db]);
            lookups_lack_masquerade_ports(case, [web, crawler, dns]);
            case.expect_on_node_after(&[MASQUERADE_PORTS, &web.name], || ());
            the_agent_reads_where_working_connections_went_only_if_asked(case, [app, old, new]);
            the_agent_reads_where_a_udp_flow_goes_and_when_it_was_last_used(case, [app, new]);
        },
    );
}

fn connects_lack_masquerade_ports(case: &Case, [cart, batch, db]: [&Host; 3]) {
    let (_rules, _listener) = (masquerade(case, db), db.listen(3306, 64));
    let _held = batch.hold(8, db.at(3306));
    // Long enough for a second SYN.
    cart.send(6, Call::new(db.at(3306), 3 * SHORT), TIMEOUT);
    assert!(conntrack(Some(case.node)).insert_failed >= 6);
    case.expect(cart, &[MASQUERADE_PORTS, &batch.name, &failed(6)]);
    case.expect_fine(batch);
}

fn lookups_lack_masquerade_ports(case: &Case, [cart, batch, dns]: [&Host; 3]) {
    let (_rules, _server) = (masquerade(case, dns), dns.serve_dns());
    let sockets = [(); 8].map(|()| batch.socket(dns.at(53)));
    for socket in &sockets {
        send_query(socket, "ok.test");
        assert_eq!(await_answer(socket, LONG), Seen::Answer);
    }
    cart.look_up(6, dns.at(53), "ok.test", Seen::NoAnswer);
    case.expect(cart, &[MASQUERADE_PORTS, &batch.name, &failed(6)]);
}

fn the_agent_reads_where_working_connections_went_only_if_asked(
    case: &Case,
    [cart, old, new]: [&Host; 3],
) {
    let _servers = [old.serve(80), new.serve(80)];
    let (old_rules, service) = case.service(80, &[old]);
    let open = |count: usize| {
        let connect = |_| TcpStream::connect_timeout(&service, LONG).expect("it listens");
        cart.netns
            .run(|| (0..count).map(connect).collect::<Vec<_>>())
    };
    let _kept = open(3);
    let _new_rules = case.service(80, &[new]);
    drop(old_rules);
    let _later = open(2);

    let destinations = |target: &str| {
        let snapshot: Value =
            serde_json::from_str(&case.agent.api("GET", target).body).expect("it is JSON");
        snapshot["node_facts"]["destinations"].clone()
    };
    let all = destinations("/api/v1/snapshot?destinations=true");
    let own = all
        .as_array()
        .into_iter()
        .flatten()
        .find(|of| of["called"] == json!(service));
    let receivers = &own.unwrap_or_else(|| panic!("{all:#}"))["receivers"];
    for (place, (host, open)) in [(&old, 3), (&new, 2)].into_iter().enumerate() {
        assert_eq!(receivers[place]["address"], json!(host.at(80)), "{all:#}");
        assert_eq!(receivers[place]["open"], open, "{all:#}");
    }
    assert_eq!(destinations("/api/v1/snapshot"), Value::Null);
}

fn the_agent_reads_where_a_udp_flow_goes_and_when_it_was_last_used(
    case: &Case,
    [cart, dns]: [&Host; 2],
) {
    let _server = dns.serve_dns();
    let (_rules, lookups) = case.service(53, &[dns]);
    let socket = cart.socket(lookups);
    let sent = Instant::now();
    send_query(&socket, "ok.test");
    assert_eq!(await_answer(&socket, LONG), Seen::Answer);
    // Nobody answers this one.
    let (_more_rules, silent) = case.service(8125, &[dns]);
    send_query(&cart.socket(silent), "ok.test");

    let answer = case.agent.api("GET", "/api/v1/snapshot?destinations=true");
    let snapshot: Value = serde_json::from_str(&answer.body).expect("it is JSON");
    let all = &snapshot["node_facts"]["destinations"];
    let find = |called| {
        let mut all = all.as_array().into_iter().flatten();
        all.find(|of| of["udp"] == true && of["called"] == json!(called))
    };
    assert_eq!(find(lookups), None, "lookups are watched one by one");
    let receiver = &find(silent).unwrap_or_else(|| panic!("{all:#}"))["receivers"][0];
    assert_eq!(receiver["address"], json!(dns.at(8125)));
    assert_eq!(receiver["open"], 1);
    let idle = receiver["idle_seconds"].as_u64().expect("it is a number");
    assert!(idle <= sent.elapsed().as_secs() + 1, "{all:#}");
}

/// Moves the large segments for a client out of the TCP window, before conntrack sees them. It only ignores those that seem
/// old, but one of the three numbers is ahead of any window.
fn displace(case: &Case, server: &Host, client: &Host) -> Rules {
    case.rule(
        "filter hook prerouting priority -300",
        &format!(
            "iifname {} {} daddr {} meta length > 1000 tcp sequence set \
             numgen inc mod 3 map {{ 0 : 0x11111111, 1 : 0x66666666, 2 : 0xbbbbbbbb }}",
            server.link,
            case.ip(),
            client.ip
        ),
    )
}

fn download(client: &Host, from: SocketAddr) {
    let call = Call {
        answer: 14_000,
        ..Call::new(from, SHORT)
    };
    for _ in 0..5 {
        assert_ne!(client.netns.run(|| call.run()), Seen::Answer);
    }
}

/// The other client cancels its downloads while the counter grows.
#[test]
fn untranslated_segments_are_distinguished_from_cancelled_downloads() {
    replay(
        ["cart", "browser", "files"],
        |case, [cart, browser, files]| {
            let _server = files.serve(80);
            let (_rules, service) = case.service(80, &[files]);
            let _wire = displace(case, files, cart);
            case.repeat_until(cart, CONNTRACK_INVALID, || {
                for mut stream in browser.hold(3, service) {
                    stream.write_all(&[0, 0, 255, 255]).expect("it is open");
                    stream.read_exact(&mut [0; 10]).expect("the answer begins");
                }
                download(cart, service);
            });
            case.expect(
                cart,
                &[
                    CONNTRACK_INVALID,
                    &files.at(80).to_string(),
                    "finds no socket",
                    "be_liberal is 0",
                ],
            );
            case.expect_fine(browser);
        },
    );
}

/// The limit of the conntrack table belongs to the whole kernel.
mod alone {
    use super::*;

    /// One family at a time, because they share the table.
    #[test]
    fn a_full_table_is_named_with_the_pod_that_fills_it() {
        const ENTRIES: usize = 600;
        for family in Family::ALL {
            replay_over(
                &[family],
                ["cart", "crawler", "api"],
                |case, [cart, crawler, api]| {
                    let _servers = (api.listen(80, 1024), api.serve_dns());
                    let (_rules, service) = case.service(80, &[api]);
                    let _held = crawler.hold(ENTRIES, service);
                    case.with_setting(
                        "/proc/sys/net/netfilter/nf_conntrack_max",
                        ENTRIES + 20,
                        || {
                            case.expect_warning(crawler, CONNTRACK_NEARLY_FULL);
                            case.save_recording("nearly-full");
                        },
                    );
                    case.with_setting("/proc/sys/net/netfilter/nf_conntrack_max", ENTRIES, || {
                        cart.call(6, service, TIMEOUT);
                        cart.look_up(7, api.at(53), "ok.test", Seen::NoAnswer);
                        assert!(conntrack(Some(case.node)).drop >= 13);
                        case.expect(
                            cart,
                            &[
                                CONNTRACK_FULL,
                                "600 of 600",
                                &crawler.name,
                                "6 of 6 tcp connects",
                                "7 of 7 lookups",
                            ],
                        );
                    });
                    // The table has free entries again, and the failures are still in the window.
                    case.await_end_of(cart, "is full");
                    case.expect_not(cart, FIREWALL);
                },
            );
        }
    }
}
