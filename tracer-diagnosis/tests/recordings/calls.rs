//! `calls` on every recording, and the ledger on edited ones.

use serde_json::{Value, json};
use tracer_diagnosis::{
    Answers, Health,
    calls::{MOST_ROWS, text, view::View},
    recordings,
};
use tracer_model::{question::Subject, recording::Recording, snapshot::Snapshot, text::with_width};

use crate::cases::{about, case, check_all_but, of_node};

/// The length of the longest line that could have been broken.
fn widest(text: &str) -> usize {
    let breakable = text
        .lines()
        .filter(|line| line.split_whitespace().all(|word| word.len() < 55));
    breakable
        .map(|line| line.chars().count())
        .max()
        .unwrap_or_default()
}

#[test]
fn every_view_fits_its_schema_and_the_terminal() {
    // A row of each has more results than calls.
    let unbalanced = ["client-and-server-bursts", "invalid-untranslated-2"];
    check_all_but(&unbalanced, |answers| {
        let Ok(view) = answers.calls(None) else {
            return Vec::from_iter(
                answers
                    .verdict()
                    .is_ok()
                    .then(|| "it has only a verdict".to_owned()),
            );
        };
        tracer_reference::schema::assert_fits("calls", [&view]);
        let too_wide = |columns| {
            let text = with_width(columns, || text::wide(&view));
            (widest(&text) > columns).then(|| format!("wider than {columns}:\n{text}"))
        };
        let unbalanced = view.rows.iter().filter(|row| {
            let sum = row.served.zip(row.waiting).map(|(served, waiting)| {
                served + waiting + row.corrected.values().sum::<u64>() + row.expected + row.failed
            });
            sum != row.seen
        });
        let unbalanced =
            unbalanced.map(|row| format!("{} does not balance: {}", row.peer, json!(row)));
        [80, 100]
            .into_iter()
            .filter_map(too_wide)
            .chain(unbalanced)
            .collect()
    });
}

fn select(answers: &Answers, to: &str) -> View {
    answers.calls(Some(&to.parse().unwrap())).unwrap()
}

#[test]
fn a_broken_answer_is_not_served() {
    // Of 32 answers, 13 were cut off when the flow was read, and one just afterwards.
    let view = select(case("download-cut"), "svc/gateway");
    let row = &view.rows[0];
    assert_eq!((row.seen, row.served, row.failed), (Some(32), Some(18), 14));
}

#[test]
fn to_selects_the_other_end_in_either_direction() {
    let all = case("download-cut");
    let gateway = about(all, Subject::Workload("deployment/s601/gateway".into()));
    for (answers, to, expected, matched) in [
        (
            all,
            "gateway",
            Some("users > svc/gateway:8080"),
            "Service s601/gateway",
        ),
        (
            all,
            "gateway.s601.svc.cluster.local:8080",
            Some("users > svc/gateway:8080"),
            "Service s601/gateway",
        ),
        (
            all,
            "deploy/gateway:8080",
            Some("users > svc/gateway:8080"),
            "deployment s601/gateway",
        ),
        (all, "10.96.210.39", Some("users > svc/gateway:8080"), ""),
        (all, "svc/other/gateway", None, ""),
        (all, "svc/gateway:81", None, ""),
        (
            &gateway,
            "deploy/users",
            Some("users"),
            "deployment s601/users",
        ),
        (&gateway, "10.244.1.0/24:8080", Some("users"), ""),
        (&gateway, ":9000", Some(":9000"), ""),
    ] {
        let view = select(answers, to);
        let peers: Vec<&str> = view.rows.iter().map(|row| &*row.peer).collect();
        assert_eq!(
            peers.len(),
            usize::from(expected.is_some()),
            "{to}: {peers:?}"
        );
        assert!(
            peers
                .iter()
                .zip(expected)
                .all(|(peer, part)| peer.contains(part)),
            "{to}: {peers:?}"
        );
        assert_eq!(view.to.unwrap().matched.concat(), matched, "{to}");
    }
}

#[test]
fn a_service_selects_the_calls_to_it_and_a_repeated_syn_counts_once() {
    // 51 SYNs of 17 connects were dropped.
    assert_eq!(
        select(case("node-port-not-forwarded"), "svc/registry").rows[0].failed,
        17
    );
    assert_eq!(
        select(case("connect-hangs-at-empty-service"), ":53").rows[0].served,
        Some(2)
    );
}

/// A node without events, on which one pod has these flows to different servers.
fn with_flows(servers: u16, traffic: &Value, are_events_lost: bool) -> Answers {
    let mut snapshot: Value =
        serde_json::from_str(&recordings::text("download-cut-off").0).unwrap();
    let mut flows = snapshot["flows"].as_array().unwrap().iter();
    let pod = flows.find(|flow| flow["side"] == "client").unwrap()["pod"].clone();
    let flow = |server: u16| {
        let address = format!("198.18.{}.{}", server / 256, server % 256);
        let mut flow = json!({"pod": pod, "side": "client", "address": address, "port": 443});
        flow.as_object_mut()
            .unwrap()
            .extend(traffic.as_object().unwrap().clone());
        flow
    };
    snapshot["flows"] = (0..servers).map(flow).collect();
    let time = snapshot["time"].clone();
    for hook in snapshot["hooks"]
        .as_array_mut()
        .unwrap()
        .iter_mut()
        .filter(|_| are_events_lost)
    {
        (hook["lost"], hook["last_lost"]) = (json!(1000), time.clone());
    }
    of_node(Recording::of(serde_json::from_value(snapshot).unwrap()))
}

fn failed(answers: &Answers) -> u64 {
    answers
        .calls(None)
        .unwrap()
        .rows
        .iter()
        .map(|row| row.failed)
        .sum()
}

#[test]
fn answers_that_are_cut_off_fail_although_their_events_are_lost() {
    let answers = with_flows(
        1,
        &json!({"outcomes": {"cut_off": 200}, "answers": 200}),
        true,
    );
    assert_eq!(
        (answers.verdict().unwrap().health, failed(&answers)),
        (Health::Warning, 200)
    );
}

#[test]
fn a_few_failures_at_each_of_many_servers_add_up() {
    for (outcome, are_events_lost) in [("closed", false), ("reset", true)] {
        let all = with_flows(
            30,
            &json!({"outcomes": {outcome: 4}, "bytes_sent": 400}),
            are_events_lost,
        );
        assert_eq!(
            (all.verdict().unwrap().health, failed(&all)),
            (Health::FailsElsewhere, 120)
        );
        let few = json!({"outcomes": {outcome: 1, "answered": 99}, "answers": 99});
        let few = with_flows(30, &few, are_events_lost);
        assert_eq!(
            (few.verdict().unwrap().health, failed(&few)),
            (Health::Warning, 30)
        );
    }
}

#[test]
fn with_a_thousand_peers_the_text_says_what_it_left_out() {
    let answers = with_flows(
        1000,
        &json!({"outcomes": {"answered": 1}, "answers": 1}),
        false,
    );
    let view = answers.calls(None).unwrap();
    assert_eq!(
        (view.rows.len(), view.rows_omitted),
        (MOST_ROWS, 1000 - MOST_ROWS)
    );
    let text = text::text(&view);
    assert!(
        text.contains("25 of 1,000 rows") && text.contains("975 more rows"),
        "{text}"
    );
    assert_eq!(
        select(&answers, "198.18.3.231").rows.len(),
        1,
        "no limit hides what is asked for"
    );
}

#[test]
fn one_hook_or_one_pod_of_the_subject_is_enough_for_a_gap() {
    const CALLS: &str = "some failed calls have no event";
    const DROPS: &str = "some dropped packets have no event";
    const NAMES: &str = "has left out some looked-up names";
    const SERVED: &str = "lookups that the subject answers";
    let whole: Value = serde_json::from_str(&recordings::text("download-cut-off").0).unwrap();
    let lost = |hook: &str| {
        let mut hooks = whole["hooks"].as_array().unwrap().iter();
        let place = hooks.position(|of| of["name"] == hook).unwrap();
        format!("/hooks/{place}/lost")
    };
    // The subject is the second pod.
    let [own, other] =
        [1, 2].map(|place| format!("(netns)/{}", whole["pods"][place]["pod"].as_str().unwrap()));
    let served = |place: usize| format!("/pods/{place}/dns/served/noerror");
    let omitted =
        |cut: &str, complete: &str| json!([{"pod": cut, "omitted": 3}, {"pod": complete}]);
    for (field, value, expected) in [
        (lost("tcp"), json!(0), None),
        (lost("tcp"), json!(3), Some(CALLS)),
        (lost("dns"), json!(3), Some(CALLS)),
        (lost("drops"), json!(3), Some(DROPS)),
        (served(1), json!(3), Some(SERVED)),
        (served(2), json!(3), None),
        ("/looked_up".to_owned(), omitted(&own, &other), Some(NAMES)),
        ("/looked_up".to_owned(), omitted(&other, &own), None),
    ] {
        let mut snapshot = whole.clone();
        *snapshot.pointer_mut(&field).unwrap() = value;
        let node = of_node(Recording::of(Snapshot::from_stored(snapshot).unwrap()));
        let view = about(&node, Subject::Pod(own.clone())).calls(None).unwrap();
        let missing = view.missing.join("\n");
        for gap in [CALLS, DROPS, NAMES, SERVED] {
            let is_expected = expected == Some(gap);
            assert_eq!(
                missing.contains(gap),
                is_expected,
                "{field}: {gap}\n{missing}"
            );
        }
    }
}

#[test]
fn names_that_others_choose_stay_text() {
    let (snapshot, events) = recordings::text("download-cut-off");
    let head = format!(
        "{{\"tracer_recording\":1,\"events\":{},\"redacted\":false}}",
        events.lines().count()
    );
    let file = format!("{head}\n{snapshot}\n{events}").replace("cart", r"ca\u001b[2J\nrt");
    let view = of_node(Recording::parse(&file).unwrap())
        .calls(None)
        .unwrap();
    let text = text::wide(&view);
    assert!(
        text.contains("[2J") && !text.contains('\x1b') && !text.contains("\nrt"),
        "{text}"
    );
}

/// No cause fits these faults, or the one that does lacks the deciding fact.
#[test]
fn the_usual_text_has_the_deciding_evidence() {
    for (name, facts) in [
        (
            "outside-remembers-source-ports",
            &[
                "203.0.113.113:8113",
                "the source port takes only",
                "invalid",
            ][..],
        ),
        (
            "two-nodes-hold-one-address",
            &["203.0.113.121:16421 (held by 2 nodes: node2 and node3)"],
        ),
        (
            "plain-http2-to-outside-tls",
            &[
                "20 closed by the server before an answer",
                "http2",
                "33 B from the client",
                "0 B back",
            ],
        ),
        (
            "balancer-closes-quiet-streams",
            &["203.0.113.125:16443", "All: after 5.9 to 6.0 s idle"],
        ),
        (
            "datagrams-miss-host-port",
            &["node3:18428 udp", "0 received", "no_socket; on node3"],
        ),
        (
            "rollout-ends-busy-connections",
            &[
                ":8443",
                "7 closed by the server before an answer. All: in a pod that is deleted",
                "of its exit",
            ],
        ),
        (
            "connect-without-timeout",
            &["203.0.113.129:5432", "1 still connecting"],
        ),
    ] {
        let text = text::text(&case(name).calls(None).unwrap());
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        for fact in facts {
            assert!(words.contains(fact), "{name} lacks {fact}:\n{text}");
        }
    }
}
