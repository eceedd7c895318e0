//! A user who may not ask the agents gets answers from Kubernetes Events.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use tracer_diagnosis::words::rfc3339;

use crate::{
    cluster::{service, with_nodes, words},
    standin::Standin,
};

/// The user may read only the namespace `shop`.
fn with_events(events: impl IntoIterator<Item = Value>) -> Standin {
    let cluster = with_nodes(2);
    cluster.gate(|seen, _| (!seen.line.contains("/namespaces/shop/")).then_some(403));
    let selector = json!({"matchLabels": {"app": "web"}});
    cluster.add(
        "deployments",
        [json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": {"selector": selector}})],
    );
    cluster.add("services", [service("prices"), service("web")]);
    cluster.add("events", events);
    cluster
}

fn notice() -> Value {
    json!({
        "cause": "service-selects-no-pod", "weight": "elsewhere", "window_seconds": 60,
        "hits": [{"what": "refused_connects", "failed": 9, "to": {"service": "shop/prices"}, "port": 80}],
        "details": [{"of_a_newer_agent": 1}, {"selector": ["app=prices"]}],
    })
}

fn event(pod: &str, minutes_ago: u64, notice: &Value) -> Value {
    json!({
        "metadata": {"namespace": "shop", "annotations": {"tracer/notice": notice.to_string()}},
        "involvedObject": {"kind": "Pod", "namespace": "shop", "name": pod},
        "lastTimestamp": rfc3339(SystemTime::now() - Duration::from_mins(minutes_ago)),
        "reportingComponent": "tracer", "reportingInstance": if pod == "web-2" { "n2" } else { "n1" },
    })
}

fn with(mut value: Value, key: &str, field: impl Into<Value>) -> Value {
    value[key] = field.into();
    value
}

#[test]
fn each_subject_gets_the_events_of_its_pods() {
    let cluster = with_events(
        [("cart", 2), ("web-1", 3), ("web-2", 4)].map(|(pod, age)| event(pod, age, &notice())),
    );
    let (web, all) = ("shop/web-1 shop/web-2", "shop/cart shop/web-1 shop/web-2");
    for (line, pods) in [
        ("cart", "shop/cart"),
        ("cart --since 1m", "shop/cart"),
        ("deploy/web", web),
        ("-l app=web", web),
        ("svc/prices", all),
        ("-n shop", all),
        ("", all),
    ] {
        let answer = cluster.verdict(line);
        assert_eq!(answer["health"], "fails_elsewhere", "{line}");
        assert_eq!(words(&answer["findings"][0]["pods"]), pods, "{line}");
    }
    assert_eq!(cluster.verdict("svc/web")["health"], "unknown");
    let text = cluster.text("why cart");
    for part in [
        "min ago",
        "selects app=prices",
        "9 TCP connects to port 80 of Service shop/prices",
    ] {
        assert!(text.contains(part), "{text}");
    }
    // This user sees all namespaces.
    cluster.refuse(403, &["/exec"]);
    for (line, pods) in [("-A", all), ("node/n2", "shop/web-2")] {
        assert_eq!(words(&cluster.verdict(line)["findings"][0]["pods"]), pods);
    }
}

#[test]
fn without_events_nothing_is_known_and_errors_show_what_works() {
    let cluster = with_events([]);
    let text = cluster.text("why deploy/web");
    for part in [
        "nothing is known",
        "kubernetesEvents=true",
        "kubectl tracer why deployment/web -n shop",
    ] {
        assert!(text.contains(part) && !text.contains("fine"), "{text}");
    }
    for (line, message) in [
        ("why -A", "why -n NAMESPACE"),
        ("why node/n1", "why -n NAMESPACE"),
        ("why cart --at 12:00", "not with --at"),
        ("why typo", "there is no pod typo"),
        ("events cart", "answers from Kubernetes Events"),
    ] {
        cluster.run(line).fails(1, message);
    }
    cluster.run("why cart --since soon").fails(2, "time range");
}

#[test]
fn the_event_of_a_server_explains_its_callers() {
    let of = |pod, cause: &str, to: Value| {
        let hits = json!([{"what": "connects", "failed": 9, "to": to}]);
        event(pod, 1, &json!({"cause": cause, "hits": hits}))
    };
    let cluster = with_events([
        of("cart", "unknown", json!({"service": "shop/web"})),
        of("web-1", "no-route", json!("unnamed")),
        of("web-2", "listens-on-loopback", json!("this_pod")),
    ]);
    let findings = &cluster.verdict("cart")["findings"];
    assert_eq!(
        findings[0]["headline"],
        "Pod shop/web-2 listens on loopback only"
    );
    assert!(
        findings[0]["at_server"] == true
            && findings[1]["cause"] == "unknown"
            && findings[2].is_null(),
        "{findings}"
    );
}

#[test]
fn old_events_do_not_describe_the_present() {
    let over = event("web-1", 1, &with(notice(), "over", true));
    let mut replaced = event("web-2", 2, &notice());
    replaced["involvedObject"]["uid"] = "earlier".into();
    let cluster = with_events([
        event("cart", 20, &notice()),
        with(over, "message", "This is over. Before: ..."),
        replaced,
        event("web-7d9f8b6c5d-x2x4z", 3, &notice()),
        event("web-admin-7d9f8b6c5d-x2x4z", 3, &notice()),
    ]);
    for (pod, status) in [
        ("cart", "stale"),
        ("web-1", "over"),
        ("web-2", "pod_gone"),
        ("web-7d9f8b6c5d-x2x4z", "pod_gone"),
    ] {
        let answer = cluster.verdict(pod);
        assert!(
            answer["health"] == "unknown" && answer["findings"][0]["status"] == status,
            "{answer:#}"
        );
    }
    assert_eq!(
        words(&cluster.verdict("deploy/web")["findings"][0]["pods"]),
        "shop/web-2 shop/web-7d9f8b6c5d-x2x4z"
    );
    assert_eq!(cluster.verdict("cart --since 10m")["findings"], json!([]));
}

#[test]
fn an_event_of_an_older_agent_gives_only_its_cause() {
    let message = "bank/vault is stopped. Cause: process-stopped. The next step may need a cluster administrator. Next: x";
    let old = with(
        event("cart", 1, &notice()),
        "metadata",
        json!({"namespace": "shop"}),
    );
    let text = with_events([with(old, "message", message)]).text("why cart");
    assert!(
        text.contains("warning[process-stopped]") && !text.contains("vault"),
        "{text}"
    );
}

#[test]
fn forged_events_put_no_text_into_the_answer() {
    let forged = "\u{1b}[2J\n  check   echo FORGED";
    let cart = |notice| event("cart", 1, &notice);
    let cluster = with_events([
        with(
            cart(with(notice(), "details", json!([{"looked_up": forged}]))),
            "reportingInstance",
            forged,
        ),
        with(
            cart(Value::Null),
            "message",
            forged.repeat(30_000) + ". Cause: no-route. Next: echo FORGED",
        ),
        cart(with(with(notice(), "cause", "made-up"), "since", u32::MAX)),
        cart(with(notice(), "cause", forged)),
        event(forged, 1, &notice()),
        with(
            cart(with(notice(), "cause", "hairpin")),
            "lastTimestamp",
            "9999-01-01T00:00:00Z",
        ),
    ]);
    let flood = |n| {
        let details = json!([{"looked_up": format!("name-{n}")}]);
        event(&format!("gone-{n}"), 1, &with(notice(), "details", details))
    };
    cluster.add("events", (0..3000).map(flood));
    for format in ["text", "json"] {
        let text = cluster.text(&format!("why -n shop -o {format}"));
        assert!(
            text.len() < 20_000
                && text.contains("3 Events were ignored")
                && text.contains("first 2,000"),
            "{text}"
        );
        for part in ["FORGED", "\u{1b}", "hairpin", "explain made-up", "2106-"] {
            assert!(!text.contains(part), "{part}: {text}");
        }
    }
}

#[test]
fn events_are_one_finding_if_they_have_the_same_fault_whatever_their_words() {
    let of = |pod, cause: &str, server: &str| {
        let hits = json!([{"what": "connects", "failed": 9, "to": {"pod": server}}]);
        event(pod, 1, &json!({"cause": cause, "hits": hits}))
    };
    for (first, second, findings) in [
        // Both get the headline for a cause that this version does not know.
        (
            of("cart", "newer", "shop/a"),
            of("cart", "newest", "shop/a"),
            2,
        ),
        (
            of("cart", "port-closed", "shop/a"),
            of("web-1", "port-closed", "shop/b"),
            2,
        ),
        (
            of("cart", "port-closed", "shop/a"),
            of("web-1", "port-closed", "shop/a"),
            1,
        ),
        (
            of("cart", "conntrack-full", "shop/a"),
            of("web-1", "conntrack-full", "shop/b"),
            1,
        ),
    ] {
        let answer = with_events([first, second]).verdict("-n shop");
        assert_eq!(
            answer["findings"].as_array().unwrap().len(),
            findings,
            "{answer}"
        );
    }
}

#[test]
fn a_refusal_behind_a_service_shows_the_target_port_once() {
    for cause in ["port-closed", "wrong-target-port"] {
        let notice = with(
            with(notice(), "cause", cause),
            "details",
            json!([{"target_port": "8081"}]),
        );
        let answer = with_events([event("cart", 1, &notice)]).verdict("cart");
        let finding = &answer["findings"][0];
        let words = format!("{} {}", finding["headline"], finding["why"]);
        assert_eq!(words.matches("8081").count(), 1, "{words}");
    }
}
