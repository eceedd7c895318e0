//! Which findings are one story, and what a question sees of it.

use serde_json::{Value, json};
use tracer_model::{
    nodes::Nodes,
    recording::{Bundle, BundleWriter},
};

use super::{history::History, since, timelines::Timelines};
use crate::query::saved::{Evidence, of_bundle};

fn at(second: u64) -> String {
    format!("2026-01-01T12:{:02}:{:02}.000Z", second / 60, second % 60)
}

/// A finding of one node.
#[derive(Clone)]
struct Found {
    node: &'static str,
    span: [u64; 2],
    entry: Value,
    course: Value,
    has_stopped: bool,
}

/// Ten connects of a pod to `10.0.0.HOST:80` fail.
fn found(node: &'static str, span: [u64; 2], cause: &str, pod: &str, host: u8) -> Found {
    let (namespace, _) = pod.split_once('/').unwrap();
    Found {
        node,
        span,
        has_stopped: true,
        entry: json!({"cause": cause, "headline": format!("{cause} at {host}"), "hit": format!("{pod} fails"),
            "sentence": format!("{pod} fails"), "severity": "warning", "pods": [pod], "pod_count": 1}),
        course: json!({
            "totals": [{"count": 10, "what": "TCP connects failed", "namespaces": {namespace: 10}}],
            "ties": {"cause": cause, "rank": if cause == "unknown" { 0 } else { 2 }, "pods": [pod],
                "faults": [format!("{cause}  {host}")], "endpoints": [format!("10.0.0.{host}:80")]},
        }),
    }
}

impl Found {
    fn tied(mut self, field: &str, values: &[&str]) -> Self {
        self.course["ties"][field] = json!(values);
        self
    }
}

/// The server's node drops the packets.
fn policy(span: [u64; 2], host: u8) -> Found {
    let mut found = found("n3", span, "network-policy", "shop/db", host)
        .tied("pods", &[])
        .tied("witnessed", &[&format!("10.0.0.{host}:80")]);
    found.course["totals"] =
        json!([{"count": 40, "what": "packets were dropped", "indirect": true}]);
    found
}

/// What the agent of a node answers.
fn history(node: &str, all: &[Found]) -> Value {
    let own = all.iter().enumerate().filter(|(_, of)| of.node == node);
    let (entries, open): (Vec<Value>, Vec<Value>) = own
        .map(|(id, of)| {
            let [start, mut end] = of.span.map(|second| {
                let mut entry = of.entry.clone();
                (entry["finding"], entry["time"]) = (id.into(), at(second).into());
                entry
            });
            end["change"] = if of.has_stopped { "ended" } else { "changed" }.into();
            end["course"] = of.course.clone();
            (start, end)
        })
        .unzip();
    json!({"time": at(900), "since": "2026-01-01T00:00:00Z", "entries": entries, "open": open})
}

fn timeline(about: &str, all: &[Found]) -> Timelines {
    let mut bundle =
        BundleWriter::new(Vec::new(), "it", vec![about.to_owned()], Some("1h")).unwrap();
    for node in ["n1", "n2", "n3"] {
        let history = history(node, all);
        bundle.answer(node, &[], &format!("{history}\n")).unwrap();
        let history = History::new(serde_json::from_value(history).unwrap(), None).unwrap();
        tracer_reference::schema::assert_fits(
            "node-timeline",
            [since::json(
                &history,
                std::time::UNIX_EPOCH,
                Vec::new(),
                &super::complaint::PastComplaint::default(),
            )],
        );
    }
    read(&String::from_utf8(bundle.finish(&Nodes::default()).unwrap()).unwrap())
}

fn read(bundle: &str) -> Timelines {
    match of_bundle(&Bundle::parse(bundle).unwrap(), None).unwrap() {
        Evidence::Past(timelines) => timelines,
        _ => panic!("it is no timeline"),
    }
}

fn answer(about: &str, all: &[Found]) -> Value {
    let answer = serde_json::to_value(timeline(about, all).json()).unwrap();
    tracer_reference::schema::assert_fits("timeline", [&answer]);
    answer
}

fn column(list: &Value, field: &str) -> Vec<Value> {
    list.as_array()
        .unwrap()
        .iter()
        .map(|of| of[field].clone())
        .collect()
}

fn causes(all: &[Found]) -> Vec<Value> {
    column(&answer("all", all)["stories"], "cause")
}

/// The clients of shop/api fail, and it may only wait for its own calls.
fn unready(span: [u64; 2]) -> Found {
    let found = found("n2", span, "service-pods-not-ready", "shop/web", 2);
    found
        .tied("servers", &["shop/api"])
        .tied("waits_for", &["shop/api"])
}

fn cascade() -> Vec<Found> {
    let mut policy = policy([600, 800], 1);
    policy.course["changed"] =
        json!([{"time": at(596), "what": "it", "text": "began 4 s after it"}]);
    vec![
        policy,
        found("n1", [602, 801], "unknown", "shop/api", 1),
        unready([630, 810]),
    ]
}

#[test]
fn a_fault_on_three_nodes_is_one_story_with_one_start_and_one_end() {
    insta::assert_snapshot!(timeline("all", &cascade()).page().text());
    let answer = answer("all", &cascade());
    let entries = &answer["findings"];
    assert_eq!(
        column(entries, "change"),
        ["started", "changed", "changed", "ended"]
    );
    assert_eq!(
        column(entries, "finding"),
        vec![answer["stories"][0]["id"].clone(); 4]
    );
    assert_eq!(
        entries[3]["figures"],
        json!({"TCP_connects_failed": 20, "seconds": 210})
    );
    // Only a verdict on the present can show that no call fails.
    assert_eq!(answer["health"], "unknown");
}

#[test]
fn a_story_goes_on_while_one_of_its_nodes_has_failures() {
    let mut all = cascade();
    all[2].has_stopped = false;
    all[0].span[1] = 880;
    all[1].span[1] = 880;
    let answer = answer("all", &all);
    assert_eq!(column(&answer["stories"], "over"), [false]);
    assert_eq!(answer["health"], "warning");
}

#[test]
fn different_faults_at_the_same_time_stay_apart() {
    let both = found("n1", [601, 800], "unknown", "shop/api", 1)
        .tied("endpoints", &["10.0.0.1:80", "10.0.0.2:80"]);
    assert_eq!(
        causes(&[policy([600, 800], 1), policy([600, 800], 2), both]),
        ["network-policy"; 2]
    );
    for other in [
        found("n1", [600, 800], "unknown", "shop/api", 2),
        found("n1", [600, 800], "route-missing", "shop/api", 1),
        found("n1", [300, 800], "unknown", "shop/api", 1),
        policy([100, 200], 1),
    ] {
        assert_eq!(causes(&[policy([600, 800], 1), other]).len(), 2);
    }
}

#[test]
fn calls_that_had_long_failed_do_not_explain_an_unready_pod() {
    let exporter = found("n1", [100, 800], "firewall-rule", "shop/api", 1);
    assert_eq!(causes(&[exporter, unready([630, 800])]).len(), 2);
}

#[test]
fn of_pods_that_wait_for_each_other_the_first_has_the_cause() {
    let first = found("n1", [625, 800], "unknown", "shop/api", 1);
    let first = first
        .tied("servers", &["shop/web"])
        .tied("waits_for", &["shop/web"]);
    assert_eq!(causes(&[first, unready([630, 800])]), ["unknown"]);
}

#[test]
fn a_burst_with_another_cause_is_part_of_a_flapping_fault() {
    let all = [
        found("n1", [600, 780], "forwarding-off", "shop/api", 1),
        found("n1", [800, 805], "not-forwarded", "shop/api", 1),
    ];
    assert_eq!(causes(&all), ["forwarding-off"]);
}

#[test]
fn a_namespace_sees_only_its_own_share_of_a_fault() {
    let mut shared = found("n1", [600, 800], "forwarding-off", "bank/api", 1);
    shared.entry["pods"] = json!(["bank/api", "shop/web-0"]);
    shared.course["totals"][0]["namespaces"] = json!({"bank": 7, "shop": 3});
    let all = [
        shared,
        found("n2", [600, 800], "port-closed", "bank/web", 2),
    ];
    let shop = answer("namespace=shop", &all).to_string();
    assert!(
        shop.contains("; 3 TCP connects failed") && !shop.contains("bank"),
        "{shop}"
    );
    for (about, count) in [
        ("namespace=bank", 2),
        ("namespace=sho", 0),
        ("workload=statefulset/shop/web", 1),
    ] {
        assert_eq!(
            column(&answer(about, &all)["stories"], "id").len(),
            count,
            "{about}"
        );
    }
}

/// Neither the same time nor the same client or node shows that a sick node is the cause.
#[test]
fn a_sick_node_has_only_the_findings_whose_server_fails_on_it() {
    let mut full = found("n2", [600, 800], "neighbour-table-full", "shop/db", 1);
    (full.entry["severity"], full.entry["rule"]) = ("critical".into(), "table-full".into());
    let calls = |node, client, server| {
        let found = found(node, [601, 800], "unknown", client, 2);
        found
            .tied("servers", &[server])
            .tied("server_nodes", &["n2"])
    };
    for (other, stories) in [
        (calls("n1", "shop/api", "shop/db"), 1),
        (calls("n1", "shop/api", "bank/db"), 2),
        (calls("n2", "shop/db", "infra/dns"), 2),
    ] {
        assert_eq!(causes(&[full.clone(), other]).len(), stories);
    }
}

#[test]
fn pods_without_a_name_link_nothing() {
    let unnamed = "(unknown)/(unknown)";
    let waiting = unready([630, 800]).tied("waits_for", &[unnamed]);
    let other = found("n1", [625, 800], "port-closed", unnamed, 1);
    assert_eq!(causes(&[other, waiting]).len(), 2);
}

#[test]
fn a_server_gets_only_the_calls_to_it() {
    let direct =
        found("n1", [600, 800], "port-closed", "shop/api", 1).tied("servers", &["data/db"]);
    let mixed = found("n3", [600, 800], "port-closed", "bank/api", 1)
        .tied("servers", &["data/db", "bank/db"]);
    let all = [direct, unready([630, 800]), mixed];
    assert_eq!(total("all", &all), 30);
    for about in ["pod=data/db", "namespace=data"] {
        let total = &answer(about, &all)["stories"][0]["totals"][0];
        assert_eq!(
            (&total["count"], &total["at_least"]),
            (&json!(10), &json!(true)),
            "{about}"
        );
    }
}

#[test]
fn the_totals_of_earlier_releases_are_read() {
    let mut first = found("n1", [100, 200], "port-closed", "shop/api", 1);
    first.entry["sentence"] = "resolved: it; at least 1,200 TCP connects failed".into();
    first.course = Value::Null;
    let mut later = found("n2", [600, 800], "reset-by-server", "shop/web", 2);
    later.course["totals"][0]["what"] = "established connections failed".into();
    let text = timeline("all", &[first, later]).page().text();
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    for total in [
        "at least 1,200 TCP connects failed; it lasted 1 min 40 s",
        "10 requests or connections failed",
    ] {
        assert!(text.contains(total), "{text}");
    }
}

#[test]
fn a_finding_with_the_calls_of_two_faults_does_not_take_the_cause_of_one() {
    let mut both = found("n1", [601, 800], "unknown", "bank/api", 1)
        .tied("endpoints", &["10.0.0.1:80", "10.0.0.2:80"])
        .tied("clients", &["10.1.0.8", "10.1.0.9"]);
    both.entry["pod_count"] = 2.into();
    let drops = policy([600, 800], 1).tied("clients", &["10.1.0.9"]);
    assert_eq!(causes(&[both, drops]), ["network-policy", "unknown"]);
}

/// Forwarding flaps on one node. Then a Service drops outside calls, across a restart of the agent, while a database is frozen.
#[test]
fn recorded_histories_of_three_faults_give_three_stories() {
    let timeline = read(include_str!("three-faults.histories"));
    let answer = serde_json::to_value(timeline.json()).unwrap();
    assert_eq!(
        column(&answer["stories"], "cause"),
        ["forwarding-off", "service-no-local-pod", "process-stopped"]
    );
    insta::assert_snapshot!(timeline.page().text());
}

fn total(about: &str, all: &[Found]) -> Value {
    answer(about, all)["stories"][0]["totals"][0]["count"].clone()
}

#[test]
fn each_question_gets_the_failures_of_its_own_pods() {
    let mut shared = found("n1", [600, 800], "port-closed", "shop/web-0", 1)
        .tied(
            "pods",
            &["shop/web-0", "shop/web-1", "shop/job", "bank/api"],
        )
        .tied("servers", &["data/db-0"]);
    let counts = &mut shared.course["totals"][0];
    counts["namespaces"] = json!({"bank": 1, "shop": 9});
    counts["pods"] = json!({"bank/api": 1, "shop/job": 2, "shop/web-0": 3, "shop/web-1": 4});
    counts["earlier_pods"] = json!({"shop/web-1": 3});
    let all = [shared];
    for (about, count) in [
        ("all", 10),
        ("node=n1", 10),
        ("namespace=shop", 9),
        ("workload=statefulset/shop/web", 7),
        ("pod=shop/web-0", 3),
        ("pod=shop/web-1", 1),
        ("workload=statefulset/data/db", 10),
    ] {
        assert_eq!(total(about, &all), count, "{about}");
    }
}

#[test]
fn a_client_without_a_count_does_not_get_the_failures_of_others() {
    let mut shared = found("n1", [600, 800], "port-closed", "shop/web-0", 1)
        .tied("pods", &["shop/web-0", "shop/web-1", "shop/late"])
        .tied("servers", &["data/db-0"]);
    let counts = &mut shared.course["totals"][0];
    counts["count"] = 1000.into();
    for number in 0..2 {
        counts["pods"][format!("shop/web-{number}")] = 2.into();
    }
    counts["earlier_pods"] = json!({"shop/web-1": 2});
    let all = [shared];
    for (about, count) in [
        ("pod=shop/web-0", Some(2)),
        ("pod=shop/web-1", None),
        ("pod=shop/late", None),
        ("pod=data/db-0", Some(1000)),
    ] {
        assert_eq!(column(&answer(about, &all)["stories"], "cause").len(), 1);
        assert_eq!(total(about, &all).as_u64(), count, "{about}");

        let stored = serde_json::from_value(history("n1", &all)).unwrap();
        let history = History::new(stored, about.strip_prefix("pod=")).unwrap();
        let on_node = json!(since::json(
            &history,
            std::time::UNIX_EPOCH,
            Vec::new(),
            &super::complaint::PastComplaint::default()
        ));
        let total = &on_node["stories"][0]["totals"][0]["count"];
        assert_eq!(total.as_u64(), count, "{about} on its node");
    }
}

#[test]
fn an_observed_cause_rules_out_the_changes_that_other_nodes_have_guessed() {
    let changes = |kinds: &[&str]| -> Value {
        kinds
            .iter()
            .map(|kind| json!({"kind": kind, "what": kind}))
            .collect()
    };
    for (hop, of_server, of_client, expected) in [
        (
            "server_node",
            &["network_policy"][..],
            &["endpoints"][..],
            &["network_policy"][..],
        ),
        ("server_node", &[], &["endpoints", "service"], &[]),
        ("server_pod", &["pod"], &["route", "service"], &["service"]),
        ("server_pod", &[], &["endpoints"], &["endpoints"]),
    ] {
        let mut all = cascade();
        all[0].entry["hop"] = hop.into();
        all[0].course["changed"] = changes(of_server);
        all[1].course["changed"] = changes(of_client);
        all[2].course["changed"] = changes(&["device"]);
        assert_eq!(
            column(&answer("all", &all)["stories"][0]["changed"], "kind"),
            expected
        );
    }
}

/// The entry that names a pod first may be as late as the last failure.
#[test]
fn a_pod_that_is_named_late_does_not_shorten_the_fault() {
    let mut shared = found("n1", [800, 800], "unknown", "shop/uncounted", 1);
    shared.course["pods"] =
        json!({"shop/first": {"milliseconds": 59_000}, "shop/last": {"milliseconds": 0}});
    let all = [shared];
    for (pod, start, lasted) in [
        ("uncounted", 741, "59 s"),
        ("first", 741, "59 s"),
        (
            "last",
            800,
            "59 s (under 1 s from this pod's first failure)",
        ),
    ] {
        let answer = answer(&format!("pod=shop/{pod}"), &all);
        assert_eq!(
            answer["stories"][0]["start"].as_str().unwrap()[..19],
            at(start)[..19],
            "{pod}"
        );
        assert!(
            answer.to_string().contains(&format!("it lasted {lasted};")),
            "{answer}"
        );
    }
    let brief = found("n1", [800, 800], "unknown", "shop/api", 1);
    assert!(
        answer("pod=shop/api", &[brief])
            .to_string()
            .contains("it lasted under 1 s;")
    );
}

#[test]
fn a_lookup_is_listed_at_one_end_only() {
    const FAILED: &str = "lookups failed";
    for at_server in ["DNS queries were unanswered", "datagrams were lost"] {
        // Far more queries show that the server has other clients too.
        for (about, served, expected) in [
            ("all", 20, json!({FAILED: 10})),
            ("all", 500, json!({FAILED: 10, at_server: 500})),
            ("pod=shop/api", 500, json!({FAILED: 10})),
            ("pod=infra/dns", 20, json!({FAILED: 10})),
            ("pod=infra/dns", 500, json!({at_server: 500})),
        ] {
            let ends = [
                ("n1", "shop/api", FAILED, 10),
                ("n2", "infra/dns", at_server, served),
            ];
            let all = ends.map(|(node, pod, what, count)| {
                let mut end =
                    found(node, [600, 800], "unknown", pod, 1).tied("servers", &["infra/dns"]);
                end.course["totals"] =
                    json!([{"count": count, "what": what, "pods": {pod: count}}]);
                end
            });
            let answer = answer(about, &all);
            let totals = answer["stories"][0]["totals"].as_array().unwrap().iter();
            let totals: Value = totals
                .map(|of| (of["what"].as_str().unwrap(), of["count"].clone()))
                .collect();
            assert_eq!(totals, expected, "{about} {served}");
        }
    }
}

#[test]
fn a_complaint_names_the_faults_that_may_fit_and_hides_none() {
    let all = [
        found("n1", [10, 20], "port-closed", "shop/a", 1),
        found("n2", [300, 320], "firewall-rule", "shop/b", 2),
    ];
    for (error, to, fitting) in [
        (Some("ECONNREFUSED"), None, 2),
        (Some("ECONNREFUSED"), Some("10.0.0.2:80"), 1),
        (Some("no such host"), None, 0),
        (None, Some(":81"), 0),
    ] {
        let mut timeline = timeline("all", &all);
        timeline.complaint.complaint.log = error.map(crate::complaint::log::Log::of);
        timeline.complaint.complaint.to = to.map(|to| to.parse().unwrap());
        let answer = json!(timeline.json());
        tracer_reference::schema::assert_fits("timeline", [&answer]);
        let length = |list: &Value| list.as_array().unwrap().len();
        assert_eq!(
            (
                length(&answer["complaint"]["stories"]),
                length(&answer["stories"])
            ),
            (fitting, 2)
        );
        assert!(
            timeline
                .page()
                .text()
                .contains(&format!("{fitting} of 2 faults may fit"))
        );
    }
}
