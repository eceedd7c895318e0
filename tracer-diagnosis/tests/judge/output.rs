//! Tense, advice, commands and the layout.

use serde_json::Value;
use tracer_diagnosis::{causes::path::State, evidence::hop::Hop, render::text::text};
use tracer_model::{
    facts::NetworkProcess,
    snapshot::{DeadEndpoint, Snapshot, Source},
};

use super::*;

const NONE: &Value = &Value::Null;

pub fn in_cluster(snapshot: &mut Snapshot) {
    snapshot.sources = vec![Source {
        name: "kubernetes".into(),
        pods: 9,
        ..Source::default()
    }];
}

#[test]
fn a_healthy_answer_is_one_line() {
    let scene = Scene::new()
        .succeed("cart", "dns", 9, 58)
        .succeed("cart", "connect", 9, 58);
    let line = "  No lookup or TCP connect failed in the last 60 s.\n";
    assert_eq!(text(&scene.node()), format!("node lab: fine\n{line}"));
    assert_eq!(
        text(&scene.pod("cart")),
        format!("pod shop/cart on node lab: fine\n{line}")
    );
    let some = scene
        .succeed("cart", "dns", 996, 58)
        .count("cart", ("dns", "server"), 4, 58);
    assert!(some.node().sentences[0].contains("lookups of shop/cart did not succeed"));
}

#[test]
fn missing_hooks_and_stale_figures_are_reported_as_unknown() {
    for (name, what) in [
        ("neigh", "entries and overflows"),
        ("dns", "lookups"),
        ("tcp", "connections"),
    ] {
        let scene = Scene::new().with(|snapshot| {
            let hook = snapshot
                .hooks
                .iter_mut()
                .find(|of| of.name.to_string() == name)
                .unwrap();
            (hook.state, hook.reason) = ("unavailable".into(), "no cgroup2".into());
        });
        let text = text(&scene.node());
        assert!(text.contains("cannot see everything"), "{text}");
        assert!(text.contains(&format!(
            "{what}: the hook {name} is unavailable: no cgroup2"
        )));
    }
    let node = Scene::new()
        .with(|snapshot| snapshot.read_age_seconds = 95.0)
        .node();
    assert!(node.sentences[0].contains("cannot see everything"));
    assert!(node.unknown[0].starts_with("anything of the last 2 min"));
}

#[test]
fn failures_found_at_agent_start_are_marked_as_possibly_older() {
    let scene = Scene::new().count("cart", ("dns", "server"), 5, 30);
    assert!(!scene.node().sentences[0].contains("or before"));
    says(
        &scene
            .with(|snapshot| snapshot.watched_since = time(29))
            .node(),
        &["00:00:30 UTC or before"],
    );
}

#[test]
fn a_fault_is_in_the_past_tense_once_calls_succeed_again() {
    let service = json!({"peer": {"service": "shop/pay", "no_ready_endpoints": true}});
    let refused = |seconds: Vec<u64>| {
        let call = ("cart", "10.96.0.9:80", "refused");
        Scene::new().connects(
            call,
            seconds,
            [&service, &json!({"reason": "netfilter_drop"})],
        )
    };
    let failed = refused((30..=50).collect());
    let repaired = failed.clone().succeed("cart", "connect", 10, 59).node();
    says(
        &repaired,
        &[
            "had no ready endpoints",
            "from 00:00:30 UTC until 00:00:50 UTC",
        ],
    );
    assert_eq!(
        (repaired.health, repaired.findings[0].is_over),
        (Health::Warning, true)
    );
    let dead = DeadEndpoint {
        destination: "10.96.0.9:80".into(),
        attempts: 21,
        ..DeadEndpoint::default()
    };
    for lookalike in [
        // The client has stopped, reaches only others, or calls seldom.
        failed.clone().succeed("cart", "connect", 10, 29),
        failed
            .clone()
            .succeed("cart", "connect", 10, 59)
            .dead("cart", dead),
        refused(vec![5, 20, 35, 50]).succeed("cart", "connect", 10, 59),
    ] {
        says(&lookalike.node(), &["has no ready endpoints"]);
    }
    says(
        &failed.at(80).node(),
        &[
            "has no ready endpoints",
            "the last failure was at 00:00:50 UTC",
        ],
    );
}

#[test]
fn the_path_shows_how_far_the_calls_got() {
    use {Hop::*, State::*};
    let path = |more: &Value, drop: &Value| -> Vec<(Hop, State)> {
        let node = Scene::new()
            .connects(("cart", "10.96.0.9:80", "timeout"), 54..60, [more, drop])
            .node();
        node.findings[0]
            .path
            .iter()
            .map(|step| (step.hop, step.state))
            .collect()
    };
    let remote = json!({"backend": "10.1.0.9:80", "peer": {"service": "shop/pay", "pod": "shop/pay-1", "node": "n2"}});
    let rest = [
        (Network, Unknown),
        (ServerNode, Unknown),
        (ServerPod, Unknown),
    ];
    let sent = [(ClientPod, NoDrop), (Service, Passed), (ClientNode, NoDrop)];
    assert_eq!(path(&remote, NONE), [sent, rest].concat());
    let dropped = [(ClientPod, Passed), (Service, Passed), (ClientNode, Broken)];
    let drop = json!({"reason": "netfilter_drop", "destination": "10.1.0.9:80"});
    assert_eq!(path(&remote, &drop), [dropped, rest].concat());
    let local = json!({"backend": "10.0.0.9:80", "last_owner": "shop/pay-1"});
    assert_eq!(
        path(&local, NONE),
        [&sent[..2], &[(ClientNode, Unknown)], &rest[2..]].concat()
    );
}

#[test]
fn the_client_pod_is_cleared_only_if_requests_left_it_and_replies_arrived() {
    let translated = json!({"backend": "10.1.0.9:80", "peer": {"service": "shop/pay", "pod": "shop/pay-1", "node": "n2"}});
    for (result, more, first) in [
        ("refused", &translated, Hop::ClientNode),
        ("refused", NONE, Hop::ClientPod),
        ("timeout", &translated, Hop::ClientPod),
        ("timeout", NONE, Hop::ClientPod),
    ] {
        let scene = Scene::new().connects(("cart", "10.96.0.9:80", result), 54..60, [more, NONE]);
        let between = scene.node().findings[0].between;
        assert_eq!(between, Some([first, Hop::ServerPod]), "{result} {more}");
    }
}

#[test]
fn advice_is_only_about_hops_that_are_unknown() {
    let commands = |more: Value| {
        let node = Scene::new()
            .with(with_process)
            .connects(
                ("cart", "10.96.0.9:80", "unanswered"),
                54..60,
                [&more, NONE],
            )
            .node();
        let texts = node.findings[0]
            .commands
            .iter()
            .map(|command| command.line.to_string());
        texts.collect::<Vec<_>>().join("\n")
    };
    let remote = commands(
        json!({"backend": "10.1.0.9:80", "peer": {"service": "shop/pay", "pod": "shop/pay-1", "node": "n2"}}),
    );
    assert!(
        remote.starts_with(
            "kubectl tracer why shop/pay-1\nnsenter -t 4711 -n ping -c 3 -M do -s 1472 10.1.0.9"
        ),
        "{remote}"
    );
    let local = commands(json!({"backend": "10.0.0.9:80", "last_owner": "shop/pay-1"}));
    assert!(
        local.starts_with("kubectl logs -n shop pay-1") && !local.contains("ping"),
        "{local}"
    );
    assert_eq!(
        commands(json!({"peer": {"service": "shop/pay"}})),
        "kubectl describe service -n shop pay"
    );
}

#[test]
fn control_characters_in_names_are_escaped() {
    let drop = json!({"reason": "netfilter_drop", "policies": ["shop/\u{1b}[2J\nx"]});
    let text = text(
        &Scene::new()
            .blocked("\u{202e}", "10.0.0.9:80", 54..60, &drop)
            .node(),
    );
    assert!(
        text.chars()
            .all(|c| c == '\n' || c == ' ' || c.is_ascii_graphic()),
        "{text}"
    );
    assert!(text.contains(r"\u{1b}[2J\nx"), "{text}");
}

#[test]
fn findings_that_are_left_out_are_counted() {
    let scene = (0..230).fold(Scene::new(), |scene, n| {
        let policy = json!({"reason": "netfilter_drop", "policies": [format!("shop/deny-{n}")]});
        scene.blocked(
            &format!("cart-{n}"),
            &format!("10.0.0.{n}:80"),
            55..60,
            &policy,
        )
    });
    let node = scene.node();
    assert_eq!((node.findings.len(), node.findings_omitted), (200, 30));
    let text = text(&node);
    assert_eq!(text.matches("warning[network-policy]").count(), 20);
    assert!(text.contains("210 more findings are not shown"), "{text}");
    assert!(
        text.contains("\n230 findings: 200 running, 30 not shown\n"),
        "{text}"
    );
    assert!(text.contains("\n  and 170 more\n"), "{text}");
}

/// Pod `cart-N` is blocked by a policy of its own in these seconds. So many of its other connects succeed.
fn with_policies(faults: &[(std::ops::Range<u64>, u64)]) -> Scene {
    faults
        .iter()
        .zip(0..)
        .fold(Scene::new(), |scene, ((seconds, working), n)| {
            let policy =
                json!({"reason": "netfilter_drop", "policies": [format!("shop/deny-{n}")]});
            let (pod, server) = (format!("cart-{n}"), format!("10.0.0.{n}:80"));
            scene
                .blocked(&pod, &server, seconds.clone(), &policy)
                .succeed(&pod, "connect", *working, 58)
        })
}

#[test]
fn many_findings_begin_with_a_line_for_each_and_the_most_harmful_first() {
    let faults = [(0..25, 9), (30..60, 200), (50..60, 1), (40..60, 1)];
    let text = text(&with_policies(&faults).node());
    let lines: Vec<&str> = text.lines().take(7).collect();
    assert_eq!(lines[2], "4 findings: 3 running, 1 over", "{text}");
    for (line, policy) in lines[3..]
        .iter()
        .zip(["deny-3", "deny-2", "deny-1", "deny-0"])
    {
        assert!(
            line[..17].contains(" % failed ") && line.contains(policy),
            "{text}"
        );
    }
    assert!(lines[6].ends_with("(over)"), "{text}");
    assert!(!self::text(&with_policies(&faults[1..]).node()).contains(" findings: "));
}

#[test]
fn lookups_are_in_the_past_tense_soon_after_the_last_one_has_timed_out() {
    let waited = json!({"waited_seconds": 5.0});
    // Repaired at second 52.
    let scene = Scene::new().lookups(
        ("cart", "10.0.0.9:53", "no_answer"),
        40..58,
        [&waited, NONE],
    );
    let scene = scene.succeed("cart", "dns", 8, 60);
    assert!(scene.node().findings[0].is_over);
    assert!(
        !scene
            .figures("cart", |of| of.dns.pending = 3)
            .node()
            .findings[0]
            .is_over
    );
}

#[test]
fn only_calls_after_the_start_of_a_fault_show_what_works() {
    let works = |second| {
        let scene = Scene::new().succeed("cart", "connect", 9, second);
        scene
            .calls(("cart", "10.0.0.9:80", "timeout"), 56..60)
            .node()
            .findings
            .remove(0)
            .works
    };
    assert_eq!(works(55), [""; 0]);
    assert_eq!(
        works(59),
        ["other TCP connects of shop/cart have succeeded since this began"]
    );
}

#[test]
fn a_server_is_not_sick_because_of_a_drop_on_the_way() {
    let drop = json!({"reason": "netfilter_drop", "last_owner": "shop/db"});
    let scene = Scene::new().blocked("cart", "10.0.0.9:80", 54..60, &drop);
    assert_eq!(
        [scene.pod("cart").health, scene.pod("db").health],
        [Health::Sick, Health::FailsElsewhere]
    );
}

#[test]
fn a_verdict_with_a_fault_leads_to_the_manual() {
    use tracer_diagnosis::{judge, recordings, render::text::manual};
    for (recording, last) in [
        ("fine", "\ncalls: tracer calls\n"),
        ("overflow", "\nmore: tracer explain neighbour-table-full\n"),
    ] {
        let (snapshot, failures) = recordings::load(recording);
        assert_eq!(manual(&judge(&snapshot, &failures, None)), last);
    }
}

/// Makes the network of the pod `cart` reachable.
pub fn with_process(snapshot: &mut Snapshot) {
    snapshot.node_facts.network_processes = vec![NetworkProcess {
        pod: "shop/cart".into(),
        pid: 4711,
        netns: 99,
    }];
}
