//! `tracer why` on connects that still wait, because their client has no timeout.

use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::connect;
use serde_json::{Value, json};
use tests::eventually;
use tests::field::apps::Seen;
use tests::field::{Case, Host, replay};
use tests::tcp::client::{Attempt, Means};
use tests::wait::ensure;

const SOON: Duration = Duration::from_secs(20);
/// More than the kernel's array of attempts holds.
const MANY: usize = 100;

/// Begins a connect, which goes on until its socket is dropped.
fn begin(client: &Host, to: SocketAddr) -> OwnedFd {
    let socket = (client.netns).run(|| Attempt::endless(to, Means::Polled).socket());
    assert_eq!(connect(&socket, &to), Err(Errno::INPROGRESS));
    socket
}

/// Waits until the snapshot has so many waiting and failed connects between these two.
fn await_counts(case: &Case, client: &Host, to: SocketAddr, waiting: usize, failed: &Value) {
    eventually(SOON, || {
        let snapshot = case.agent.snapshot();
        let all = &snapshot["connects_by_server"];
        let is_right = all.as_array().into_iter().flatten().any(|own| {
            (&own["pod"], &own["called"]) == (&json!(client.name), &json!(to))
                && own["waiting"] == waiting
                && own["failed"] == *failed
        });
        ensure(is_right, || all.to_string())
    });
}

fn timeouts(case: &Case, client: &Host) -> u64 {
    let labels = [("pod", client.netns.name()), ("result", "timeout")];
    case.metrics().count("tracer_pod_connects_total", &labels)
}

#[test]
fn a_connect_that_waits_is_found_and_counts_once_when_it_ends() {
    replay(["one", "many", "db"], |case, [one, many, db]| {
        // So many SYNs would overflow the queue of a neighbour that is not resolved yet.
        let _server = db.serve(80);
        many.call(1, db.at(80), Seen::Answer);
        let _lost = case.lose(db, "tcp dport 5432");
        let to = db.at(5432);
        let only = begin(one, to);
        let all: Vec<_> = (0..MANY).map(|_| begin(many, to)).collect();
        await_counts(case, one, to, 1, &Value::Null);
        await_counts(case, many, to, MANY, &Value::Null);

        let waits = "still waits for an answer from";
        case.expect_after(one, &["1 tcp connect of", waits, &to.to_string()], || {});
        case.expect_after(many, &["100 tcp connects of", "still wait for"], || {});
        eventually(SOON, || {
            let history = case.agent.api("GET", "/api/v1/findings").body;
            let is_known = history.contains(&one.name) && history.contains("still wait");
            ensure(is_known, || history)
        });
        assert_eq!([timeouts(case, one), timeouts(case, many)], [0, 0]);
        case.save_recording("waits");

        drop((only, all));
        await_counts(case, one, to, 0, &json!({"timeout": 1}));
        await_counts(case, many, to, 0, &json!({"timeout": MANY}));
        case.expect_after(one, &["1 of 1 tcp connect of", "got no answer"], || {});
        case.expect_after(many, &["100 of 101 tcp connects of|100 of 100 tcp"], || {});
        case.expect_not(one, "still wait");
        case.expect_not(many, "still wait");
        assert_eq!(
            [timeouts(case, one), timeouts(case, many)],
            [1, MANY as u64]
        );
    });
}
