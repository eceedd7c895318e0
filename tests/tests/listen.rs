//! `--listen` on all addresses: the kubelet probes the node's first one, of whichever family that is. The metrics then
//! need a token.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use tests::agent::run_refused;
use tests::host::HostLock;
use tests::rights::without_ipv6;
use tests::wait::ensure;
use tests::{Agent, Netns, eventually, http};

const V4: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const V6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);
const PORT: u16 = 9773;

/// In a network namespace of its own.
fn launch(netns: &Netns, more: &[&str]) -> Agent {
    let namespace = format!("--net={}", netns.path().display());
    let arguments = ["--listen", "[::]:9773", "--pods", "none"];
    Agent::launch(&["nsenter", &namespace], &[&arguments, more].concat())
}

fn await_ready(netns: &Netns, agent: &Agent, address: IpAddr) {
    eventually(Duration::from_mins(1), || {
        let answer = netns.run(|| http::tcp((address, PORT).into(), "GET", "/readyz"));
        let status = answer.as_ref().map(|answer| answer.status);
        ensure(matches!(status, Ok(200)), || {
            format!("{address}: {answer:?}; it said:\n{}", agent.stderr())
        })
    });
}

#[test]
fn metrics_beyond_loopback_need_the_token() {
    let _lock = HostLock::take();
    let netns = Netns::new("token");
    // Both families are served, although IPv6 sockets take no IPv4 by default here.
    netns.sysctl("ipv6/bindv6only", "1");
    let scrape = |headers: &[(&str, &str)]| {
        let answer = netns.run(|| http::tcp_with((V4, PORT).into(), "GET", "/metrics", headers));
        let answer = answer.expect("the agent answers");
        assert_eq!(answer.body.contains("tracer_hook"), answer.status == 200);
        answer
    };
    let agent = launch(&netns, &[]);
    for address in [V4, V6] {
        await_ready(&netns, &agent, address);
    }
    let refused = scrape(&[("authorization", "Bearer ")]);
    assert_eq!(refused.status, 401);
    assert!(refused.body.contains("--metrics-token-file"), "{refused:?}");
    agent.stop_cleanly();

    let file = tempfile::NamedTempFile::new().expect("temporary files can be made");
    let flag = format!("--metrics-token-file={}", file.path().display());
    run_refused(&[], &[&flag]).assert_refused(2, &["the token is empty"]);
    fs::write(&file, "\u{feff}first\r\n").expect("files can be written");
    let agent = launch(&netns, &[&flag]);
    await_ready(&netns, &agent, V4);
    let status = |value| scrape(&[("authorization", value)]).status;
    assert_eq!(scrape(&[]).header("www-authenticate"), Some("Bearer"));
    let tried = ["Bearer first", "bearer first", "Bearer firs", "first"];
    assert_eq!(tried.map(status), [200, 200, 401, 401]);
    fs::write(&file, "second").expect("files can be written");
    assert_eq!(["Bearer first", "Bearer second"].map(status), [401, 200]);
    fs::write(&file, "").expect("files can be written");
    assert_eq!(["Bearer ", "Bearer second"].map(status), [401, 401]);
    agent.stop_cleanly();
}

#[test]
fn ipv4_is_served_where_there_is_no_ipv6() {
    let _lock = HostLock::take();
    let netns = Netns::new("only4");
    let agent = without_ipv6(|| launch(&netns, &[]));
    await_ready(&netns, &agent, V4);
    agent.stop_cleanly();
}
