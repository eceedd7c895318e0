//! Failures that only their server's node sees.

use tracer_diagnosis::{Verdict, judge, recordings, render::text::text};
use tracer_model::snapshot::{FormerAddress, Snapshot};

fn verdict(change: impl FnOnce(&mut Snapshot)) -> Verdict {
    let (mut snapshot, events) = recordings::load("node-port-caller");
    change(&mut snapshot);
    let server = snapshot.pods.iter().find(|of| of.pod.contains("api"));
    judge(&snapshot, &events, server)
}

#[test]
fn the_start_is_the_first_failure_or_unknown() {
    assert_eq!(verdict(|_| ()).findings[0].when, "since 02:11:36 UTC");
    let of_older_agent = verdict(|snapshot| {
        for pod in &mut snapshot.pods {
            pod.figures.server_failures_since.clear();
        }
    });
    let finding = &of_older_agent.findings[0];
    assert_eq!(
        (finding.since, &*finding.when),
        (None, "since 02:11:43 UTC or before")
    );
}

#[test]
fn only_a_client_that_is_known_to_be_no_pod_is_from_outside() {
    for (is_node, is_pod, path) in [
        (true, false, "path    outside caller > network"),
        (false, true, "path    client pod ok"),
        (false, false, "path    client ok"),
    ] {
        let text = text(&verdict(|snapshot| {
            let address = "10.2.0.1".parse().unwrap();
            snapshot.node_facts.host_addresses.retain(|_| is_node);
            let last_owner = "shop/gone".into();
            snapshot
                .addresses
                .former
                .extend(is_pod.then_some(FormerAddress {
                    address,
                    last_owner,
                }));
        }));
        assert!(text.contains(path), "{text}");
        assert_eq!(text.contains("outside the pod network"), is_node, "{text}");
    }
}
