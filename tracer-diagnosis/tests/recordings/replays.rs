//! Verdicts on single pods, in recordings of `tests::field::replay`. These cases vary only the judgement: the live `why_*`
//! tests show that the agent collects each kind of their evidence.

use std::fs::{self, File};

use serde_json::{Value, json};
use tracer_diagnosis::query::{
    node_recording,
    saved::{self, Evidence},
};
use tracer_model::recording::Recording;

use crate::cases::findings;

const HANGS: &str =
    "accepts connections but does not answer|accepted connections but did not answer";
const NO_ANSWER: &str = "no answer|does not answer";

/// The ways in which a finding reports this number of failures.
fn failed(count: usize) -> String {
    format!(", {count} of |; {count} of |, {count} established|; {count} established")
}

/// A pod of a recording.
struct Host<'a> {
    recording: &'a Recording,
    name: String,
    ip: String,
}

impl Host<'_> {
    fn at(&self, port: u16) -> String {
        format!("{}:{port}", self.ip)
    }

    /// Expects one finding, with this cause and all these words. `|` separates alternatives.
    #[track_caller]
    fn expect(&self, cause: &str, words: &[&str]) {
        self.expect_each(&[(cause, words)]);
    }

    /// Expects these findings and no others. The verdict on the node must name their causes too.
    #[track_caller]
    fn expect_each(&self, expected: &[(&str, &[&str])]) {
        let name = &self.name;
        let [of_pod, of_node] = [Some(name.as_str()), None].map(|pod| current(self.recording, pod));
        for &(cause, words) in expected {
            let is_expected = |finding: &Value| {
                let sentence = finding["sentence"].as_str().unwrap().to_lowercase();
                let has = |words: &&str| words.split('|').any(|words| sentence.contains(words));
                finding["cause"] == cause && words.iter().all(has)
            };
            assert!(
                of_pod.iter().any(is_expected),
                "{name}: no finding has {cause} and {words:?}: {of_pod:#?}"
            );
            assert!(
                of_node.iter().any(|finding| finding["cause"] == cause),
                "the node: no finding has {cause}: {of_node:#?}"
            );
        }
        assert_eq!(of_pod.len(), expected.len(), "{name}: {of_pod:#?}");
    }
}

/// The findings about current failures of a pod, or of the node.
fn current(recording: &Recording, pod: Option<&str>) -> Vec<Value> {
    let pod = pod.map(|name| name.parse().unwrap());
    let verdict = json!(node_recording::verdict(recording, pod.as_ref()).unwrap());
    let all = findings(&verdict).iter();
    all.filter(|finding| finding["weight"] != "past")
        .cloned()
        .collect()
}

/// A recording, and its text.
fn read(file: &str) -> (Box<Recording>, String) {
    let path = format!(
        "{}/recordings/replays/{file}.recording",
        env!("CARGO_MANIFEST_DIR")
    );
    let files = [(file.to_owned(), File::open(&path))];
    let Evidence::Node(recording) = saved::read(files.into_iter(), None).unwrap() else {
        panic!("{file} is not the recording of a node");
    };
    (recording, fs::read_to_string(path).unwrap())
}

/// Checks the IPv4 pods and the IPv6 pods. The names are in the order of the live replay, which decides their addresses.
fn replay<const N: usize>(file: &str, names: [&str; N], check: impl Fn([Host; N])) {
    replay_over(&["ipv4", "ipv6"], file, names, check);
}

fn replay_over<const N: usize>(
    families: &[&str],
    file: &str,
    names: [&str; N],
    check: impl Fn([Host; N]),
) {
    // A pod that no packet reaches is named only in events.
    let (recording, text) = read(file);
    let mut index = 0;
    for &family in families {
        check(names.map(|name| {
            index += 1;
            let end = format!("-{name}-{family}");
            let pod = text.split(['"', '/']).find(|word| word.ends_with(&end));
            Host {
                recording: &recording,
                name: format!("(netns)/{}", pod.expect(name)),
                ip: match family {
                    "ipv4" => format!("10.{index}.0.2"),
                    _ => format!("[fd00::{index:x}:0:2:0:53]"),
                },
            }
        }));
    }
}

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

/// Every third query to the upstream server was lost. The errors of `broken` are unrelated. The live test uses IPv4.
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
fn inside_tls_a_log_shipper_is_fine_and_a_timeout_is_found() {
    let (recording, _) = read("messages-and-requests-inside-tls");
    for (pod, only_sends) in [
        ("shipper", true),
        ("script", true),
        ("browser", false),
        ("cart", false),
    ] {
        let name = format!("(netns)/{pod}").parse().unwrap();
        let verdict = node_recording::verdict(&recording, Some(&name)).unwrap();
        let has_doubt = verdict
            .blind_spots
            .iter()
            .any(|of| of.contains("TLS hides"));
        let is_fine = verdict.health == tracer_diagnosis::Health::Fine;
        assert_eq!([is_fine, has_doubt], [only_sends; 2], "{pod}");
    }
}
