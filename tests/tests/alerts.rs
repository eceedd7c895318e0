//! What keeps alerts quiet: the agent's share of harmless failures, and Alertmanager's inhibit rules.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use tests::alertmanager::{Alertmanager, amtool};
use tests::kubernetes::repository;
use tests::process::check;
use tests::router::Wiring;
use tests::storm::refused;
use tests::tcp::scene::{CLOSED, OPEN, prepare};
use tests::tcp::{Manner, Server};
use tests::wait::ensure;
use tests::{Agent, Family, eventually};

const SOON: Duration = Duration::from_mins(1);

/// The rules subtract this share from the failures.
#[test]
fn harmless_ratio_has_fallbacks_and_no_real_failures() {
    let (node, [web, cart]) = prepare(Wiring::Routed, ["web", "cart"]);
    let addresses =
        [Family::V6, Family::V4].map(|family| SocketAddr::new(node.far.address(family), OPEN));
    let _server = Server::start(&node.far.netns, &addresses[1..], Manner::Close);
    let agent = Agent::start(&[]);
    let ratio = || {
        let signal = [("signal", "connect")];
        agent.metrics().sum("tracer_node_harmless_ratio", &signal)
    };
    for _ in 0..20 {
        let connected = web.netns.run(|| TcpStream::connect(&addresses[..]));
        connected.expect("the server listens on IPv4");
    }
    eventually(SOON, || {
        let ratio = ratio();
        ensure(ratio >= 1.0, || format!("{ratio} are harmless"))
    });
    eventually(SOON, || {
        refused(&cart, addresses[1].ip(), [CLOSED; 5].into_iter());
        let ratio = ratio();
        ensure(ratio < 0.5, || format!("{ratio} are harmless"))
    });
    agent.stop_cleanly();
}

/// Fires alerts, each given as its name, severity, scope and other labels. Returns these labels of those that are not silenced.
fn notified(fired: &[&str], shown: &[&str]) -> Vec<String> {
    let config = repository("deploy/alertmanager/inhibit.yaml");
    check(amtool().arg("check-config").arg(&config));
    let alertmanager = Alertmanager::start(&config);
    for alert in fired {
        let words: Vec<&str> = alert.split(' ').collect();
        let mut labels = vec![
            ("alertname", words[0]),
            ("severity", words[1]),
            ("scope", words[2]),
        ];
        labels.extend(words[3..].iter().filter_map(|word| word.split_once('=')));
        alertmanager.fire(&labels);
    }
    let notified = alertmanager.not_inhibited(fired.len());
    let mut notified: Vec<String> = (notified.iter())
        .map(|labels| {
            let values = shown.iter().filter_map(|name| labels.get(*name));
            values.cloned().collect::<Vec<_>>().join(" ")
        })
        .collect();
    notified.sort();
    notified
}

#[test]
fn only_an_alert_about_the_same_fault_silences_a_finding() {
    let fired = [
        // One fault, and all that it fires.
        "TracerCallsFailing warning workload namespace=shop subject=shop/db cause=network-policy",
        "TracerFailureLasts warning node node=n3 namespace=shop subject=shop/db cause=network-policy",
        "TracerDeadEndpointTraffic warning pod node=n2 namespace=web pod=front subject=shop/db",
        "TracerDNSFailingForPod warning pod node=n2 namespace=web pod=front subject=shop/db",
        "TracerManyNodesFailTowardsPeer warning cluster peer=10.96.0.7 subject=shop/db",
        "TracerFinding warning node node=n3 rule=packets-dropped subject=shop/db",
        // Other faults of the same pod, workload and node.
        "TracerDeadEndpointTraffic warning pod node=n2 namespace=web pod=front",
        "TracerDNSNameNotFound warning pod node=n1 namespace=shop subject=shop/db cause=name-not-found",
        "TracerFailureLasts warning node node=n3 namespace=shop subject=shop/api cause=network-policy",
        // A fault between nodes.
        "TracerCallsFailing warning cluster cause=tunnel-silent",
        "TracerFailureLasts warning node node=n2 cause=tunnel-silent",
        // A page silences its own symptoms, and no other finding on its node.
        "TracerConntrackTableFull critical node node=n1",
        "TracerFinding warning node node=n1 rule=conntrack-full",
        "TracerDNSFailingOnNode critical node node=n1 cause=netfilter",
        "TracerFailureLasts warning node node=n1 namespace=bank subject=bank/api cause=port-closed",
        "TracerNeighbourTableFilling critical node node=n4 family=ipv4",
        "TracerFinding warning node node=n4 rule=connects-fail",
    ];
    assert_eq!(
        notified(&fired, &["alertname", "node", "subject"]),
        [
            "TracerCallsFailing",
            "TracerCallsFailing shop/db",
            "TracerConntrackTableFull n1",
            "TracerDNSNameNotFound n1 shop/db",
            "TracerDeadEndpointTraffic n2",
            "TracerFailureLasts n1 bank/api",
            "TracerFailureLasts n3 shop/api",
            "TracerFinding n4",
            "TracerNeighbourTableFilling n4",
        ]
    );
}

/// A node's trouble is one page, not one for each of its pods.
#[test]
fn a_wider_alert_silences_the_narrower() {
    let fired = [
        // n1 is sick; all but the first are consequences.
        "TracerNeighbourTableFull critical node node=n1 family=ipv4",
        "TracerNeighbourTableFilling critical node node=n1 family=ipv4",
        "TracerDNSFailingOnNode critical node node=n1 cause=neighbour_table_full",
        "TracerDNSFailingForPod warning pod node=n1 namespace=shop pod=cart cause=neighbour_table_full",
        "TracerDNSFailingForPod warning pod node=n1 namespace=shop pod=web cause=neighbour_table_full",
        "TracerDeadEndpointTraffic warning pod node=n1 namespace=shop pod=web destination=10.0.0.9:80",
        "TracerNodeOutlier warning node node=n1 signal=neighbour",
        "TracerNodeNetworkDegraded critical node node=n1",
        // Another node, another table, another cause: each tells something of its own.
        "TracerNeighbourTableFilling critical node node=n1 family=ipv6",
        "TracerDNSFailingForPod warning pod node=n2 namespace=shop pod=cart cause=server",
        "TracerNodeOutlier warning node node=n2 signal=dns",
        // Another cluster, where DNS is down and a mesh calls the dead.
        "TracerDNSFailingEverywhere critical cluster cluster=b cause=server",
        "TracerDNSFailingOnNode critical node cluster=b node=n1 cause=server",
        "TracerDNSFailingForPod warning pod cluster=b node=n2 namespace=shop pod=cart cause=server",
        "TracerManyNodesFailTowardsPeer warning cluster cluster=b peer=10.96.0.10",
        "TracerDeadEndpointTrafficWidespread critical cluster cluster=b",
        "TracerDeadEndpointTraffic warning pod cluster=b node=n3 namespace=bank pod=p destination=10.0.0.9:80",
        // Another one, whose API server is away; one hook is a node's own trouble.
        "TracerManyAgentsUnwell warning cluster cluster=c fault=TracerPodSourceSilent",
        "TracerPodSourceSilent warning node cluster=c node=n1 source=kubernetes",
        "TracerPodSourceSilent warning node cluster=c node=n2 source=kubernetes",
        "TracerHookNotAttached warning node cluster=c node=n1 hook=dns state=degraded",
        // One where DNS is slow everywhere.
        "TracerDNSSlow warning cluster cluster=e",
        "TracerDNSSlow warning node cluster=e node=n1",
        // And one where no agent is scraped.
        "TracerAbsent warning cluster cluster=d",
        "TracerManyAgentsUnwell warning cluster cluster=d fault=TracerNodeNotScraped",
        "TracerNodeNotScraped warning node cluster=d node=n1",
        // Of somebody else.
        "KubePodCrashLooping warning pod node=n1 namespace=shop pod=cart",
    ];
    let told = notified(&fired, &["alertname", "cluster", "node", "family"]);
    assert_eq!(
        told,
        [
            "KubePodCrashLooping n1",
            "TracerAbsent d",
            "TracerDNSFailingEverywhere b",
            "TracerDNSFailingForPod n2",
            "TracerDNSSlow e",
            "TracerDeadEndpointTrafficWidespread b",
            "TracerHookNotAttached c n1",
            "TracerManyAgentsUnwell c",
            "TracerNeighbourTableFilling n1 ipv6",
            "TracerNeighbourTableFull n1 ipv4",
            "TracerNodeOutlier n2",
        ]
    );
}
