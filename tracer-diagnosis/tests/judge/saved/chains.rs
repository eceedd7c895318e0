//! Failures that follow from others, and lookalikes that do not.

use tracer_diagnosis::Lead;

use super::*;

const FRONTEND: &str = "frontend-687f6d9c89-rzhx4";
const WEB: &str = "service=shop/web";

/// The verdict on the question that a file was recorded for.
pub(super) fn as_recorded(name: &str) -> Verdict {
    judge(&[
        &std::fs::read(recordings::cluster_folder().join(format!("{name}.recording.gz"))).unwrap(),
    ])
    .unwrap()
}

/// The causes of the effects of the only finding.
#[track_caller]
fn effects(verdict: &Verdict, root: &str) -> Vec<&'static str> {
    assert_eq!(causes(verdict), [root], "{}", text(verdict));
    let mut effects: Vec<_> = verdict.findings[0]
        .effects
        .iter()
        .map(|of| of.cause)
        .collect();
    effects.dedup();
    effects
}

impl Cluster {
    /// Lets the dead endpoints and the episodes of a node begin at this time of the day.
    fn failing_since(mut self, node: &str, time: &str) -> Self {
        fn set(value: &mut Value, time: &str) {
            match value {
                Value::Array(all) => all.iter_mut().for_each(|of| set(of, time)),
                Value::Object(all) if all.contains_key("attempts") && all.contains_key("since") => {
                    all["since"] = time.into();
                }
                Value::Object(all) => all.values_mut().for_each(|of| set(of, time)),
                _ => {}
            }
        }
        let snapshot = self.snapshot(node);
        snapshot["watched_since"] = "2026-12-28T05:00:00Z".into();
        set(snapshot, &format!("2026-12-28T{time}Z"));
        self
    }

    /// Ends the failures of a node at this time. Its pods' calls succeed afterwards.
    fn failing_until(mut self, node: &str, end: &str) -> Self {
        let snapshot = self.snapshot(node);
        let now = snapshot["time"].clone();
        let pods = snapshot["pods"].as_array_mut().unwrap().iter_mut();
        let episodes = pods.filter_map(|pod| pod.get_mut("episodes")?.as_array_mut());
        for episode in episodes.flatten() {
            if episode["last"].as_str() > Some(end) {
                episode["last"] = end.into();
                episode["last_success"] = now.clone();
            }
        }
        self.events(node, |event| event["time"].as_str() < Some(end))
    }
}

#[test]
fn verdicts_are_as_reviewed() {
    for name in [
        "stopped-database",
        "probe-needs-cache",
        "envoy-stale-endpoint",
        "card-without-address",
        "wildcard-address",
    ] {
        insta::with_settings!({ omit_expression => true, prepend_module_to_snapshot => false }, {
            insta::assert_snapshot!(name, text(&as_recorded(name)));
        });
    }
}

#[test]
fn the_root_leads_whatever_is_asked_and_however_long_it_lasts() {
    for name in ["stopped-database", "stopped-database-later"] {
        let cluster = Cluster::load(name);
        for about in [
            &format!("pod=shop/{FRONTEND}"),
            "service=shop/catalog",
            "namespace=shop",
            "node=node1",
            "all",
        ] {
            let verdict = cluster.ask(about);
            assert_eq!(
                effects(&verdict, "process-stopped")[0],
                "service-pods-not-ready",
                "{name} {about}"
            );
            assert!(verdict.sentences[0].contains("No pod of the Service shop/catalog is ready"));
            assert!(
                verdict.findings[0]
                    .pods
                    .contains(&format!("shop/{FRONTEND}"))
            );
        }
    }
}

#[test]
fn leads_follow_the_chain_from_node_to_node() {
    let leads = |nodes: &[&str]| {
        let mut cluster = Cluster::load("stopped-database");
        cluster.nodes.retain(|of| nodes.contains(&&*of.0));
        answers(&[cluster.text(&format!("pod=shop/{FRONTEND}")).as_bytes()])
            .unwrap()
            .leads()
    };
    let database = Lead::Node("node3".into());
    assert!(leads(&["node1"]).contains(&Lead::Service("shop/catalog".into())));
    assert!(!leads(&["node1"]).contains(&database));
    assert!(leads(&["node1", "node2"]).contains(&database));
}

#[test]
fn a_chain_ends_at_a_node_that_did_not_answer_and_says_so() {
    let cluster = Cluster::load("stopped-database");
    let about = format!("pod=shop/{FRONTEND}");
    assert!(cluster.ask(&about).is_complete);
    let verdict = cluster
        .without("node3", "it did not answer within 2 s")
        .ask(&about);
    assert_eq!(effects(&verdict, "unknown")[0], "service-pods-not-ready");
    assert_eq!(json!(verdict)["complete"], false);
    assert!(
        text(&verdict)
            .lines()
            .next()
            .unwrap()
            .ends_with("(incomplete: node3 did not answer)")
    );
    assert!(
        verdict.findings[0].unchecked[0].contains("on node3"),
        "{}",
        text(&verdict)
    );
}

#[test]
fn calls_that_failed_long_before_or_only_after_are_no_root() {
    let cluster = Cluster::load("probe-needs-cache");
    assert_eq!(
        effects(&cluster.ask(WEB), "service-scaled-to-zero"),
        ["service-pods-not-ready"]
    );
    // The pod was ready for an hour although these calls failed.
    let mut earlier = cluster.clone().failing_since("node2", "06:00:00");
    earlier.snapshot("node2")["window_seconds"] = 35.into();
    let is_late = |of: &mut Value| of["time"].as_str() > Some("2026-12-28T07:02:41");
    let later = cluster
        .events("node2", is_late)
        .failing_since("node2", "07:02:41");
    for cluster in [earlier, later] {
        let verdict = cluster.ask(WEB);
        assert!(effects(&verdict, "service-pods-not-ready").is_empty());
        assert!(
            verdict.findings[0].context[0].contains("may be unrelated"),
            "{}",
            text(&verdict)
        );
        assert!(causes(&cluster.ask("namespace=shop")).contains(&"service-scaled-to-zero"));
    }
}

/// The calls to web fail on node1, and web's own calls on node2.
#[test]
fn a_fault_that_is_over_is_no_root_of_calls_that_still_fail() {
    for (ended, root, is_over) in [
        (&["node2"][..], "service-pods-not-ready", false),
        (&["node1"], "service-scaled-to-zero", false),
        (&["node1", "node2"], "service-scaled-to-zero", true),
    ] {
        let mut cluster = Cluster::load("probe-needs-cache");
        for node in ended {
            cluster = cluster.failing_until(node, "2026-12-28T07:02:25Z");
        }
        let verdict = cluster.ask(WEB);
        assert_eq!(causes(&verdict), [root], "{ended:?}");
        assert_eq!(verdict.findings[0].is_over, is_over, "{ended:?}");
    }
}

#[test]
fn a_pod_that_was_killed_for_its_memory_waits_for_nobody() {
    let cluster = Cluster::load("probe-needs-cache").events("node1", |event| {
        if let Some(state) = event.pointer_mut("/peer/service_state") {
            state["oom_killed"] = true.into();
        }
        true
    });
    assert!(effects(&cluster.ask(WEB), "service-pods-not-ready").is_empty());
}

#[test]
fn pods_that_wait_for_each_other_are_one_finding() {
    let mut edge = Value::Null;
    let cluster = Cluster::load("probe-needs-cache").events("node1", |event| {
        if event["result"] == "refused" {
            edge = format!("shop/{}", event["pod"]["name"].as_str().unwrap()).into();
        }
        true
    });
    let cluster = cluster.events("node2", |event| {
        if let Some(state) = event.pointer_mut("/peer/service_state") {
            *state = json!({"kind": "not_ready", "pods": 1, "pod": edge});
        }
        true
    });
    let verdict = cluster.ask(WEB);
    assert_eq!(
        effects(&verdict, "service-pods-not-ready"),
        ["service-pods-not-ready"]
    );
    assert!(
        verdict.findings[0].headline.contains("shop/cache"),
        "the one that began first"
    );
}

#[test]
fn only_calls_to_the_address_of_a_wildcard_are_its_effect() {
    let mut cluster = Cluster::load("wildcard-address");
    let about = "pod=shop/agent-6775cdd5d7-kqczj";
    let verdict = cluster.ask(about);
    assert_eq!(effects(&verdict, "wildcard-search-domain"), ["unknown"]);
    assert_eq!(verdict.health, tracer_diagnosis::Health::FailsElsewhere);
    cluster.snapshot("node1")["node_facts"]["names"]["captures"][0]["address"] =
        "198.51.100.8".into();
    assert_eq!(
        causes(&cluster.ask(about)),
        ["unknown", "wildcard-search-domain"]
    );
}

#[test]
fn refusals_of_a_pod_that_ends_and_silence_after_it_are_one_fault() {
    assert_eq!(
        causes(&as_recorded("envoy-stale-endpoint")),
        ["deleted-pod"]
    );
}

#[test]
fn a_dns_replica_behind_a_silent_tunnel_is_not_blamed() {
    let verdict = as_recorded("node-cut-off");
    assert_eq!(causes(&verdict), ["tunnel-silent"], "{}", text(&verdict));
}
