//! A node with more connections than the cache holds.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread::sleep;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::Value;
use tests::Family::V4;
use tests::eventually;
use tests::field::{Host, replay_over};
use tests::real::{PATIENCE, expect::found};
use tests::wait::ensure;

/// Their 18,000 ends fill most sets of the cache.
const CROWD: usize = 9_000;
const HUNG: usize = 20;
/// A hang without a cause gives `fails` only if calls were answered at least 10 s before it began.
const PAST: Duration = Duration::from_secs(12);
const REQUEST: &[u8] =
    b"GET /cart HTTP/1.1\r\nHost: shop.test\r\nUser-Agent: a-test-of-tracer\r\n\r\n";
const ANSWER: &[u8] = b"HTTP/1.1 204 No Content\r\n\r\n";

/// The client's and the server's end.
type Connection = (TcpStream, TcpStream);

fn open(client: &Host, server: &Host, count: usize) -> Vec<Connection> {
    let to: SocketAddr = server.at(80);
    let listener = server.netns.listen(to);
    let connect = |_| {
        (
            TcpStream::connect(to).unwrap(),
            listener.accept().unwrap().0,
        )
    };
    client.netns.run(|| (0..count).map(connect).collect())
}

fn request((client, server): &mut Connection) {
    client.write_all(REQUEST).unwrap();
    server.read_exact(&mut [0; REQUEST.len()]).unwrap();
}

fn call(connection: &mut Connection) {
    request(connection);
    connection.1.write_all(ANSWER).unwrap();
    connection.0.read_exact(&mut [0; ANSWER.len()]).unwrap();
}

#[test]
#[ignore = "slow: it opens 9,000 connections, and waits until 20 have stalled"]
fn each_hung_connection_is_found_among_more_than_the_cache_holds() {
    let files = Some(2 * CROWD as u64 + 1000);
    let limit = Rlimit {
        current: files,
        maximum: getrlimit(Resource::Nofile).maximum.max(files),
    };
    setrlimit(Resource::Nofile, limit).expect("root may open so many sockets");
    let names = ["cart", "api", "users", "web"];
    replay_over(&[V4], names, |case, hosts| {
        let [cart, api, users, web] = &*hosts;
        let mut pool = open(cart, api, HUNG);
        for _ in 0..5 {
            // Calls without a pause between them may be the steps of a login.
            sleep(Duration::from_millis(60));
            pool.iter_mut().for_each(call);
        }
        eventually(PATIENCE, || {
            let snapshot = case.agent.snapshot();
            let flows = snapshot["flows"].as_array().into_iter().flatten();
            let mut answered = flows.filter(|of| of["answers"] == 5 * HUNG);
            ensure(answered.any(|of| of["pod"] == *cart.name), || {
                snapshot["flows"].to_string()
            })
        });
        sleep(PAST);

        // Most of the pool is evicted before it hangs, and all of it is the longest idle afterwards.
        let mut crowd = open(users, web, CROWD);
        crowd.iter_mut().for_each(call);
        pool.iter_mut().for_each(request);
        crowd.iter_mut().for_each(call);

        found(case.agent, &[(cart, api)]);
        let own = |(client, _): &Connection| client.local_addr().unwrap().to_string();
        let hung: BTreeSet<String> = pool.iter().map(own).collect();
        eventually(PATIENCE, || {
            let events = case.agent.past_events();
            let events = events
                .lines()
                .filter_map(|of| serde_json::from_str::<Value>(of).ok());
            let stalled = events.filter(|of| of["result"] == "stalled");
            let sources: BTreeSet<String> = stalled
                .filter_map(|of| of["source"].as_str().map(str::to_owned))
                .collect();
            ensure(sources == hung, || format!("{sources:?}"))
        });
        let metrics = case.metrics();
        let evicted =
            |state| metrics.count("tracer_connections_evicted_total", &[("state", state)]);
        assert!(evicted("idle") >= 2 * CROWD as u64 - 16_384);
        assert_eq!(evicted("waiting"), 0);
        let verdict = case.agent.why(Some(&users.name));
        assert_eq!(verdict["health"], "fine", "{verdict}");
        let unknown = verdict["unknown"].to_string();
        assert!(unknown.contains("more connections than"), "{unknown}");
    });
}
