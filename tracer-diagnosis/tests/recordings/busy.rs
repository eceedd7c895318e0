//! A finding takes no time and no place from something else in the cluster.

use std::time::SystemTime;

use serde_json::{Value, json};
use tracer_diagnosis::{Answers, render::text::text, words::rfc3339};
use tracer_model::observation::Observation;
use tracer_model::time::Time;

use crate::cases::{case, check_verdicts, findings, verdict};

/// The namespace of the faults that are added to other recordings.
const DONOR: &str = "busy0";

/// Moves the times from one node's present to another's, and the addresses to ranges that no other recording has.
fn moved(value: &mut Value, from: SystemTime, to: SystemTime) {
    match value {
        Value::String(text) => {
            *text = match Time::from(&**text)
                .known()
                .map(|time| from.duration_since(time))
            {
                Some(age) => rfc3339(to - age.unwrap_or_default()),
                None => text
                    .replace("10.244.", "10.144.")
                    .replace("10.96.", "10.66."),
            }
        }
        Value::Array(all) => all.iter_mut().for_each(|of| moved(of, from, to)),
        Value::Object(all) => all.values_mut().for_each(|of| moved(of, from, to)),
        _ => {}
    }
}

/// Adds the items of each list that are about the donor's pods.
fn add_lists(own: &mut Value, more: &Value) {
    match (own, more) {
        (Value::Array(own), Value::Array(more)) => {
            let is_wanted = |of: &&Value| of.to_string().contains(DONOR);
            own.extend(more.iter().filter(is_wanted).cloned());
        }
        (Value::Object(own), Value::Object(more)) => {
            // A trace describes the devices of the donor's node.
            for (name, more) in more.iter().filter(|(name, _)| *name != "traces") {
                add_lists(own.get_mut(name).unwrap_or(&mut Value::Null), more);
            }
        }
        _ => {}
    }
}

fn merge(node: &mut Observation, donor: &Observation) {
    let time = |of: &Observation| *of.snapshot.time;
    let mut more = json!({"snapshot": donor.snapshot, "events": donor.events});
    moved(&mut more, time(donor), time(node));
    let mut both = json!({"snapshot": node.snapshot, "events": []});
    add_lists(&mut both, &more);
    node.snapshot = serde_json::from_value(both["snapshot"].take()).unwrap();
    let events: Vec<_> = serde_json::from_value(both["events"].take()).unwrap();
    node.events.extend(events);
    node.events
        .sort_by_cached_key(|event| tracer_diagnosis::evidence::Failure::of(event).time);
    let pods = donor
        .snapshot
        .pods
        .iter()
        .filter(|of| of.namespace == DONOR);
    let mut added = json!(pods.flat_map(|of| &of.figures.episodes).collect::<Vec<_>>());
    moved(&mut added, time(donor), time(node));
    for more in serde_json::from_value::<Vec<tracer_model::snapshot::Episode>>(added).unwrap() {
        let all = &mut node.snapshot.total.episodes;
        let same =
            (all.iter_mut()).find(|of| (&of.signal, &of.cause) == (&more.signal, &more.cause));
        match same {
            Some(sum) => {
                sum.recent_failed += more.recent_failed;
                sum.recent_attempts += more.recent_attempts;
            }
            None => all.push(more),
        }
    }
}

/// What a finding states about its own pods.
fn statement(finding: &Value) -> Value {
    let totals = finding["totals"].as_array().into_iter().flatten();
    let failed: Vec<_> = totals.map(|total| &total["failed"]).collect();
    json!([finding["cause"], finding["pods"], finding["since"], failed])
}

/// False for a fault of a node or of the network, which would have hit the added pods too. Also false if a pod has only
/// counters: it then gets the cause that all events of its kind agree on.
fn is_independent(finding: &Value, answers: &Answers) -> bool {
    let events = || {
        answers
            .observations
            .iter()
            .flat_map(|of| &of.observation.events)
    };
    let mut pods = finding["pods"].as_array().unwrap().iter();
    (finding["weight"] == "elsewhere" && finding["certainty"] == "observed")
        && finding["hop"] != "network"
        && pods.all(|pod| events().any(|event| *pod == event.pod.to_string()))
}

#[test]
fn the_faults_of_another_recording_change_no_cause_pod_start_or_count() {
    let donor = &case("busy-namespace").observations[0].observation;
    check_verdicts(|answers, alone| {
        let own = findings(alone)
            .iter()
            .filter(|of| is_independent(of, answers));
        let before: Vec<_> = own.map(statement).collect();
        if before.is_empty() || alone.to_string().contains(DONOR) {
            return Vec::new();
        }
        let mut answers = answers.clone();
        merge(&mut answers.observations[0].observation, donor);
        let after: Vec<_> = findings(&verdict(&answers)).iter().map(statement).collect();
        let lost = before.iter().filter(|of| !after.contains(of));
        lost.map(|of| format!("{of} is not in {}", json!(after)))
            .collect()
    });
}

#[test]
fn a_rule_that_also_cuts_a_connection_of_the_server_is_one_finding() {
    let findings = case("busy-namespace").verdict().unwrap().findings;
    let of_rule = findings.iter().filter(|of| of.cause == "firewall-rule");
    assert_eq!(of_rule.count(), 1);
}

/// The client's log has the first loss between these times. The same node has had a DNS fault at that server for three minutes.
#[test]
fn a_fault_does_not_get_the_start_of_an_earlier_one_at_the_same_host() {
    let findings = case("link-fault-after-dns-fault")
        .verdict()
        .unwrap()
        .findings;
    let since = |cause| findings.iter().find(|of| of.cause == cause).unwrap().since;
    let at = |time| Time::from(&*format!("2027-01-04T{time}Z")).known();
    assert!((at("12:34:16")..at("12:34:30")).contains(&since("path-loses-packets")));
    assert_eq!(since("dns-server-silent"), at("12:31:13"));
}

#[test]
fn a_link_local_address_of_another_node_is_not_the_server() {
    const CACHE: &str = "169.254.20.10";
    let mut answers = case("outside-admits-some-ports").clone();
    for answer in &mut answers.observations {
        let own = &mut answer.observation;
        let both = serde_json::json!([own.snapshot, own.events]).to_string();
        (own.snapshot, own.events) =
            serde_json::from_str(&both.replace("203.0.113.52", CACHE)).unwrap();
        if answer.name == "node2" {
            answer.addresses.push(CACHE.parse().unwrap());
        }
    }
    let text = text(&answers.verdict().unwrap());
    assert!(text.contains(CACHE) && !text.contains("> node2"), "{text}");
}

/// The verdict as text, in one line.
pub fn words(answers: &Answers) -> String {
    let text = text(&answers.verdict().unwrap());
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn an_outside_dns_server_does_not_get_the_name_of_a_pod_that_ignores_as_many_queries() {
    let mut answers = case("link-fault-after-dns-fault").clone();
    answers.observations.retain(|of| of.name == "node3");
    let node = &mut answers.observations[0].observation;
    let is_client = |pod: &str| pod.contains("dnsbad");
    node.events.retain(|of| is_client(&of.pod.to_string()));
    node.events.iter_mut().for_each(|of| of.peer = None);
    let outside = json!((&node.snapshot, &node.events))
        .to_string()
        .replace("10.244.2.5", "172.30.0.185");
    (node.snapshot, node.events) = serde_json::from_str(&outside).unwrap();
    let snapshot = &mut node.snapshot;
    let client = snapshot.pods.iter().find(|of| is_client(&of.pod)).unwrap();
    let mut server = client.clone();
    server.pod = "bystander".into();
    server
        .figures
        .episodes
        .retain(|of| json!([of.signal, of.cause]) == json!(["dns", "no_answer"]));
    snapshot.total.episodes = server.figures.episodes.clone();
    server.figures.episodes[0].signal = "served".into();
    server.figures.episodes[0].cause = "unanswered".into();
    snapshot.pods = vec![client.clone(), server];
    let known = verdict(&answers)["findings"].to_string();
    assert!(known.contains("failed at 172.30.0.185:53, "), "{known}");
    // Without its pods' addresses, an agent can only go by the counts.
    answers.observations[0].observation.snapshot.addresses.pods = None;
    let guessed = verdict(&answers)["findings"].to_string();
    assert!(
        guessed.contains("failed at 172.30.0.185:53 (trial/bystander)"),
        "{guessed}"
    );
}

#[test]
fn nodes_that_only_pass_calls_on_are_not_said_to_have_the_pod() {
    let dropped = words(case("node-port-not-forwarded"));
    assert!(
        dropped.contains("hit the same on node1 and node2"),
        "{dropped}"
    );
    assert!(
        !dropped.contains("drop by default on node node3"),
        "{dropped}"
    );
    let refused = words(case("balancer-calls-nodes-without-pod"));
    assert!(refused.contains("network ok > node port"), "{refused}");
}

#[test]
fn an_unknown_client_is_not_called_a_pod() {
    let words = words(case("two-nodes-hold-one-address"));
    assert!(
        words.contains("from the client to the server pod"),
        "{words}"
    );
    assert!(words.contains("the server sent its packets"), "{words}");
}

#[test]
fn clients_that_ask_other_names_do_not_show_that_only_some_clients_fail() {
    let words = words(case("one-name-fails-for-all"));
    assert!(!words.contains("some clients"), "{words}");
}

#[test]
fn a_service_that_gets_no_calls_is_not_said_to_need_no_action() {
    let words = words(case("webhook-port-walled"));
    assert!(
        words.contains("No failure was seen on 3 nodes") && words.contains("may reach port 8443"),
        "{words}"
    );
}

/// Other pods had lost lookups on the same path until three minutes before these pods were created.
#[test]
fn a_lossy_pair_of_nodes_is_one_finding_that_is_no_older_than_its_pods() {
    let findings = case("lossy-pair-after-another").verdict().unwrap().findings;
    let [finding] = &findings[..] else {
        panic!("{findings:#?}");
    };
    assert_eq!(finding.cause, "path-loses-packets");
    assert!(
        finding.since >= Time::from("2027-01-05T16:36:36Z").known(),
        "{}",
        finding.when
    );
}
