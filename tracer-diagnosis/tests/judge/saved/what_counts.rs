//! Which failures count, and which state they give. `verdicts.snap` has the lookalikes that were recorded.

use tracer_diagnosis::{Health, render::text::text};
use tracer_model::question::{Scope, Subject};

use super::routes::changed;

#[test]
fn a_server_that_is_tried_once_or_has_just_ended_gives_a_warning_with_its_cause() {
    for (name, cause) in [
        ("optional-server", "service-selects-no-pod"),
        ("proxy-repeats-connects", "deleted-pod"),
    ] {
        let verdict = changed(name, &[]);
        assert_eq!(verdict.health, Health::Warning, "{}", text(&verdict));
        assert!(verdict.has_no_fault(), "{name}");
        assert!(crate::causes(&verdict).contains(&cause), "{name}");
    }
}

#[test]
fn an_idle_pod_is_not_called_fine() {
    let verdict = changed("nothing-sent", &[]);
    assert_eq!(
        (
            verdict.health,
            verdict.is_complete,
            verdict.watched.calls_seen
        ),
        (Health::Unknown, true, Some(false))
    );
    let text = text(&verdict);
    assert!(
        text.lines()
            .next()
            .unwrap()
            .ends_with(": unknown; nothing was seen"),
        "{text}"
    );
    assert!(
        verdict.sentences[0].contains("it fails before the network"),
        "{text}"
    );
}

#[test]
fn a_workload_or_service_without_a_ready_pod_shows_its_cpu_limit() {
    for name in ["workload-starved", "service-starved"] {
        let verdict = changed(name, &[]);
        assert_eq!(verdict.health, Health::Warning);
        crate::says(&verdict, &["no ready", "its CPU limit stopped it"]);
    }
}

/// The pools of urllib3, redis-py and Node.js call a proxy. It resets them after an idle time of 1 s or 3 s, or at a fixed age while
/// they call steadily or in bursts.
#[test]
fn of_real_pools_only_those_in_use_lose_their_connections() {
    let findings = changed("pools-and-resets", &[]).findings;
    let pods: Vec<&String> = findings.iter().flat_map(|finding| &finding.pods).collect();
    assert_eq!(pods.len(), 6, "{pods:?}");
    assert!(pods.iter().all(|pod| !pod.contains("-idle")), "{pods:?}");
}

/// Only the lost events had the name of the server.
#[test]
fn a_server_is_not_fine_if_the_events_of_its_failing_client_are_lost() {
    let mut answers = super::traffic::load("sidecar-resets");
    answers.scope = Scope::from_iter([Subject::Pod("s925/api-5fc559869d-xvfsn".into())]);
    for node in &mut answers.observations {
        node.observation.events.clear();
    }
    let verdict = answers.verdict().unwrap();
    assert_eq!(verdict.health, Health::FailsElsewhere, "{}", text(&verdict));
    assert!(verdict.calls[0].caller.starts_with("s925/client-"));
}

/// nginx has closed a kept connection and its pod is gone. The client closes its end a second later.
#[test]
fn a_lost_fin_after_the_servers_close_is_no_failure_but_a_lost_request_is() {
    let name = "pool-closes-after-scale-down";
    assert_eq!(changed(name, &[]).health, Health::Fine);
    let with_request = (
        r#""result":"silent","#,
        r#""result":"silent","closed_seconds":1.6,"#,
    );
    let still_open = (r#""ending":"answered","ended_by":"server","#, "");
    for change in [with_request, still_open] {
        let verdict = changed(name, &[change]);
        assert_eq!(crate::causes(&verdict), ["deleted-pod"], "{change:?}");
        assert_eq!(verdict.health, Health::Warning, "{change:?}");
    }
}
