//! Pods of a real containerd: each failure gets its pod's name.

use std::net::UdpSocket;
use std::time::Duration;

use tests::containerd::{Containerd, CriPod, PREFIX_V6};
use tests::host::HostLock;
use tests::neigh::table_fulls;
use tests::wait::ensure;
use tests::{Agent, Family, Metrics, Thresholds, eventually};

const DNS_FAILURES: &str = "tracer_pod_dns_failures_total";
const CREATES: &str = "tracer_pod_neighbour_creates_total";
/// The node, as the pods reach it: a server that never answers is there.
const NODE: &str = "10.244.0.1";

/// Takes queries and never answers.
fn silent_server(lab: &Containerd) -> UdpSocket {
    lab.node.udp("0.0.0.0:53")
}

fn agent(lab: &Containerd, pods: &str) -> Agent {
    let endpoint = lab.endpoint();
    Agent::start(&[
        "--pods",
        pods,
        "--cri-endpoint",
        &endpoint,
        "--dns-timeout",
        "500ms",
    ])
}

/// Words for a shell: so many lookups that nobody answers, one query each.
fn lookups(count: u32) -> String {
    format!(
        "for i in $(seq {count}); do nslookup -type=a name$i {NODE} >/dev/null 2>&1 & p=\"$p $!\"; \
         done; sleep 0.9; kill $p; wait; true"
    )
}

/// Fills the neighbour table until the kernel has refused 50 entries or more, and returns their number. On a busy machine, one
/// burst may not be enough, probably because its first entries fail after 3 s and later ones take their places.
fn overflow(lock: &mut HostLock, lab: &mut Containerd, pod: &CriPod, network: &str) -> u64 {
    let before = table_fulls(Family::V4);
    let limits = Thresholds::set(lock, [8, 16, 64]);
    eventually(Duration::from_secs(30), || {
        lab.sh(pod, &burst(network));
        let refused = table_fulls(Family::V4) - before;
        ensure(refused >= 50, || {
            format!("the lab failed: {refused} were refused")
        })
    });
    drop(limits);
    table_fulls(Family::V4) - before
}

/// Words for a shell: a packet to each of 150 addresses that nobody has.
fn burst(network: &str) -> String {
    format!(
        "for i in $(seq 100 249); do ping -c 1 -W 1 {network}.$i >/dev/null 2>&1 & done; wait; true"
    )
}

fn dns_failures(metrics: &Metrics, pod: &CriPod) -> u64 {
    metrics.count(DNS_FAILURES, &pod.labels())
}

fn refused(metrics: &Metrics, labels: &[(&str, &str)]) -> u64 {
    let fixed = [("family", "ipv4"), ("result", "table_full")];
    metrics.count(CREATES, &[&fixed, labels].concat())
}

fn await_dns_failures(agent: &Agent, pod: &CriPod, expected: u64) {
    eventually(Duration::from_secs(5), || {
        let count = dns_failures(&agent.metrics(), pod);
        ensure(count == expected, || {
            format!("{} has {count} failed lookups, not {expected}", pod.name)
        })
    });
}

#[test]
fn a_pod_of_both_families_is_named_for_each() {
    let _lock = HostLock::take();
    let mut lab = Containerd::start_dual_stack();
    // For both families.
    let _server = lab.node.udp("[::]:53");
    let agent = agent(&lab, "cri");
    let dual = lab.pod("dual");
    let server = format!("{PREFIX_V6}:1");
    lab.sh(&dual, &lookups(2));
    lab.sh(&dual, &lookups(3).replace(NODE, &server));
    await_dns_failures(&agent, &dual, 5);
    lab.remove(&dual);
    // Both addresses went with it.
    eventually(Duration::from_secs(5), || {
        let metrics = agent.metrics();
        let told = metrics.sum("tracer_gone_pod_address_info", &dual.labels());
        ensure(told > 1.5 && told < 2.5, || {
            format!("{told} addresses are told")
        })
    });
    agent.stop_cleanly();
    lab.end();
}

/// The neighbour table and its limits belong to the whole kernel.
mod alone {
    use super::*;

    #[test]
    fn pods_fail_each_in_its_own_way_and_are_named() {
        let mut lock = HostLock::take();
        let mut lab = Containerd::start(10, 60);
        let _server = silent_server(&lab);
        let agent = agent(&lab, "cri");
        let [asker, crowd] = ["asker", "crowd"].map(|name| lab.pod(name));
        let host = lab.host_pod("on-host");
        assert_eq!(host.address, None);
        // The same cgroup namespace and network as the node's own processes have.
        lab.sh(&host, &lookups(2));
        lab.sh(&asker, &lookups(3));
        await_dns_failures(&agent, &host, 2);
        await_dns_failures(&agent, &asker, 3);

        let truth = overflow(&mut lock, &mut lab, &crowd, "10.244.0");
        eventually(Duration::from_secs(5), || {
            let metrics = agent.metrics();
            let count = refused(&metrics, &crowd.labels());
            let all = refused(&metrics, &[]);
            ensure(all == truth && count + 10 >= truth, || {
                format!("crowd has {count} of {all}, the kernel refused {truth}")
            })
        });
        let metrics = agent.metrics();
        eprintln!(
            "by namespace: {} of {truth} refusals; by cgroup alone: 2 of 2 lookups",
            refused(&metrics, &crowd.labels())
        );
        assert_eq!(dns_failures(&metrics, &crowd), 0);
        assert_eq!(refused(&metrics, &asker.labels()), 0);
        assert_eq!(
            metrics.get("tracer_node_pods", &[("source", "cri")]),
            Some(3.0)
        );
        // A namespace that somebody else has just made may wait a moment.
        agent.await_count(
            Duration::from_secs(5),
            "tracer_unattributed_pending",
            &[],
            0,
        );
        let said = agent.source("cri");
        assert_eq!((&said["pods"], &said["reason"]), (&3.into(), &"".into()));
        agent.stop_cleanly();
        lab.end();
    }
}
