//! An overloaded node is mentioned where it may be the reason, and nowhere else.

use tracer_model::facts::{AgentPause, Resource, Shortage};

use super::*;

fn short(kind: Resource, [since, until]: [u64; 2], waiting: Option<f64>) -> Scene {
    let shortage = Shortage {
        kind,
        since: time(since),
        time: time(until),
        waiting,
    };
    Scene::new().with(|of| of.node_facts.shortages = vec![shortage])
}

fn busy(span: [u64; 2]) -> Scene {
    short(Resource::Cpu, span, Some(0.9))
}

/// A DNS server of the node leaves queries unanswered from second 30 on.
fn late_server(scene: Scene) -> Verdict {
    let kind = ("served", "unanswered");
    scene
        .count("dns", kind, 5, 30)
        .count("dns", kind, 5, 58)
        .node()
}

#[test]
fn late_server_gets_the_shortage_of_its_node_and_keeps_its_cause() {
    let plain = late_server(Scene::new());
    for (scene, words) in [
        (busy([25, 57]), ["short of CPU time since 00:00:25", "90 %"]),
        (
            short(Resource::Io, [0, 57], Some(0.6)),
            ["short of disk I/O", "60 %"],
        ),
        (
            short(Resource::Memory, [0, 57], None),
            ["short of memory", "no PSI"],
        ),
        (busy([25, 57]).at(85), ["was short", "until 00:00:57"]),
    ] {
        let verdict = late_server(scene);
        says(&verdict, &words);
        assert_eq!(
            (verdict.health, causes(&verdict)),
            (plain.health, causes(&plain))
        );
    }
}

#[test]
fn shortage_at_another_time_is_not_mentioned() {
    for span in [[50, 57], [0, 20]] {
        assert!(late_server(busy(span)).findings[0].context.is_empty());
    }
}

#[test]
fn shortage_does_not_explain_what_the_kernel_or_another_host_does() {
    let here = json!({"last_owner": "shop/db"});
    for (result, server) in [
        ("refused", &here),
        ("timeout", &here),
        ("unanswered", &json!({})),
    ] {
        let call = ("cart", "10.0.0.9:80", result);
        let verdict = busy([0, 57])
            .connects(call, 30..59, [server, &json!(null)])
            .node();
        assert!(verdict.findings[0].context.is_empty(), "{result}");
    }
}

#[test]
fn busy_node_without_failures_is_fine() {
    assert_eq!(json!(busy([0, 57]).node()), json!(Scene::new().node()));
}

#[test]
fn long_pause_of_the_agent_is_a_blind_spot_and_no_finding() {
    for (seconds, is_shown) in [(5.0, false), (30.0, true)] {
        let pause = AgentPause {
            time: time(50),
            seconds,
            port: 9773,
        };
        let verdict = Scene::new()
            .with(|of| of.node_facts.agent_pauses = vec![pause])
            .node();
        assert_eq!(verdict.findings, []);
        assert_eq!(
            verdict.unknown.concat().contains("before 00:00:50 UTC"),
            is_shown
        );
    }
}

#[test]
fn pause_excuses_only_the_calls_to_the_agent_in_that_time() {
    let (snapshot, events) = recordings::load("agent-paused");
    let is_alarm = |change: fn(&mut AgentPause)| {
        let mut snapshot = snapshot.clone();
        change(&mut snapshot.node_facts.agent_pauses[0]);
        causes(&tracer_diagnosis::judge(&snapshot, &events, None)).contains(&"requests-unread")
    };
    assert!(!is_alarm(|_| ()));
    assert!(is_alarm(|of| of.port = 1) && is_alarm(|of| of.seconds = 4.0));
}
