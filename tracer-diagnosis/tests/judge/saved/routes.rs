//! Faults with a node, a node port, the API server or an outside host at one end, and what looks like them.

use std::fs::File;

use tracer_diagnosis::{
    Health, Verdict, causes::explanation::Certainty, recordings, render::text::text,
};
use tracer_model::recording::Saved;

use super::{Cluster, answers, judge};

/// The verdict on a recording in which some texts are replaced.
pub(super) fn changed(name: &str, changes: &[(&str, &str)]) -> Verdict {
    let file = File::open(recordings::cluster_folder().join(format!("{name}.recording.gz")));
    let Saved::Bundle(text) = Saved::read(file.unwrap()).unwrap() else {
        panic!("{name} has only one node");
    };
    let text = changes.iter().fold(text, |text, (old, new)| {
        assert!(text.contains(old), "{name} lacks {old}");
        text.replace(old, new)
    });
    judge(&[text.as_bytes()]).unwrap()
}

/// Only the clients' node has answered. One client calls a Service, and the other a pod.
#[test]
fn the_clients_node_looks_at_the_called_address_and_the_servers_node_at_its_pod() {
    let mut cluster = Cluster::load("ten-faults");
    cluster.nodes.retain(|of| of.0 == "node1");
    for (client, expected) in [
        (
            "to-blocked",
            ["node1 10.96.213.55:8080", "node2 10.244.2.6:8080"],
        ),
        (
            "to-stopped",
            ["node1 10.244.3.3:8080", "node3 10.244.3.3:8080"],
        ),
    ] {
        let file = cluster.text(&format!("pod=shop/{client}"));
        let mut looks = Vec::new();
        for (node, targets) in answers(&[file.as_bytes()]).unwrap().next_steps().looks {
            looks.extend(targets.iter().map(|target| format!("{node} {target}")));
        }
        assert_eq!(looks, expected, "{client}");
    }
}

#[test]
fn a_lookalike_gets_another_cause() {
    for (name, cause, change, instead) in [
        // The rule drops more than invalid packets.
        (
            "rule-drops-forgotten-flows",
            "conntrack-entry-missing",
            ("ct state invalid", "dport 6379"),
            "firewall-rule",
        ),
        // The node has a route of its own for the client, so that way is intended.
        (
            "replies-miss-the-tunnel",
            "lost-on-node",
            (r#""is_default":true,"#, ""),
            "lost-between-nodes",
        ),
        // The pod asks the cluster's DNS.
        (
            "short-name-at-the-nodes-resolver",
            "resolver-outside-cluster",
            (r#""is_cluster_dns":false"#, r#""is_cluster_dns":true"#),
            "service-in-other-namespace",
        ),
        // No call reaches an endpoint, whatever its port is.
        (
            "entries-for-reused-ports",
            "stale-conntrack-entry",
            (r#""answered":true"#, r#""answered":false"#),
            "stale-service-rule",
        ),
        // Another program than that of the first endpoint listens on the other nodes.
        (
            "host-servers-on-other-port",
            "listens-on-other-port",
            (
                r#""nginx","pod":"s302/apiserver-1"#,
                r#""other","pod":"s302/apiserver-1"#,
            ),
            "port-closed",
        ),
        // The API server has not shown that the address is nobody's.
        (
            "outside-allow-list",
            "outside-server-silent",
            (
                r#"{"kind":"outside","like_pods":false}"#,
                r#"{"kind":"unknown"}"#,
            ),
            "unknown",
        ),
        // The calls were made before the pod had the port.
        (
            "host-port-without-rule",
            "host-port-not-forwarded",
            (r#""age_seconds":49"#, r#""age_seconds":0"#),
            "port-closed",
        ),
        // The port is not one for TLS.
        (
            "ingress-plain-to-tls",
            "plain-to-tls-port",
            ("8443", "8080"),
            "closed-before-answer",
        ),
        // The DNS server fails to call another Service than the API server's.
        (
            "dns-server-without-api-server",
            "outside-server-silent",
            ("default/kubernetes", "default/metrics"),
            "dns-upstream-silent",
        ),
    ] {
        assert_eq!(changed(name, &[]).findings[0].cause, cause, "{name}");
        assert_eq!(
            changed(name, &[change]).findings[0].cause,
            instead,
            "{name}"
        );
    }
}

#[test]
fn an_outside_address_that_resembles_those_of_pods_is_only_inferred() {
    let verdict = changed(
        "outside-allow-list",
        &[(r#""like_pods":false"#, r#""like_pods":true"#)],
    );
    let first = &verdict.findings[0];
    assert_eq!(
        (first.cause, first.certainty),
        ("outside-server-silent", Certainty::Inferred)
    );
}

#[test]
fn both_ends_of_a_fault_and_its_start_are_one_finding() {
    for name in [
        "rule-drops-forgotten-flows",
        "slice-and-ending-pod",
        "pod-ends-while-called",
    ] {
        assert_eq!(changed(name, &[]).findings.len(), 1, "{name}");
    }
}

#[test]
fn an_outside_server_comes_with_what_its_operators_need() {
    let verdict = changed("outside-allow-list", &[]);
    let figures = &verdict.findings[0].figures;
    assert_eq!(
        [&figures["source"], &figures["device"], &figures["next_hop"]],
        ["172.30.0.11", "eth0", "172.30.0.10"]
    );
}

/// What the first finding's failing calls share.
fn only(verdict: &Verdict) -> Vec<(&str, &str)> {
    let all = verdict.findings[0].only.iter();
    all.map(|group| (group.by, &*group.text)).collect()
}

/// The firewalls dropped the calls of 172.30.0.11, those from ports below 45000, and those beyond 5 a second.
#[test]
fn the_sources_that_reach_an_outside_server_are_compared() {
    for (name, kind, words) in [
        (
            "outside-admits-one-node",
            "source",
            "from 172.30.0.11 (node1): connects from 172.30.0.12 (node2) succeed",
        ),
        (
            "outside-admits-some-ports",
            "source_port",
            "had ports from 4",
        ),
        ("outside-limits-rate", "rate", "about 5 a second"),
    ] {
        let verdict = changed(name, &[]);
        let groups = only(&verdict);
        assert!(
            matches!(groups[..], [(by, text)] if by == kind && text.contains(words)),
            "{name}: {groups:?}"
        );
        assert_eq!(verdict.findings.len(), 1, "{name}");
    }
}

#[test]
fn a_late_packet_at_the_node_does_not_show_that_a_host_port_lacks_its_rule() {
    let verdict = changed(
        "host-port-without-rule",
        &[(r#""opens":true"#, r#""opens":false"#)],
    );
    assert_ne!(verdict.findings[0].cause, "host-port-not-forwarded");
}

#[test]
fn a_dead_path_is_neither_a_limit_nor_a_range_of_ports() {
    assert_eq!(only(&changed("outside-loses-some-flows", &[])), []);
}

#[test]
fn a_connect_from_before_the_failures_clears_no_server() {
    let earlier = (r#""connected_seconds":1"#, r#""connected_seconds":100"#);
    assert_eq!(only(&changed("outside-admits-one-node", &[earlier])), []);
}

#[test]
fn replies_are_found_on_a_node_that_has_no_part_in_the_call() {
    let verdict = changed("outside-replies-to-other-node", &[]);
    let headline = &verdict.findings[0].headline;
    assert!(headline.ends_with("to the wrong node, node3"), "{headline}");
}

#[test]
fn a_stopped_process_is_blamed_only_if_datagrams_wait_for_it() {
    let name = "stopped-udp-server";
    assert_eq!(changed(name, &[]).findings[0].cause, "process-stopped");
    let all_read = (
        r#""unread_by":"(host)/server-16.service""#,
        r#""unread_by":null"#,
    );
    assert!(changed(name, &[all_read]).findings.is_empty());
}

#[test]
fn a_finding_shows_what_the_route_does_to_the_calls() {
    for (name, words) in [
        ("outside-sees-node-address", "from 172.30.0.11"),
        ("hand-kept-slice", "EndpointSlice s404/control"),
        ("balancer-bypassed", "bypass the load balancer"),
    ] {
        crate::says(&changed(name, &[]), &[words]);
    }
}

#[test]
fn one_finding_shows_the_lost_requests_and_the_lost_replies_of_a_link() {
    let verdict = changed("two-losses-on-one-link", &[]);
    crate::says(
        &verdict,
        &[
            "equests to Service ends/server-66",
            "eplies from Service ends/server-70",
        ],
    );
}

#[test]
fn a_dns_servers_errors_to_the_outside_count_and_its_missing_names_do_not() {
    let name = "dns-errors-to-outside";
    assert_eq!(changed(name, &[]).findings[0].cause, "dns-server-error");
    let no_such_name = (r#""result":"servfail""#, r#""result":"negative""#);
    assert!(changed(name, &[no_such_name]).findings.is_empty());
}

#[test]
fn a_wrong_name_at_a_wrong_resolver_gets_both_fixes() {
    let why = &changed("short-name-at-the-nodes-resolver", &[]).findings[0].why;
    assert!(why.contains("ClusterFirst"), "{why}");
    assert!(
        why.ends_with(r#"ask for "kubernetes.default.svc.cluster.local""#),
        "{why}"
    );
}

#[test]
fn an_outside_server_that_has_answered_is_not_said_to_keep_the_client_out() {
    let finding = |name, changes: &[_]| changed(name, changes).findings.remove(0);
    let name = "api-service-has-old-endpoint";
    let old = finding(name, &[]);
    assert!(old.headline.starts_with("198.51.100.17:6443"), "{old:?}");
    assert!(
        old.why.contains("EndpointSlice default/kubernetes-old"),
        "{old:?}"
    );
    // No call is answered, or the answers may be older than the fault.
    for change in [
        (r#""outcomes":{"answered":71}"#, r#""outcomes":{}"#),
        (r#"["tls"],"resent":0"#, r#"["tls"],"resent":4"#),
    ] {
        let all = finding(name, &[change]).headline;
        assert!(all.ends_with("API server does not answer"), "{all}");
    }

    let name = "balancer-forgets-connection";
    let forgotten = finding(name, &[]).why;
    assert!(forgotten.contains("must connect again") && !forgotten.contains("allow-list"));
    assert!(
        finding(name, &[(r#""answers":16"#, r#""answers":0"#)])
            .why
            .contains("allow-list")
    );
}

/// The calls entered the cluster at node2, and their server ran on node3.
#[test]
fn the_path_names_the_node_that_drops_and_not_that_of_the_server() {
    let text = text(&changed("source-ranges", &[]));
    assert!(text.contains("> node2 BROKEN"), "{text}");
}

/// The trace missed 4 of over 300 bare acknowledgements after their socket. The client saw no error.
#[test]
fn acknowledgements_that_left_the_cluster_count_for_the_share_of_lost_ones() {
    let verdict = changed("acknowledgements-not-seen", &[]);
    assert_eq!(verdict.health, Health::Fine, "{}", text(&verdict));
}

/// One connection loses a large request. The others only receive, and nothing shows that their acknowledgements arrive.
#[test]
fn acknowledgements_that_left_the_cluster_are_no_sign_that_small_packets_arrive() {
    let request = r#""size":252,"ttl":64,"answered":true"#;
    let large = r#""size":1400,"ttl":64,"answered":false"#;
    let mut changes = vec![(request.to_owned(), r#""size":52,"ttl":64"#.to_owned())];
    for at in [
        "2844,\"ports\":[44332,44332]",
        "3847,\"ports\":[44332,44332]",
        "3847,\"ports\":[44348,44348]",
        "6981,\"ports\":[44348,44348]",
    ] {
        changes.push((
            format!(r#"{at},"size":52,"ttl":64"#),
            format!("{at},{large}"),
        ));
    }
    let changes: Vec<(&str, &str)> = changes.iter().map(|(old, new)| (&**old, &**new)).collect();
    let text = text(&changed("acknowledgements-not-seen", &changes));
    assert!(text.contains("[lost-in-pod]"), "{text}");
    assert!(
        !text.contains("up to 52") && !text.contains("Large"),
        "{text}"
    );
}

/// A route was missing for half a second, and a rule dropped the connections' packets from then on.
#[test]
fn of_two_reasons_the_one_that_goes_on_dropping_is_named() {
    let (route, rule) = ("\"ip_innoroutes\"", "\"netfilter_drop\"");
    let swapped = [(route, "SWAP"), (rule, route), ("SWAP", rule)];
    for (changes, cause) in [
        (&[][..], "[conntrack-entry-missing]"),
        (&swapped, "[no-route]"),
    ] {
        let text = text(&changed("node-address-lost-briefly", changes));
        assert!(text.contains(cause), "{text}");
    }
}

/// The same at a server, whose own packets are the answers.
#[test]
fn a_route_that_is_back_does_not_hide_the_rule_that_drops_answers() {
    // Only a client's event can be `untracked`.
    let at_server = (r#""untracked":true,"side":"client""#, r#""side":"server""#);
    let text = text(&changed("node-address-lost-briefly", &[at_server]));
    assert!(text.contains("[firewall-rule]"), "{text}");
    assert!(text.contains("server's node BROKEN"), "{text}");
    assert!(!text.contains("answers of 172.30.0.206"), "{text}");
}

/// The agent's connection to the API server had broken before the pod started. The pod had four busy connections.
#[test]
fn a_pod_that_its_agent_does_not_know_is_not_called_idle() {
    let judged = |changes: &[_]| changed("pod-unknown-to-agent", changes);
    let known = r#""pods":["10.244.1.4","fd00:244:1::4","10.244.1.2","fd00:244:1::2"]"#;
    let source_fails = (
        r#""pods":3,"reason":"""#,
        r#""pods":3,"reason":"timed out""#,
    );
    for changes in [&[][..], &[(known, r#""pods":null"#), source_fails]] {
        let verdict = judged(changes);
        let text = text(&verdict);
        assert!(!verdict.is_complete, "{text}");
        assert!(text.contains("could not watch"), "{text}");
        assert!(!text.to_lowercase().contains("nothing was seen"), "{text}");
    }
    // The pod is older than the last answer of the source.
    let is_old = ("2027-01-04T08:43:44Z", "2027-01-04T08:00:00Z");
    assert!(judged(&[(known, r#""pods":null"#), source_fails, is_old]).is_complete);
    // The agent knows the pod, has left out its list of addresses, or may have seen the pod end.
    for change in [
        (known, r#""pods":["10.244.1.5"]"#),
        (known, r#""pods":null"#),
        (r#""deleted":null"#, r#""deleted":"2027-01-04T08:44:10Z""#),
    ] {
        assert!(judged(&[change]).is_complete, "{change:?}");
    }
}
