use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use super::*;
use crate::{
    aggregate::{Figures, NodeFigures, dead_endpoints::DeadEndpoint},
    bpf::{
        maps::Filling,
        shared::{Creators, Node},
    },
    export::{
        assessment::Tally,
        findings::{About, AffectedPod, OpenFinding},
        report::{AgentInfo, TableReport},
    },
    host::{
        conntrack::{Conntrack, Counters},
        neighbour_tables::NeighbourTable,
    },
    pods::{AddressLease, SourceStatus},
};

pub(super) fn report() -> NodeReport {
    let mut figures = Figures {
        neigh_ratio: Some(0.5),
        dns_ratio: Some(0.25),
        ..Figures::default()
    };
    figures.neigh[0].created = 1;
    figures.neigh[0].table_full = 1;
    figures.neigh[0].evictions[0] = 1;
    figures.dns.queries = 4;
    figures.dns.started = 4;
    figures.dns.outcomes[0] = 3;
    figures.dns.outcomes[8] = 1;
    figures.dns.buckets[2] = 3;
    figures.dns.received = 1;
    figures.dns.served[0] = 1;
    figures.tcp.results[1] = 3;
    figures.tcp.errors[0][tracer_common::protocol::error::Class::Http503 as usize] = 3;
    figures.tcp.endings[0][tracer_common::ending::Ending::GivenUp as usize] = 2;
    figures.drops.insert(2, 1);
    figures.dead_attempts.insert(Some("10.0.0.9:80".into()), 3);
    let mut node = NodeFigures {
        total: figures.clone(),
        drops: vec![(2, 1)],
        dead_endpoints: vec![DeadEndpoint {
            destination: "10.0.0.9:80".to_owned(),
            lease: AddressLease::default(),
            since: Instant::now(),
            attempts: 3,
        }],
        ..NodeFigures::default()
    };
    node.owners.insert(Owner::new("shop", "cart"), figures);
    let hooks = Hook::ALL.map(|hook| HookStatus {
        hook,
        state: State::Attached,
        mechanism: String::new(),
        not_seen: String::new(),
        reason: String::new(),
        obstacle: None,
        misses_events: false,
        has_socket_programs: false,
        verified: Vec::new(),
    });
    let agent = AgentInfo {
        reads_headers: true,
        shared_kernel: Some(Node {
            netns: 7,
            creators: Creators::UNKNOWN,
            has_pods: true,
        }),
        node: "n1".to_owned(),
        dns_ports: vec![53],
        window: Duration::from_mins(1),
        since: SystemTime::now(),
        watched_since: SystemTime::now(),
        started: Instant::now(),
        hooks: hooks.into(),
        reasons: Arc::default(),
        failure_reasons: vec![(2, "neigh_failed".to_owned())],
        state_resets: 0,
    };
    let table = TableReport {
        kernel: Some(NeighbourTable::default()),
        entries: Some(1),
        peak: 2,
        seconds_until_full: f64::INFINITY,
        ..TableReport::default()
    };
    NodeReport {
        figures: node.into(),
        tables: [table; 2],
        conntrack: Some(Conntrack {
            counters: Some(Counters::default()),
            ..Conntrack::default()
        }),
        misses: vec![(Hook::Neigh, 0)],
        fillings: vec![Filling {
            map: "DNS",
            entries: 1,
            max_entries: 2,
            full: 0,
        }],
        sources: vec![SourceStatus {
            name: "local",
            pods: 1,
            age: Some(Duration::from_secs(1)),
            reason: String::new(),
            idle: false,
            detail: String::new(),
        }],
        peers: vec![(tracer_common::peers::Kind::Dns, "n2".to_owned(), 3)],
        services: vec![(tracer_common::peers::Kind::Dns, "shop/pay".to_owned(), 3)],
        gone: vec![([10, 0, 0, 2].into(), Owner::new("shop", "till"))],
        node_addresses: Some(vec![[172, 30, 0, 11].into()]),
        findings: Arc::new(vec![OpenFinding {
            other_rules: Vec::new(),
            cause: "deleted-pod".into(),
            hop: "server_pod".into(),
            headline: "shop/db-0 was deleted, but its address is still called".into(),
            rule: "dead-endpoint".to_owned(),
            namespace: "shop".to_owned(),
            pod: "cart".to_owned(),
            blamed_namespace: "shop".to_owned(),
            blamed_pod: "db-0".to_owned(),
            severity: "warning",
            rank: 2,
            is_failing: true,
            about: About {
                subjects: vec!["shop/db".to_owned()],
                are_servers: true,
                server_node: "n2".to_owned(),
            },
            affected: vec![AffectedPod {
                pod: "shop/cart".to_owned(),
                destination: "10.0.0.2:5432".to_owned(),
                subject: "shop/db".to_owned(),
            }],
            clients: [[10, 0, 0, 3].into()].into(),
        }]),
        ..NodeReport::before_first_reading(agent.into())
    }
}

/// The metrics of a report, on a node where a quarter of the failures are harmless.
fn render(report: &NodeReport, format: Format) -> Result<String> {
    let tally = Tally {
        harmless: 1,
        all: 4,
    };
    let dead = "10.0.0.9:80".to_owned();
    let assessment = Assessment {
        node: [(Kind::Connect, tally)].into(),
        peers: ["n2", "10.0.0.7"]
            .map(|peer| ((Kind::Dns, peer.to_owned()), tally))
            .into(),
        dead_endpoints: [(("shop/cart".to_owned(), dead.clone()), tally)].into(),
        services: [(dead, "shop/pay".to_owned())].into(),
    };
    super::render(report, &assessment, None, format)
}

#[test]
fn only_peers_with_a_counter_have_a_harmless_ratio() {
    let text = render(&report(), Format::Text).unwrap();
    let name = "tracer_node_peer_harmless_ratio";
    let series: Vec<_> = text
        .lines()
        .filter_map(|line| line.strip_prefix(name))
        .collect();
    assert_eq!(series, [r#"{node="n1",peer="n2",kind="dns"} 0.25"#]);
}

#[test]
fn reference_of_metrics() {
    let mut report = report();
    let by_owner = report
        .figures
        .owners
        .keys()
        .map(|owner| (owner.clone(), 1))
        .collect();
    Arc::make_mut(&mut report.node_facts).degraded_links = vec![("n2".to_owned(), "loss")];
    let names = Arc::make_mut(&mut report.names);
    names.counts.by_owner = by_owner;
    names.facts.missing.push(tracer_model::facts::MissingName {
        pod: "shop/cart".into(),
        failed: 1,
        ..Default::default()
    });
    let report = Arc::new(report);
    let failing = FailingPods::new(report.clone()).scrape(&report, None);
    let text = super::render(
        &report,
        &Assessment::default(),
        Some(&failing),
        Format::Text,
    );
    let text = text.unwrap() + &render(&report, Format::Text).unwrap();
    tracer_reference::metrics::expect(&text);
}

#[test]
fn infinity_is_written_as_inf_in_both_formats() {
    let report = report();
    for format in [Format::Text, Format::OpenMetrics] {
        let text = render(&report, format).unwrap();
        assert!(text.contains("_until_full_seconds{node=\"n1\",family=\"ipv4\"} +Inf\n"));
    }
}

#[test]
fn both_formats_have_the_same_samples() {
    let report = report();
    let samples = |format| {
        let text = render(&report, format).unwrap();
        text.lines()
            .filter(|line| !line.starts_with('#') && !line.starts_with("process_"))
            .map(|line| {
                line.replace("le=\"1.0\"", "le=\"1\"")
                    .replace("le=\"5.0\"", "le=\"5\"")
            })
            .collect::<BTreeSet<_>>()
    };
    assert_eq!(samples(Format::Text), samples(Format::OpenMetrics));
}

#[test]
fn every_series_carries_the_node_and_is_there_once() {
    let report = report();
    let text = render(&report, Format::Text).unwrap();
    let mut seen = BTreeSet::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (series, _) = line.rsplit_once(' ').unwrap();
        assert!(series.contains("node=\"n1\""), "{line}");
        assert!(seen.insert(series.to_owned()), "twice: {line}");
    }
}

#[test]
fn hostile_names_stay_inside_their_label() {
    let mut report = report();
    let node = Arc::make_mut(&mut report.figures);
    let figures = node.total.clone();
    let owner = Owner::Pod {
        namespace: "a\"} 1\nforged_total 7".to_owned(),
        name: "b\\".to_owned(),
        uid: None,
    };
    node.owners.insert(owner.into(), figures);
    for format in [Format::Text, Format::OpenMetrics] {
        let text = render(&report, format).unwrap();
        assert!(!text.lines().any(|line| line.starts_with("forged")));
        let escaped = r#"namespace="a\"} 1\nforged_total 7",pod="b\\","#;
        assert!(text.contains(escaped), "{text}");
    }
}

/// Series of a pod with these figures, each once in both formats.
fn series_of(figures: Figures) -> usize {
    let mut node = NodeFigures::default();
    let owner = Owner::new("shop", "till");
    node.owners.insert(owner, figures);
    let report = NodeReport {
        figures: node.into(),
        ..report()
    };
    let [text, open] = [Format::Text, Format::OpenMetrics].map(|format| {
        let text = render(&report, format).unwrap();
        text.lines()
            .filter(|line| line.contains(r#"pod="till""#) && !line.contains("address="))
            .count()
    });
    assert_eq!(text, open);
    text
}

/// The numbers are in docs/scale.md.
#[test]
fn series_per_pod_match_the_documentation() {
    let mut figures = Figures {
        neigh_ratio: Some(0.0),
        dns_ratio: Some(0.0),
        connect_ratio: Some(0.0),
        ..Figures::default()
    };
    figures.neigh[0].created = 1;
    figures.entries[0] = 1;
    figures.dns.queries = 1;
    figures.dns.outcomes[0] = 1;
    figures.tcp.results[0] = 1;
    assert_eq!(series_of(figures.clone()), 21, "one family");
    figures.neigh[1].created = 1;
    assert_eq!(series_of(figures.clone()), 24, "both");
    figures.dns.outcomes[8] = 1;
    figures.dns.causes[0] = 1;
    figures.tcp.results[1] = 1;
    for counts in &mut figures.neigh {
        counts.table_full = 1;
    }
    assert_eq!(series_of(figures.clone()), 56, "failing in every way");
    figures.dns.received = 1;
    assert_eq!(series_of(figures), 67, "a DNS server too");
}
