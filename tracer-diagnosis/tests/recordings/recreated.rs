//! An object that is created again does not inherit the start of its predecessor's fault.

use std::time::{Duration, SystemTime};

use tracer_diagnosis::Answers;
use tracer_model::time::Time;

use tracer_model::change::{Action, Change, Object};
use tracer_model::directory::{Directory, PodState};
use tracer_model::question::{Scope, Subject};

use crate::cases::case;

/// True if the start of the finding with this cause moves to a creation 20 s before its last failure.
fn moves(cause: &str, create: impl Fn(&mut Directory, Time)) -> bool {
    let answers = case("ten-faults");
    let times = |answers: &Answers| -> (SystemTime, SystemTime) {
        let findings = answers.verdict().unwrap().findings;
        let causes: Vec<_> = findings.iter().map(|of| of.cause).collect();
        let own = findings.iter().find(|of| of.cause == cause);
        own.and_then(|of| of.since.zip(of.last))
            .unwrap_or_else(|| panic!("{causes:?}"))
    };
    let (before, last) = times(answers);
    let created = last - Duration::from_secs(20);
    let mut changed = answers.clone();
    create(&mut changed.directory, Time::micros(created));
    let (since, _) = times(&changed);
    let near = created - Duration::from_secs(1)..created + Duration::from_secs(2);
    assert!(since == before || near.contains(&since), "{since:?}");
    since != before
}

#[test]
fn only_the_creation_of_the_blamed_policy_moves_the_start() {
    for (name, action, expected) in [
        ("shop/nobody", Action::Created, true),
        ("shop/nobody", Action::Changed, false),
        ("shop/other", Action::Created, false),
    ] {
        let has_moved = moves("network-policy", |directory, time| {
            let object = Object::NetworkPolicy {
                policy: name.into(),
                ingress: true,
                egress: false,
            };
            directory.changes.push(Change::new(time, object, action));
        });
        assert_eq!(has_moved, expected, "{name} {action:?}");
    }
}

#[test]
fn a_new_service_moves_only_the_start_of_its_own_fault() {
    for (cause, name, expected) in [
        ("service-selects-no-pod", "shop/empty", true),
        ("network-policy", "shop/guarded", false),
    ] {
        let has_moved = moves(cause, |directory, time| {
            let object = Object::Service {
                service: name.into(),
            };
            directory
                .changes
                .push(Change::new(time, object, Action::Created));
        });
        assert_eq!(has_moved, expected, "{cause}");
    }
}

#[test]
fn new_pods_move_the_start_unless_a_rollout_has_made_them() {
    for is_rollout in [false, true] {
        let has_moved = moves("listens-on-loopback", |directory, time| {
            let pod = "shop/inward".to_owned();
            let object = Object::Workload {
                workload_kind: "Deployment".into(),
                workload: pod.clone(),
            };
            directory.changes.extend(is_rollout.then(|| Change {
                pods: vec![pod.clone()],
                ..Change::new(time, object, Action::Changed)
            }));
            directory.pods.push(PodState {
                pod,
                created: time,
                ..PodState::default()
            });
        });
        assert_eq!(has_moved, !is_rollout);
    }
}

/// The start of the loss in a question about all pods, and the creation of the oldest pod that it hits.
fn start_of_loss(answers: &Answers) -> (SystemTime, SystemTime) {
    let mut findings = answers.verdict().unwrap().findings.into_iter();
    let loss = findings
        .find(|of| of.cause == "lost-between-nodes")
        .unwrap();
    let nodes = answers.observations.iter();
    let lives = nodes.flat_map(|node| &node.observation.snapshot.node_facts.lifecycle.pods);
    let hit = lives.filter(|life| loss.pods.contains(&life.pod));
    let created = hit.map(|life| *life.created).min();
    (loss.since.unwrap(), created.unwrap())
}

/// The same link had failed the calls of other pods minutes before, so the history has an older start.
#[test]
fn a_fault_is_no_older_than_its_pods_unless_they_replace_others() {
    let mut answers = case("pair-loses-few-lookups").clone();
    answers.scope = Scope::from_iter([Subject::All]);
    let (since, created) = start_of_loss(&answers);
    assert!(since >= created, "{since:?} {created:?}");

    let object = Object::Workload {
        workload_kind: "Deployment".into(),
        workload: "links-11/client".into(),
    };
    let findings = answers.verdict().unwrap().findings;
    answers.directory.changes.push(Change {
        pods: findings.into_iter().flat_map(|of| of.pods).collect(),
        ..Change::new(Time::micros(created), object, Action::Changed)
    });
    let (since, created) = start_of_loss(&answers);
    assert!(since < created, "{since:?} {created:?}");
}

/// The client's node has no name for the server's address, so the name comes from the route.
#[test]
fn a_pod_that_got_the_address_after_the_failures_is_not_the_server() {
    let answers = case("silent-server-without-api-server");
    let first = |answers: &Answers| answers.verdict().unwrap().findings.remove(0);
    let finding = first(answers);
    assert!(finding.headline.contains("shop/server-18"));

    let mut changed = answers.clone();
    let mut pods = changed.directory.pods.iter_mut();
    let server = pods.find(|pod| pod.pod == "shop/server-18").unwrap();
    server.created = Time::micros(finding.last.unwrap() + Duration::from_secs(20));
    let headline = first(&changed).headline;
    assert!(headline.contains("10.244.2.28:8080"), "{headline}");
}
