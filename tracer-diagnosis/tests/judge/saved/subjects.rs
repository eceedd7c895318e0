//! What a question about a workload or a Service covers.

use tracer_diagnosis::Health;

use super::{traffic::load, *};

/// The verdict on a recording, for other words.
fn ask(name: &str, words: &str) -> Verdict {
    let mut answers = load(name);
    let scope: tracer_model::question::Scope =
        words.split(' ').map(|word| word.parse().unwrap()).collect();
    answers.scope = scope.with(&answers.directory);
    answers.verdict().unwrap()
}

/// The word for the only pod that the recording's subject has now.
fn only_pod(name: &str) -> String {
    format!("pod={}", load(name).scope.pods().next().unwrap())
}

/// The API server lost requests whenever an old pod of its webhook exited.
#[test]
fn a_workload_and_its_service_include_deleted_pods() {
    let name = "rollout-ends-busy-connections";
    let (pod, workload) = (only_pod(name), "workload=deployment/s417/webhook");
    assert_eq!(ask(name, &pod).health, Health::Fine);
    for subject in [workload, &format!("service=s417/webhook {workload}")] {
        let verdict = ask(name, &format!("{subject} {pod}"));
        assert_eq!(verdict.health, Health::Warning, "{subject}");
        assert_eq!(verdict.findings[0].cause, "closed-before-answer");
        assert_eq!(verdict.pod, None, "the present pod has lost nothing");
    }
}

#[test]
fn a_workload_includes_the_calls_to_its_services_that_reached_no_pod() {
    for (name, cause) in [
        ("node-port-not-forwarded", "firewall-rule"),
        ("balancer-calls-nodes-without-pod", "service-no-local-pod"),
    ] {
        assert_eq!(causes(&load(name).verdict().unwrap()), [cause]);
    }
    let name = "balancer-calls-nodes-without-pod";
    assert_eq!(ask(name, &only_pod(name)).health, Health::Fine);
}

/// One pod is behind two Services. `apitls` works, and `prices` sends its calls to a closed port.
#[test]
fn a_service_includes_only_its_own_ports() {
    let name = "other-port-of-pod-fails";
    let verdict = load(name).verdict().unwrap();
    assert_eq!(verdict.health, Health::Fine, "{}", text(&verdict));
    assert!(verdict.findings.is_empty() && verdict.calls.is_empty());
    // The plugin adds the Services of a workload to the question.
    let workload = "service=s902/prices workload=deployment/s902/api";
    let workload = format!("{workload} {}", only_pod(name));
    assert_eq!(ask(name, &workload).health, Health::FailsElsewhere);
}

/// The client calls both of these Services equally often.
#[test]
fn the_share_is_that_of_the_calls_to_the_same_server() {
    for words in ["service=s902/prices", "all"] {
        let verdict = ask("other-port-of-pod-fails", words);
        let mut findings = verdict.findings.iter();
        let finding = findings.find(|of| of.pods[0].starts_with("s902/")).unwrap();
        let total = &finding.totals[0];
        assert_eq!(total.calls, Some(total.failed), "{total:?}");
        assert!(total.attempts > total.calls, "{total:?}");
        let hit = &finding.hit[0];
        assert!(hit.contains("(100 % of those to this server)"), "{hit}");
    }
}
