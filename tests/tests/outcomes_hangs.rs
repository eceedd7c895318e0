//! `tracer why` finds servers and downloads that hang behind pools, TLS and HTTP/2.

use std::net::SocketAddr;

use rustix::process::Signal;
use tests::Family::V4;
use tests::bpffs::BpfFs;
use tests::field::Host;
use tests::field::causes::{ANSWERS_STALL, FORGOTTEN};
use tests::real::clients::{Client, curl, start_curl};
use tests::real::expect::{counts, found};
use tests::real::{PATIENCE, backend, is_available, replay, servers};
use tests::{Agent, Lab};

/// Three connections, each of which has had answers.
fn used_pool(host: &Host, protocol: &str, to: SocketAddr, request: &str) -> Client {
    let client = Client::start(host, protocol, to);
    client.open(3);
    for _ in 0..3 {
        client.ask(3, request, "answered");
    }
    client
}

#[test]
#[ignore = "slow: it starts four real servers, and asks about five pods until they have stalled"]
fn stopped_servers_are_found_behind_pools_that_never_close() {
    let names = [
        "api", "web", "cache", "db", "rpc", "tls12", "tls13", "redis", "sql", "grpc",
    ];
    replay(V4, names, |case, hosts| {
        let [api, web, cache, db, rpc, tls12, tls13, redis, sql, grpc] = hosts;
        let _api = backend::start(api);
        let programs = [
            servers::nginx(web, api),
            servers::redis(cache),
            servers::postgres(db),
            servers::python(rpc, "grpc"),
        ];
        let calls = [
            (tls12, web, "TLSv1_2", 443, "/ok"),
            (tls13, web, "TLSv1_3", 443, "/ok"),
            (redis, cache, "redis", 6379, "GET cart"),
            (sql, db, "postgres-tls", 5432, "select 1"),
            (grpc, rpc, "grpc", 50051, "get"),
        ];
        let pools = calls.map(|(from, to, protocol, port, request)| {
            (used_pool(from, protocol, to.at(port), request), request)
        });
        for program in &programs {
            program.signal(Signal::STOP);
        }
        for (pool, request) in &pools {
            pool.send(request);
        }
        found(case.agent, &calls.map(|(from, to, ..)| (from, to)));
    });
}

#[test]
fn a_pool_older_than_the_agent_is_watched_and_counts_survive_a_kill() {
    if !is_available() {
        return;
    }
    let (lab, mounted) = (Lab::new(), BpfFs::mount());
    lab.hub.sysctl("ipv4/ip_forward", "1");
    let [old, cart, cache] = &[("old", 1), ("cart", 2), ("cache", 3)]
        .map(|(name, index)| Host::new(&lab, lab.pod(name, index, 1), V4));
    let state = mounted.join("tracer").display().to_string();
    let start = || lab.hub.run(|| Agent::start(&["--state-dir", &state]));
    let redis = servers::redis(cache);
    let pool = used_pool(old, "redis", cache.at(6379), "GET cart");

    let agent = start();
    let client = Client::start(cart, "redis", cache.at(6379));
    let call = || {
        client.call(3, "GET cart", "answered");
        client.call(2, "BLPOP jobs 0", "given_up");
    };
    let expect = |agent: &Agent, rounds: u64| {
        let own = [("answered", 3 * rounds), ("given_up", 2 * rounds)];
        counts(agent, &[(cart, "client", &own), (cache, "server", &own)]);
    };
    call();
    expect(&agent, 1);
    drop(agent.kill());
    call();
    let agent = start();
    call();
    expect(&agent, 3);

    redis.signal(Signal::STOP);
    pool.send("GET cart");
    found(&agent, &[(old, cache)]);
    agent.stop_cleanly();
}

/// When curl gives up, its `close_notify` follows a pause and is not acknowledged, as on a forgotten idle connection.
#[test]
fn tls_downloads_that_a_firewall_cuts_off_are_not_taken_for_idle_connections() {
    replay(V4, ["cart", "far"], |case, [cart, far]| {
        let (_nginx, address) = (servers::nginx(far, far), case.outside(far, 7));
        let get = format!("--http1.1 https://{address}/file");
        curl(cart, 1, &get, "answered");
        let _firewall = [cart, far].map(|to| case.lose(to, "ct bytes > 100000"));
        for _ in 0..2 {
            let downloads = [(); 3].map(|()| start_curl(cart, &format!("--max-time 8 {get}")));
            for mut download in downloads {
                assert_eq!(download.wait(PATIENCE).code(), Some(28), "the lab failed");
            }
            case.expect_not(cart, FORGOTTEN);
        }
        case.expect_after(cart, &[ANSWERS_STALL, &address.to_string()], || ());
        case.expect_not_on_node(FORGOTTEN);
    });
}
