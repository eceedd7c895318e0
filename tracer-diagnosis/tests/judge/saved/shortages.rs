//! A batch job takes all CPUs. `client` calls a wrong port, and `caller` on node2 a slow server on node1.

use super::*;

#[test]
fn only_the_node_of_a_late_server_is_mentioned_as_busy() {
    let mut cluster = Cluster::load("busy-node");
    let is_mentioned = |cluster: &Cluster, pod: &str| {
        let findings = cluster.ask("all").findings;
        let own = findings.iter().find(|of| of.pods.concat().contains(pod));
        own.unwrap().sentence.contains("short of CPU time")
    };
    assert!(is_mentioned(&cluster, "/caller") && !is_mentioned(&cluster, "/client"));
    cluster.snapshot("node1")["node_facts"]["shortages"] = json!([]);
    assert!(!is_mentioned(&cluster, "/caller"));
}
