//! Clients that wait on open connections.

use tracer_diagnosis::Health;

use super::*;

/// Clients on node1 have each waited 40 s on one connection to port 6443. Servers are named `BEHAVIOUR-NODE`.
const RECORDING: &str = "hangs-on-silent-port";

/// Checks the clients of these servers, with a Service and without.
fn check(mut cluster: Cluster, servers: &[&str], expected: &[&str], words: &str) {
    let pods = cluster.snapshot("node1")["pods"].clone();
    for server in servers {
        for way in ["direct", "service"] {
            let client = (pods.as_array().unwrap().iter())
                .filter_map(|pod| pod["pod"].as_str())
                .find(|name| name.starts_with(&format!("{way}-{server}")));
            let verdict = cluster.ask(&format!("pod=s881/{}", client.unwrap()));
            let text = text(&verdict);
            assert_eq!(causes(&verdict), expected, "{text}");
            assert!(text.contains(words), "{text}");
        }
    }
}

/// The servers never accept, never read, or stop reading after six answers.
#[test]
fn an_unread_request_is_named_for_its_client_wherever_the_server_is() {
    for servers in [
        ["unaccepted-1", "unread-1", "stops-1"],
        ["unaccepted-2", "unread-2", "stops-2"],
    ] {
        check(
            Cluster::load(RECORDING),
            &servers,
            &["requests-unread"],
            "BROKEN",
        );
    }
}

/// The servers read the request at once, or after 14 s.
#[test]
fn a_request_that_was_read_is_not_called_unread() {
    check(
        Cluster::load(RECORDING),
        &["reads-1", "late-1"],
        &["unknown"],
        "reach its socket",
    );
}

#[test]
fn the_next_node_is_blamed_only_if_requests_are_not_acknowledged() {
    let cluster = Cluster::load(RECORDING);
    check(
        cluster.clone(),
        &["reads-2"],
        &["unknown"],
        "were acknowledged",
    );
    let lost = cluster.events("node1", |event| {
        event["unacknowledged"] = true.into();
        // The agent has checked the route only at the time of these events.
        event["result"] == "silent"
    });
    check(lost, &["reads-2"], &["next-node-silent"], "node2");
}

/// Without the `silent` events, as on any other port.
#[test]
fn a_long_poll_is_no_outage_before_its_server_has_a_name() {
    let cluster = Cluster::load(RECORDING).events("node1", |event| {
        event["peer"] = json!({"range_node": "node2"});
        event["result"] != "silent"
    });
    for (client, health, words) in [
        (
            "direct-reads-2-75478f8c8d-dzds9",
            Health::Fine,
            "has waited",
        ),
        (
            "service-reads-2-64467657c9-gk5qw",
            Health::Warning,
            "whether this is a long poll",
        ),
    ] {
        let verdict = cluster.ask(&format!("pod=s881/{client}"));
        let text = text(&verdict);
        assert_eq!(verdict.health, health, "{text}");
        assert!(verdict.has_no_fault() && text.contains(words), "{text}");
    }
}

#[test]
fn a_silence_is_not_over_while_its_connection_is_reported_as_stalled() {
    for is_reported in [true, false] {
        let cluster = Cluster::load(RECORDING)
            .events("node1", |event| is_reported || event["result"] != "stalled");
        let text = text(&cluster.ask("pod=s881/direct-reads-2-75478f8c8d-dzds9"));
        assert_eq!(
            text.contains("the last failure was"),
            !is_reported,
            "{text}"
        );
    }
}

/// The pod lost its route before it ended, so the client never got its FIN.
#[test]
fn a_service_is_not_blamed_for_an_old_connection_to_a_deleted_pod() {
    let verdict = Cluster::load("connection-outlives-pod").ask("pod=s911/client-798858c6b8-cdknf");
    let text = text(&verdict);
    assert_eq!(causes(&verdict), ["deleted-pod", "no-route"], "{text}");
    let findings = json!(verdict.findings).to_string();
    assert!(findings.contains("connect again"), "{findings}");
}

/// One connect has three events so far.
#[test]
fn a_connect_that_waits_counts_once_and_only_while_it_waits() {
    let totals = |cluster: &Cluster| {
        let verdict = cluster.ask("pod=s429/migrate-5bfbf6dfcd-4dnzx");
        let totals = verdict.findings.iter().flat_map(|of| &of.totals);
        totals
            .map(|of| (of.kind.clone(), of.failed))
            .collect::<Vec<_>>()
    };
    let mut cluster = Cluster::load("connect-without-timeout");
    assert_eq!(totals(&cluster), [("connects_waiting".to_owned(), 1)]);
    // The entry may be left out for a limit.
    let mut uncounted = cluster.clone();
    uncounted.snapshot("node1")["connects_by_server"] = json!([]);
    assert_eq!(totals(&uncounted), totals(&cluster));
    // It has ended, and the event of that is lost.
    cluster.snapshot("node1")["connects_by_server"][0]["overdue"] = json!(0);
    assert_eq!(totals(&cluster), []);
}

/// The agent reads the Service again between two reports of the same connect.
#[test]
fn a_connect_that_waits_keeps_its_cause_if_its_last_report_lacks_the_endpoints() {
    let mut cluster = Cluster::load("connect-hangs-at-empty-service");
    let lines = &mut cluster.nodes[0].2;
    let mut again = (lines.iter().find(|of| of["result"] == "connecting"))
        .unwrap()
        .clone();
    shift(&mut again["time"], 8);
    again["peer"] = json!({"service": "s430/postgres"});
    lines.push(again);
    let verdict = (cluster.events("node2", |_| true)).ask("pod=s430/feedback-744b58b68b-qd96p");
    assert_eq!(causes(&verdict), ["service-selects-no-pod"]);
}

#[test]
fn a_long_poll_at_a_node_is_a_warning_whether_or_not_that_node_answers() {
    let cluster = Cluster::load("long-poll-at-host-pod");
    let without_server = (cluster.clone()).without("node2", "its agent is of an older release");
    for cluster in [cluster, without_server] {
        let verdict = cluster.ask("pod=s20100/client3-58576f858-nr5pg");
        let text = text(&verdict);
        assert_eq!(verdict.health, Health::Warning, "{text}");
        assert_eq!(causes(&verdict), ["unknown"], "{text}");
        assert!(text.contains("whether this is a long poll"), "{text}");
    }
}

/// The flows lead to no node then, because only conntrack knows who is behind that address.
#[test]
fn a_request_that_waits_behind_a_load_balancer_leads_to_the_node_of_its_server() {
    let cluster = Cluster::load("request-waits-behind-balancer");
    let text = cluster.text("pod=s20300/client7-68c45b9744-dslqs");
    let leads = answers(&[text.as_bytes()]).unwrap().leads();
    assert_eq!(leads, [tracer_diagnosis::Lead::Node("node2".into())]);
}
