//! Faults that hit only some of the calls.

use tracer_diagnosis::evidence::hop::Hop;

use super::{chains::as_recorded, *};

const BROKEN: &str = "shop-5887bdfc7f-2tktp";

fn groups(finding: &Finding) -> Vec<&'static str> {
    finding.only.iter().map(|of| of.by).collect()
}

/// The recording without the kernel's note that other clients connect, and with so many connects of each other replica.
fn with_replicas(attempts: u64) -> Cluster {
    let mut cluster = Cluster::load("card-without-address").events("node1", |event| {
        event.as_object_mut().unwrap().remove("others_connect");
        true
    });
    for pod in cluster.snapshot("node1")["pods"].as_array_mut().unwrap() {
        if pod["pod"] != BROKEN {
            pod["recent_attempts"] = json!({"connect": attempts});
        }
    }
    cluster
}

#[test]
fn a_host_that_other_pods_reach_is_not_blamed() {
    let finding = as_recorded("card-without-address").findings.remove(0);
    assert_eq!(
        (finding.hop, &*finding.headline),
        (
            Some(Hop::ClientNode),
            "Node node1 gets no answer to ARP on ens6"
        )
    );
    assert_eq!(groups(&finding), ["client_pod", "device"]);
    let down = with_replicas(0).finding(BROKEN);
    assert_eq!((down.hop, groups(&down)), (Some(Hop::Network), vec![]));
}

#[test]
fn replicas_count_as_working_only_if_they_make_enough_calls() {
    assert_eq!(
        groups(&with_replicas(90).finding(BROKEN)),
        ["client_pod", "device"]
    );
    // Else chance could explain that none of their few calls is among the few that fail.
    let mut rare = with_replicas(2);
    let pods = rare.snapshot("node1")["pods"].as_array_mut().unwrap();
    pods.iter_mut().find(|of| of["pod"] == BROKEN).unwrap()["recent_attempts"] =
        json!({"connect": 1000});
    assert_eq!(groups(&rare.finding(BROKEN)), [""; 0]);
}

#[test]
fn a_pod_its_node_and_its_age_are_all_named_if_they_cover_the_same_calls() {
    let mut cluster = with_replicas(90);
    let node1 = cluster.snapshot("node1");
    node1["new_pods"]
        .as_array_mut()
        .unwrap()
        .retain(|of| of["pod"] == BROKEN);
    let is_replica = |of: &mut Value| of["namespace"] == "shop" && of["pod"] != BROKEN;
    let replicas: Vec<Value> = node1["pods"]
        .as_array_mut()
        .unwrap()
        .extract_if(.., is_replica)
        .collect();
    cluster.snapshot("node2")["pods"] = replicas.into();
    let finding = cluster.finding(BROKEN);
    assert_eq!(
        groups(&finding),
        ["client_pod", "client_node", "new_pods", "device"]
    );
    assert!(
        finding.sentence.contains("only clients on node1"),
        "{}",
        finding.sentence
    );
}
