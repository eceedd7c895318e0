//! The metrics of conntrack's table match the kernel's figures.

use std::fs;
use std::net::UdpSocket;
use std::time::Duration;

use tests::host::HostLock;
use tests::nft::Rules;
use tests::snmp::conntrack;
use tests::wait::ensure;
use tests::{Agent, eventually};

const LIMIT: &str = "/proc/sys/net/netfilter/nf_conntrack_max";
const COUNT: &str = "/proc/sys/net/netfilter/nf_conntrack_count";

fn number(path: &str) -> u64 {
    let text = fs::read_to_string(path).unwrap_or_else(|e| panic!("cannot read {path}: {e}"));
    text.trim().parse().expect("the kernel writes a number")
}

#[test]
fn conntrack_metrics_match_the_kernel() {
    let lock = HostLock::take();
    let _rules = Rules::host(
        &lock,
        " chain follow { type filter hook output priority 0; ct state new counter name hit; }\n",
    );
    let server = UdpSocket::bind("127.0.0.1:0").expect("a port is free");
    let to = server.local_addr().expect("it is bound");
    let clients: Vec<UdpSocket> = (0..20)
        .map(|_| {
            let socket = UdpSocket::bind("127.0.0.1:0").expect("a port is free");
            socket.send_to(b"x", to).expect("datagram is sent");
            socket
        })
        .collect();
    assert!(number(COUNT) >= 20, "the lab failed: {}", number(COUNT));
    let agent = Agent::start(&[]);
    eventually(Duration::from_secs(10), || {
        // Asking is a connection too, so there are more of them by the end.
        let (entries, stats) = (number(COUNT), conntrack(None));
        let metrics = agent.metrics();
        let shown = metrics.get("tracer_node_conntrack_entries", &[]);
        let entries = entries..=number(COUNT);
        let right = shown.is_some_and(|n| entries.contains(&(n as u64)));
        ensure(right, || {
            format!("{shown:?} entries, the kernel's {entries:?}")
        })?;
        for (name, expected) in [
            ("tracer_node_conntrack_entries_limit", number(LIMIT)),
            (
                "tracer_node_conntrack_insert_failed_total",
                stats.insert_failed,
            ),
            ("tracer_node_conntrack_drops_total", stats.drop),
        ] {
            let value = metrics.get(name, &[]);
            ensure(value == Some(expected as f64), || {
                format!("{name} is {value:?}, the kernel's {expected}")
            })?;
        }
        Ok::<(), String>(())
    });
    drop(clients);
    agent.stop_cleanly();
}
