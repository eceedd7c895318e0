//! `--listen` on all addresses: the kubelet probes the node's first one, of whichever family that is.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use tests::host::HostLock;
use tests::rights::without_ipv6;
use tests::wait::ensure;
use tests::{Agent, Netns, eventually, http};

const V4: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const V6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);
const PORT: u16 = 9773;

/// In a network namespace of its own.
fn launch(netns: &Netns) -> Agent {
    let namespace = format!("--net={}", netns.path().display());
    let arguments = ["--listen", "[::]:9773", "--pods", "none"];
    Agent::launch(&["nsenter", &namespace], &arguments)
}

fn await_ready(netns: &Netns, agent: &Agent, address: IpAddr) {
    eventually(Duration::from_secs(15), || {
        let answer = netns.run(|| http::tcp((address, PORT).into(), "GET", "/readyz"));
        let status = answer.as_ref().map(|answer| answer.status);
        ensure(matches!(status, Ok(200)), || {
            format!("{address}: {answer:?}; it said:\n{}", agent.stderr())
        })
    });
}

#[test]
fn both_families_are_served_even_if_ipv6_sockets_are_ipv6_only_by_default() {
    let _lock = HostLock::take();
    let netns = Netns::new("both");
    netns.sysctl("ipv6/bindv6only", "1");
    let agent = launch(&netns);
    for address in [V4, V6] {
        await_ready(&netns, &agent, address);
    }
    agent.stop_cleanly();
}

#[test]
fn ipv4_is_served_where_there_is_no_ipv6() {
    let _lock = HostLock::take();
    let netns = Netns::new("only4");
    let agent = without_ipv6(|| launch(&netns));
    await_ready(&netns, &agent, V4);
    agent.stop_cleanly();
    // The kernel has it, and no device does.
    netns.sysctl("ipv6/conf/all/disable_ipv6", "1");
    let agent = launch(&netns);
    await_ready(&netns, &agent, V4);
    agent.stop_cleanly();
}
