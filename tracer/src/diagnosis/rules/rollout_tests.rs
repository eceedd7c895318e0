//! Rollouts and restarts are no finding, whenever the question comes. What only looks like them is one.

use serde_json::json;

use super::connect_tests::{event, pod, snapshot};
use crate::diagnosis::failure::Failure;
use crate::diagnosis::{Health, judge};
use crate::export::snapshot::{DeadEndpoint, Snapshot};

/// A client whose other connects succeed, at second 60.
struct Scene {
    snapshot: Snapshot,
    events: Vec<Failure>,
}

fn time(second: u64) -> String {
    format!("2026-01-01T00:{:02}:{:02}Z", second / 60, second % 60)
}

impl Scene {
    fn new() -> Self {
        Self {
            snapshot: snapshot(vec![pod("cart", "refused", 0, 1000)]),
            events: Vec::new(),
        }
    }

    /// The pod with the address 10.0.1.`host` refuses a connect in each of these seconds.
    fn refuses(mut self, host: u8, seconds: &[u64]) -> Self {
        for &second in seconds {
            let more = json!({"source": "10.0.0.1:40000", "destination": format!("10.0.1.{host}:80"),
                "result": "refused", "last_owner": format!("shop/web-{host}")});
            self.events
                .push(event("connect_failure", "cart", second, &more));
            for figures in [&mut self.snapshot.total, &mut self.snapshot.pods[0].figures] {
                figures.episodes[0].recent_failed += 1;
                figures.episodes[0].last = time(second);
                figures.failure_ratio.insert("connect".into(), 0.1);
            }
        }
        self
    }

    /// The same, and it has not answered since.
    fn closes(mut self, host: u8, seconds: &[u64]) -> Self {
        let dead = DeadEndpoint {
            destination: format!("10.0.1.{host}:80"),
            attempts: seconds.len() as u64,
            last_owner: Some(format!("shop/web-{host}")),
            owner_gone_since: None,
            since: time(seconds[0]),
        };
        self.snapshot.dead_endpoints.push(dead.clone());
        self.snapshot.pods[0].figures.dead_endpoints.push(dead);
        self.refuses(host, seconds)
    }

    fn ends(mut self, host: u8, second: u64) -> Self {
        let address = [10, 0, 1, host].into();
        let earlier = self.snapshot.vacant_addresses.insert(address, time(second));
        self.snapshot
            .earlier_vacancies
            .entry(address)
            .or_default()
            .extend(earlier);
        self
    }

    fn at(mut self, second: u64) -> Self {
        self.snapshot.time = time(second);
        self
    }

    /// Only so many events have come.
    fn recorded(mut self, events: usize) -> Self {
        self.events.truncate(events);
        self
    }

    /// The sentences about the node. The verdict on the client must agree.
    fn found(&self) -> Vec<String> {
        let findings = judge(&self.snapshot, &self.events, None).findings;
        let client = judge(&self.snapshot, &self.events, self.snapshot.pods.first());
        assert!(
            !findings.is_empty() || client.health == Health::Fine,
            "{client:?}"
        );
        findings.iter().map(|f| f.sentence.to_string()).collect()
    }

    #[track_caller]
    fn is_fine(&self) {
        assert_eq!(self.found(), [""; 0], "at {}", self.snapshot.time);
    }

    #[track_caller]
    fn fails(&self) {
        assert_eq!(self.found().len(), 1, "{:?}", self.found());
    }
}

#[test]
fn events_leave_the_window_one_by_one_and_before_their_counts() {
    for now in 12..=74 {
        Scene::new()
            .closes(1, &[10, 11, 12])
            .ends(1, 12)
            .at(now)
            .is_fine();
        Scene::new().refuses(1, &[10, 11, 12]).at(now).is_fine();
    }
    // A restart of a busy server.
    let many = [&[10; 30][..], &[11, 12]].concat();
    for now in 17..=74 {
        Scene::new().refuses(1, &many).at(now).is_fine();
    }
}

#[test]
fn counters_are_ahead_of_events_for_seconds_only() {
    for events in 0..3 {
        let scene = || {
            Scene::new()
                .closes(1, &[58; 3])
                .ends(1, 58)
                .recorded(events)
        };
        scene().is_fine();
        scene().at(70).fails();
    }
    Scene::new()
        .closes(1, &[58; 50])
        .ends(1, 58)
        .recorded(3)
        .fails();
}

#[test]
fn the_end_of_a_pod_is_noticed_late() {
    let scene = Scene::new().refuses(1, &[20; 3]).closes(1, &[58; 3]);
    scene.is_fine();
    let unknown = judge(&scene.snapshot, &scene.events, None).unknown;
    assert!(
        unknown[0].contains("10.0.1.1:80 is restarting, ending or down"),
        "{unknown:?}"
    );
    scene.at(64).fails();
}

#[test]
fn an_address_loses_two_pods_in_one_window() {
    let first = Scene::new().refuses(1, &[5]).ends(1, 5);
    first.closes(1, &[50; 3]).ends(1, 50).is_fine();
}

#[test]
fn many_rollouts_neither_add_up_nor_hide_a_failure() {
    let rollout = |scene: Scene, host| scene.refuses(host, &[30; 3]).ends(host, 30);
    let scene = (1..40)
        .fold(Scene::new(), rollout)
        .closes(40, &[30; 3])
        .ends(40, 30);
    scene.is_fine();
    let found = scene.refuses(99, &[10, 20, 30, 40, 50, 59]).found();
    let expected = "(6 of 1,000 in the last 60 s, 6 of 6 recorded to 10.0.1.99:80)";
    assert!(found[0].contains(expected), "{found:?}");
}

#[test]
fn a_client_above_the_limit_of_pods_is_counted_under_another_name() {
    let mut scene = Scene::new().closes(1, &[30; 3]).ends(1, 30);
    let rest = &mut scene.snapshot.pods[0];
    (rest.namespace, rest.pod) = ("(other)".into(), "(other)".into());
    scene.is_fine();
    scene.closes(2, &[40; 3]).fails();
}

#[test]
fn lookalikes_of_a_rollout_are_reported() {
    // The client does not learn.
    Scene::new().closes(1, &[30, 31, 40]).ends(1, 30).fails();
    // The server crashes again and again.
    Scene::new()
        .refuses(1, &[10; 3])
        .refuses(1, &[50; 3])
        .fails();
    // The client has never reached it.
    let mut scene = Scene::new().closes(1, &[59; 3]);
    scene.snapshot.pods[0]
        .figures
        .failure_ratio
        .insert("connect".into(), 1.0);
    scene.fails();
}
