//! Verdicts on single pods, in recordings of `tests::field::replay`. These cases vary only the judgement: the live `why_*`
//! tests show that the agent collects each kind of their evidence.

use tracer_diagnosis::query::node_recording;

use crate::hosts::{HANGS, NO_ANSWER, failed, read, replay, replay_over};

/// A Service sent 30 calls to a pod that had closed its listener. Then a new pod answered for 25 s.
#[test]
fn a_rollout_that_loses_many_calls_is_found() {
    replay(
        "rollout-loses-calls",
        ["web", "old", "new"],
        |[web, old, _]| {
            web.expect(
                "stopped-listening",
                &["still got calls", &old.name, &failed(30)],
            );
        },
    );
}

/// The server read 20 requests and answered 10.
#[test]
fn a_server_that_leaves_half_of_the_requests_unanswered_is_found() {
    replay("half-of-requests-unanswered", ["web", "api"], |[web, _]| {
        web.expect("unknown", &[HANGS, &failed(10)]);
    });
}

/// The server never accepted. The job's calls timed out, and the worker's processes exited while they waited.
#[test]
fn a_server_that_leaves_requests_unread_is_named() {
    replay(
        "unread-with-client-exit",
        ["job", "worker", "logs"],
        |[job, worker, logs]| {
            job.expect("requests-unread", &[&logs.name, &failed(6)]);
            worker.expect("requests-unread", &[&failed(2)]);
            logs.expect("requests-unread", &[]);
        },
    );
}

/// A firewall rule dropped the packets to `db`, and the accept queue of `api` was full.
#[test]
fn one_client_meets_a_policy_and_a_full_accept_queue() {
    replay(
        "policy-and-accept-queue",
        ["cart", "db", "api"],
        |[cart, db, api]| {
            cart.expect_each(&[
                ("firewall-rule", &[&db.at(5432), &failed(9)]),
                ("accept-queue-full", &[&api.at(80), &failed(6)]),
            ]);
            db.expect("firewall-rule", &[&failed(9)]);
            api.expect("accept-queue-full", &[&failed(6)]);
        },
    );
}

/// A firewall rule dropped one client's packets. The other's were lost without a drop.
#[test]
fn a_policy_does_not_explain_what_is_lost_elsewhere() {
    replay(
        "policy-and-loss",
        ["denied", "cart", "api"],
        |[denied, cart, api]| {
            denied.expect("firewall-rule", &[&failed(9)]);
            cart.expect("unknown", &[NO_ANSWER, &failed(6)]);
            api.expect_each(&[
                ("firewall-rule", &[&failed(9)]),
                ("unknown", &["no answer", &failed(6)]),
            ]);
        },
    );
}

/// A tc program dropped the queries to one server, and a full queue those to the other.
#[test]
fn lookups_of_one_client_are_dropped_for_two_reasons() {
    replay(
        "lookups-dropped-at-tc-and-queue",
        ["cart", "first", "second"],
        |[cart, first, second]| {
            cart.expect_each(&[
                ("bpf-filter", &[&first.at(53), &failed(9)]),
                ("send-queue-full", &[&second.at(53), &failed(6)]),
            ]);
        },
    );
}

/// One server never accepted, and packets above 1,420 bytes to the client were lost.
#[test]
fn one_server_hangs_while_large_packets_of_another_are_lost() {
    replay(
        "hang-and-large-packets",
        ["cart", "hung", "files"],
        |[cart, hung, files]| {
            cart.expect_each(&[
                ("requests-unread", &[HANGS, &hung.at(80), &failed(7)]),
                ("large-packets-lost", &[&files.name, &failed(5)]),
            ]);
            hung.expect("requests-unread", &[HANGS, &failed(7)]);
            files.expect("large-packets-lost", &[&failed(5)]);
        },
    );
}

/// The answers over UDP were truncated, and a firewall rule dropped TCP to port 53.
#[test]
fn a_policy_that_forgets_tcp_is_named_after_truncated_answers() {
    replay("policy-forgets-tcp", ["cart", "dns"], |[cart, _]| {
        cart.expect("firewall-rule", &["too large for udp", &failed(6)]);
    });
}

/// One DNS server, behind a Service, had no socket. The other read its queries and did not answer.
#[test]
fn a_closed_port_is_distinguished_from_a_server_that_does_not_answer() {
    replay(
        "closed-and-mute-dns",
        ["cart", "closed", "web", "mute"],
        |[cart, _, web, mute]| {
            cart.expect("port-closed", &[&failed(5)]);
            web.expect(
                "unknown",
                &["no answer|does not answer|unanswered", &failed(6)],
            );
            mute.expect("unknown", &["6 of 6", "unanswered"]);
        },
    );
}

/// Every third query to the upstream server was lost. The errors of `broken` are unrelated.
#[test]
fn errors_of_a_forwarder_are_traced_to_its_upstream_server() {
    replay_over(
        &["ipv6"],
        "forwarder-ipv6",
        ["cart", "forwarder", "upstream", "web", "broken"],
        |[cart, forwarder, upstream, web, _]| {
            cart.expect(
                "dns-upstream-silent",
                &[&forwarder.name, &upstream.at(53), "8 of 24"],
            );
            web.expect("dns-server-error", &["servfail", &failed(6)]);
        },
    );
}

/// Both replicas of a Service refused one name and resolved another.
#[test]
fn errors_of_all_replicas_are_blamed_on_none_of_them() {
    replay(
        "all-replicas-refuse",
        ["cart", "one", "two"],
        |[cart, _, _]| {
            cart.expect("dns-server-error", &["16 of"]);
        },
    );
}

/// The first 7 SYNs to port 80 and all to port 81 were lost without a drop.
#[test]
fn syns_that_are_lost_elsewhere_get_no_cause() {
    replay(
        "syns-lost-elsewhere",
        ["slow", "failing", "api"],
        |[slow, failing, api]| {
            slow.expect("unknown", &["second try", "7 of 12", &api.at(80)]);
            failing.expect("unknown", &[NO_ANSWER, &failed(6)]);
        },
    );
}

/// As with TLS or a database: the first messages were small. Packets above 1,350 bytes to the client were lost.
#[test]
fn a_large_answer_that_is_lost_after_small_ones_is_named() {
    replay("large-answer-after-small", ["cart", "db"], |[cart, db]| {
        db.expect("large-packets-lost", &[&failed(5)]);
        cart.expect("large-packets-lost", &[&failed(5)]);
    });
}

/// Each client sent one message inside TLS, and closed after 2 s without an answer. `shipper` (Node.js) and `script` (Python)
/// closed TLS in order at port 6514, and `browser` at port 443. `cart` aborted the connection at port 9000.
#[test]
fn inside_tls_a_log_shipper_and_a_timeout_both_give_a_warning() {
    let (recording, _) = read("messages-and-requests-inside-tls");
    for pod in ["shipper", "script", "browser", "cart"] {
        let name = format!("(netns)/{pod}").parse().unwrap();
        let verdict = node_recording::verdict(&recording, Some(&name)).unwrap();
        assert_eq!(verdict.health, tracer_diagnosis::Health::Warning, "{pod}");
        let text = crate::complaints::words(&verdict);
        assert!(text.contains("which TLS hides"), "{text}");
    }
}

/// A firewall rule dropped the packets of `denied`, and `cart` failed because the same server's accept queue was full.
#[test]
fn two_clients_of_one_server_fail_for_different_reasons() {
    let names = ["denied", "cart", "api"];
    replay("two-clients-of-one-server", names, |[denied, cart, api]| {
        denied.expect("firewall-rule", &[&failed(9)]);
        cart.expect("accept-queue-full", &[&failed(6)]);
        api.expect_each(&[
            ("firewall-rule", &[&failed(9)]),
            ("accept-queue-full", &[&failed(6)]),
        ]);
    });
}

/// The server answered queries for `corp.test` after 700 ms, and others at once. A network path cannot delay only some names.
#[test]
fn a_server_that_is_slow_for_one_zone_is_named() {
    replay("slow-for-one-zone", ["cart", "dns"], |[cart, dns]| {
        cart.expect("dns-server-slow", &[&dns.name, "corp.test"]);
    });
}

/// The queries to one of the two replicas of a Service were lost.
#[test]
fn one_silent_replica_is_named_while_the_other_answers() {
    let names = ["cart", "good", "bad"];
    replay("../node/silent-replica", names, |[cart, good, bad]| {
        let address = good.ip.trim_matches(['[', ']']);
        cart.expect("dns-replica-fails", &[&bad.name, address]);
    });
}

/// The sidecar accepted 6 calls. The upstream server refused its connects, so it answered with an error of its own.
#[test]
fn an_upstream_that_the_sidecar_cannot_reach_counts_each_call_once() {
    replay("../node/mesh-upstream", ["cart", "api"], |[cart, _]| {
        let proxy = "the mesh proxy that cannot reach this upstream";
        cart.expect("port-closed", &[&failed(6), proxy]);
    });
}
