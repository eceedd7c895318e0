//! Faults with few failures. Each recording has a namespace of its own.

use tracer_diagnosis::Health;

use super::*;

const DOWNLOADER: &str = "pod=s123/client-848dd8c96d-s5cbg";

#[test]
fn three_calls_to_a_node_port_count_for_their_service_and_its_namespace() {
    let cluster = Cluster::load("node-port-policy");
    let verdict = cluster.ask("service=s111/web\nabout pod=s111/web-58f7cd8ccd-5j9sh");
    assert_eq!(causes(&verdict), ["network-policy"]);
    assert!(verdict.sentences[0].contains("s111/old-isolation"));
    let wide = cluster.ask("namespace=s111");
    assert_eq!(causes(&wide), ["network-policy"]);
    assert_eq!(wide.health, Health::FailsElsewhere);
}

#[test]
fn one_call_by_hand_is_explained() {
    let cluster = Cluster::load("calls-by-hand");
    // Services that end in `o` were called from outside, and the others from a pod.
    for (about, cause) in [
        (
            "loopo\nabout pod=s901/loopo-79c6b66cdf-5wnx2",
            "listens-on-loopback",
        ),
        (
            "porto\nabout pod=s901/porto-5dc5d5b598-d2lfx",
            "listens-on-other-port",
        ),
        (
            "denyo\nabout pod=s901/denyo-6c984c4485-vmzhf",
            "network-policy",
        ),
        ("noneo", "service-selects-no-pod"),
        ("loopp", "listens-on-loopback"),
        ("portp", "listens-on-other-port"),
        ("denyp", "network-policy"),
        ("nonep", "service-without-endpoints"),
    ] {
        let verdict = cluster.ask(&format!("service=s901/{about}"));
        assert_eq!(causes(&verdict), [cause], "{about}");
        assert!(!verdict.findings[0].is_over, "{about}");
        assert!(verdict.has_no_fault(), "one connect is no outage: {about}");
    }
}

#[test]
fn be_liberal_is_advised_only_if_it_is_off() {
    let mut cluster = Cluster::load("invalid-segments");
    for is_set in [false, true] {
        cluster.snapshot("node1")["node_facts"]["invalid_packets"]["be_liberal"] = is_set.into();
        let verdict = cluster.ask(DOWNLOADER);
        assert_eq!(causes(&verdict), ["conntrack-invalid"]);
        assert_eq!(text(&verdict).contains("be_liberal=1"), !is_set);
    }
}

#[test]
fn conntrack_is_blamed_only_with_its_counter_and_a_stray_segment() {
    let mut uncounted = Cluster::load("invalid-segments");
    // As when a server restarts while something else makes the counter grow.
    let translated = uncounted.clone().events("node1", |of| of["kind"] != "drop");
    uncounted.snapshot("node1")["node_facts"]["invalid_packets"] = Value::Null;
    for cluster in [uncounted, translated] {
        assert!(!causes(&cluster.ask(DOWNLOADER)).contains(&"conntrack-invalid"));
    }
}

#[test]
fn an_entry_is_missing_only_if_the_agent_found_none_after_an_untranslated_segment() {
    for (name, about) in [
        (
            "conntrack-entries-deleted",
            "pod=s967/tiller-5599d94654-cfn9z",
        ),
        (
            "masquerade-entry-deleted",
            "pod=s994/report-6f97dcc48f-dmsvq",
        ),
    ] {
        let is_named = |kind: &str, change: &dyn Fn(&mut Value)| {
            let mut cluster = Cluster::load(name);
            for node in ["node1", "node2"] {
                if cluster.nodes.iter().any(|of| of.0 == node) {
                    cluster = cluster.events(node, |event| {
                        if event["kind"] == kind {
                            change(event);
                        }
                        true
                    });
                }
            }
            causes(&cluster.ask(about)).contains(&"conntrack-entry-missing")
        };
        assert!(is_named("drop", &|_| {}), "{name}");
        assert!(
            !is_named("drop", &|of| of["reason"] = "tcp_csum".into()),
            "{name}"
        );
        assert!(!is_named("drop", &|of| shift(of, 30)), "{name}");
        assert!(
            !is_named("connect_failure", &|of| of["untracked"] = false.into()),
            "{name}"
        );
    }
}

#[test]
fn bursts_on_another_node_explain_only_the_timeouts_that_they_cover() {
    let is_named = |shift: f64, scale: f64| {
        let mut cluster = Cluster::load("server-bursts");
        let bursts = &mut cluster.snapshot("node3")["node_facts"]["throttling"][0]["bursts"];
        for burst in bursts.as_array_mut().unwrap() {
            let [from, to, stopped] =
                ["from", "to", "stopped"].map(|of| burst[of].as_f64().unwrap());
            *burst = json!({"from": from + shift, "to": to + shift, "stopped": stopped * scale});
        }
        causes(&cluster.ask("service=s902/api")) == ["cpu-throttled"]
    };
    assert!(is_named(0.0, 1.0));
    assert!(!is_named(4.0, 1.0), "at other times");
    assert!(!is_named(0.0, 0.2), "too short");
}
