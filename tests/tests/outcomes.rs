//! With one request for each connection, the counts of outcomes equal those of real programs: their logs, errors and exit codes.

use rustix::process::Signal;
use tests::Family::{V4, V6};
use tests::eventually;
use tests::field::{Case, Host, shell};
use tests::real::clients::{Client, curl};
use tests::real::expect::counts;
use tests::real::{PATIENCE, backend, replay, servers};
use tests::wait::ensure;

const OF_POD: &str = "tracer_pod_connections_total";
const OF_NODE: &str = "tracer_node_connections_total";

#[test]
fn counters_metrics_and_events_match_the_exit_codes_of_curl() {
    replay(V6, ["cart", "api"], |case, [cart, api]| {
        let (_api, mut events) = (backend::start(api), case.agent.events());
        let url = |path| format!("http://{}/{path}", api.at(80));
        curl(cart, 5, &url("ok"), "answered");
        let mut own = vec![("answered", 5)];
        counts(case.agent, &[(cart, "client", &own), (api, "server", &own)]);
        assert_eq!(case.metrics().matching(OF_POD, &[]).count(), 0);

        for (count, path, outcome) in [
            (4, "hang", "given_up"),
            (3, "close", "closed"),
            (2, "reset", "reset"),
            (1, "cut", "cut_off"),
        ] {
            curl(cart, count, &url(path), outcome);
            own.push((outcome, count));
        }
        counts(case.agent, &[(cart, "client", &own), (api, "server", &own)]);
        let metrics = case.metrics();
        for &(outcome, count) in &own[1..] {
            for (host, side) in [(cart, "client"), (api, "server")] {
                let labels = [
                    ("side", side),
                    ("outcome", outcome),
                    ("pod", host.netns.name()),
                ];
                assert_eq!(metrics.count(OF_POD, &labels), count, "{labels:?}");
                assert!(metrics.count(OF_NODE, &labels[..2]) >= count, "{labels:?}");
            }
            let event = events.wait(PATIENCE, |of| {
                of.is("connect_failure", cart.netns.name()) && of.text("ending") == outcome
            });
            let by = if outcome == "given_up" {
                "client"
            } else {
                "server"
            };
            assert_eq!(event.text("ended_by"), by, "{event:?}");
            let has = |field: &str| event.json[field].as_u64() > Some(0);
            assert!(has("bytes_sent"), "{event:?}");
            assert_eq!(has("bytes_received"), outcome == "cut_off", "{event:?}");
        }
    });
}

/// Each case has its own pods.
#[test]
fn handshakes_probes_and_cancelled_downloads_get_their_own_outcomes() {
    let names = [
        "api", "prober", "viewer", "secure", "behind", "tls12", "tls13", "h2-tls12", "h2-tls13",
    ];
    replay(V4, names, |case, [api, prober, viewer, with_tls @ ..]| {
        probes_are_unused_and_downloads_are_cancelled(case, [api, prober, viewer]);
        a_tls_or_http2_handshake_is_not_an_answer(case, with_tls);
    });
}

fn probes_are_unused_and_downloads_are_cancelled(case: &Case, [api, prober, viewer]: [&Host; 3]) {
    let _api = backend::start(api);
    drop(prober.hold(10, api.at(80)));
    let downloads = Client::start(viewer, "http", api.at(80));
    downloads.call(6, "/large", "answered");
    counts(
        case.agent,
        &[
            (prober, "client", &[("unused", 10)]),
            (viewer, "client", &[("cancelled", 6)]),
        ],
    );
}

fn a_tls_or_http2_handshake_is_not_an_answer(case: &Case, [web, api, clients @ ..]: &[Host; 6]) {
    let (_api, nginx) = (backend::start(api), servers::nginx(web, api));
    let versions = [("1.1", "1.2"), ("1.1", "1.3"), ("2", "1.2"), ("2", "1.3")];
    for (client, (http, tls)) in clients.iter().zip(versions) {
        let get = |path| {
            format!(
                "--http{http} --tls-max {tls} https://{}/{path}",
                web.at(443)
            )
        };
        curl(client, 3, &get("ok"), "answered");
        curl(client, 2, &get("wait"), "given_up");
    }
    nginx.await_log("status=", 20);
    let logged = [
        ("answered", nginx.logged("status=200")),
        ("given_up", nginx.logged("status=499")),
    ];
    let own = &[("answered", 3), ("given_up", 2)][..];
    let mut all: Vec<_> = clients.iter().map(|of| (of, "client", own)).collect();
    all.push((web, "server", &logged));
    counts(case.agent, &all);
}

/// Waits until so many connections of a pod have received data, and so many of those have not read it.
fn await_requests(host: &Host, received: usize, unread: usize) {
    eventually(PATIENCE, || {
        let all = shell(&host.netns, "ss -HOtni state established");
        let waiting = all.lines().filter(|line| !line.starts_with("0 ")).count();
        let found = (all.matches("bytes_received").count(), waiting);
        ensure(found == (received, unread), || all)
    });
}

/// Each case has its own pods.
#[test]
fn counts_match_the_clients_of_databases_that_hang_and_are_killed() {
    replay(
        V4,
        ["cart", "cache", "plain", "tls", "db"],
        |case, [cart, cache, plain, tls, db]| {
            counts_match_redis_when_it_blocks_is_stopped_and_is_killed(case, [cart, cache]);
            counts_match_postgresql_when_queries_hang_and_it_is_killed(case, [plain, tls, db]);
        },
    );
}

fn counts_match_redis_when_it_blocks_is_stopped_and_is_killed(
    case: &Case,
    [cart, cache]: [&Host; 2],
) {
    let redis = servers::redis(cache);
    let [client, blocked] = [(); 2].map(|()| Client::start(cart, "redis", cache.at(6379)));
    client.call(6, "PING", "answered");
    client.call(5, "BLPOP jobs 0", "given_up");
    redis.signal(Signal::STOP);
    client.call(4, "GET cart", "given_up");
    redis.signal(Signal::CONT);

    // The kernel resets the connections of a killed process if they have unread data, and closes the others.
    blocked.open(3);
    client.open(2);
    redis.await_log("Accepted", 20);
    blocked.send("BLPOP jobs 0");
    await_requests(cache, 3, 0);
    redis.signal(Signal::STOP);
    client.send("GET cart");
    await_requests(cache, 5, 2);
    redis.kill();
    blocked.expect(3, "closed");
    client.expect(2, "reset");
    blocked.close();
    client.close();

    let both = &[("answered", 6), ("closed", 3), ("reset", 2)][..];
    let of_client = [both, &[("given_up", 9)]].concat();
    let of_server = [both, &[("given_up", 5), ("unaccepted", 4)]].concat();
    counts(
        case.agent,
        &[(cart, "client", &of_client), (cache, "server", &of_server)],
    );
}

/// The client logs in before its query, and sends a last message before it closes.
fn counts_match_postgresql_when_queries_hang_and_it_is_killed(
    case: &Case,
    [plain, tls, db]: [&Host; 3],
) {
    const SLOW: &str = "select pg_sleep(100)";
    let postgres = servers::postgres(db);
    let clients = [(plain, "postgres"), (tls, "postgres-tls")];
    let clients = clients.map(|(host, protocol)| Client::start(host, protocol, db.at(5432)));
    for client in &clients {
        client.call(4, "select 1", "answered");
        client.call(3, SLOW, "given_up");
        client.open(2);
        client.send(SLOW);
    }
    postgres.await_log(SLOW, 10);
    postgres.kill();
    for client in &clients {
        client.expect(2, "closed");
        client.close();
    }
    let own = [("answered", 4), ("given_up", 3), ("closed", 2)];
    let both = own.map(|(outcome, count)| (outcome, 2 * count));
    counts(
        case.agent,
        &[
            (plain, "client", &own),
            (tls, "client", &own),
            (db, "server", &both),
        ],
    );
}
