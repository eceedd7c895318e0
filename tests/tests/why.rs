//! `tracer why` on real incidents: it names what the lab did, with the lab's figures.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use tests::dns::{A, Client, Lookup, Server};
use tests::mechanisms::agent_without;
use tests::nft::Rules;
use tests::overflow::{LIMITS, Overflow};
use tests::process::{run, tracer};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, Thresholds, eventually};

const LIMIT: Duration = Duration::from_secs(10);

fn text(agent: &Agent, pod: Option<&str>) -> String {
    let mut command = tracer();
    let ended = run(
        command.args(["why", "--agent", &agent.address()]).args(pod),
        LIMIT,
    );
    assert!(ended.status.success(), "{ended:#?}");
    ended.stdout
}

/// Keeps what the agent knows, to be judged again by the rules' own tests.
fn record(agent: &Agent, name: &str) {
    agent.save_recording(Some(name));
}

#[test]
fn an_overflow_is_named_with_figures_and_the_command_that_ends_it() {
    let mut lab = Lab::new();
    let scene = Overflow::new(&lab, &[]);
    let healthy = scene.agent.why(None);
    assert_eq!(healthy["health"], "fine", "{healthy:#}");
    assert_eq!(healthy["findings"], serde_json::json!([]), "{healthy:#}");
    let said = text(&scene.agent, None);
    assert!(said.starts_with("node lab: fine\n"), "{said}");
    record(&scene.agent, "fine");

    let limits = Thresholds::set(lab.lock(), LIMITS);
    let (lost, refused) = scene.strike();
    let all_lost = lost[0] + lost[1];
    let verdict = eventually(Duration::from_secs(10), || {
        let verdict = scene.agent.why(None);
        let figures = &verdict["findings"][0]["figures"];
        let right = figures["lookups_failed"] == all_lost && figures["refused"] == refused;
        ensure(right, || {
            format!("{all_lost} lookups died, {refused} were refused: {verdict:#}")
        })
        .map(|()| verdict)
    });
    record(&scene.agent, "overflow");
    let worst = &verdict["findings"][0];
    assert_eq!(worst["rule"], "table-full", "{verdict:#}");
    assert_eq!(verdict["health"], "sick", "{verdict:#}");
    assert_eq!(worst["figures"]["limit"], LIMITS[2], "{verdict:#}");
    let greedy = format!("(netns)/{}", scene.greedy.netns.name());
    assert_eq!(worst["figures"]["top_holder"], greedy, "{verdict:#}");
    assert!(worst["since"].is_string(), "{verdict:#}");
    let next = verdict["next"].as_str().expect("it is text");
    assert!(
        next.starts_with("sysctl -w net.ipv4.neigh.default.gc_thresh3="),
        "{next}"
    );

    let said = text(&scene.agent, None);
    for words in [
        "sick",
        "critical[neighbour-table-full]: The IPv4 neighbour table is full",
        &greedy,
        "change  sysctl",
    ] {
        assert!(said.contains(words), "{words} in:\n{said}");
    }
    eprintln!("{said}");
    // The pod: its own share of it.
    let pod = scene.agent.why(Some(&greedy));
    assert_eq!(
        pod["findings"][0]["figures"]["lookups_failed"], lost[0],
        "{pod:#}"
    );
    eprintln!("{}", text(&scene.agent, Some(&greedy)));
    drop(limits);
    scene.agent.stop_cleanly();
}

#[test]
fn ended_incident_is_reported_as_past() {
    let mut lab = Lab::new();
    let scene = Overflow::new(&lab, &["--window", "3s"]);
    let limits = Thresholds::set(lab.lock(), LIMITS);
    let (_, refused) = scene.strike();
    drop(limits);
    let verdict = eventually(Duration::from_secs(15), || {
        let verdict = scene.agent.why(None);
        let over = verdict["health"] == "fine" && verdict["findings"][0]["rule"] == "was-full";
        ensure(over, || format!("not over: {verdict:#}")).map(|()| verdict)
    });
    let figures = &verdict["findings"][0]["figures"];
    assert_eq!(figures["refused"], refused, "{verdict:#}");
    record(&scene.agent, "was-full");
    scene.agent.stop_cleanly();
}

#[test]
fn a_server_that_refuses_is_not_the_nodes_fault_and_an_unknown_pod_is_an_error() {
    let lab = Lab::new();
    let pod = lab.pod("refused", 1, 1);
    let at = pod.hub(Family::V4);
    let _server = Server::start(&lab.hub, &[at]);
    let agent = Agent::start(&["--dns-timeout", "1s"]);
    let client = Client {
        timeout: Duration::from_secs(1),
        linger: Duration::ZERO,
    };
    let of = |script: &str, n: usize| Lookup::new(format!("{script}-{n}.test"), A, at);
    let lookups = (0..30)
        .map(|n| of("ok", n))
        .chain((0..10).map(|n| of("refused", n)));
    let tally = client.run(&pod, lookups.collect());
    assert_eq!(tally.outcome("refused"), 10, "the lab failed: {tally:?}");
    let verdict = eventually(Duration::from_secs(5), || {
        let verdict = agent.why(None);
        let figures = &verdict["findings"][0]["figures"];
        let right = figures["lookups_failed"] == 10 && figures["lookups"] == 40;
        ensure(right, || format!("10 of 40 were refused: {verdict:#}")).map(|()| verdict)
    });
    record(&agent, "server");
    assert_eq!(verdict["health"], "fails_elsewhere", "{verdict:#}");
    assert_eq!(verdict["findings"][0]["rule"], "dns-killed-elsewhere");
    assert_eq!(
        verdict["findings"][0]["figures"]["server"],
        format!("{at}:53")
    );
    let said = text(&agent, None);
    assert!(said.contains("warning[dns-server-error]"), "{said}");
    assert!(said.contains("10 of 40 lookups"), "{said}");
    eprintln!("{said}");
    unknown_pod_gives_an_error_with_advice(&agent);
    agent.stop_cleanly();
}

#[test]
fn rule_that_drops_queries_makes_the_node_sick() {
    let lab = Lab::new();
    let pod = lab.pod("firewalled", 1, 1);
    let at = pod.hub(Family::V4);
    let _server = Server::start(&lab.hub, &[at]);
    let agent = Agent::start(&["--dns-timeout", "1s"]);
    let client = Client {
        timeout: Duration::from_secs(1),
        linger: Duration::ZERO,
    };
    let ask = |n| Lookup::new(format!("ok-{n}.test"), A, at);
    assert_eq!(client.run(&pod, vec![ask(0)]).outcome("noerror"), 1);
    let _rule = Rules::drop(&lab.hub, "input", "udp dport 53");
    let tally = client.run(&pod, (1..8).map(ask).collect());
    assert_eq!(tally.outcome("timeout"), 7, "the lab failed: {tally:?}");
    let verdict = eventually(Duration::from_secs(5), || {
        let verdict = agent.why(None);
        let right = verdict["findings"][0]["figures"]["lookups_failed"] == 7;
        ensure(right, || format!("7 lookups died: {verdict:#}")).map(|()| verdict)
    });
    record(&agent, "netfilter");
    assert_eq!(verdict["health"], "sick", "{verdict:#}");
    assert_eq!(verdict["findings"][0]["figures"]["cause"], "netfilter");
    // The rule is in the server's own network namespace.
    let next = format!("ip netns exec {} nft list ruleset", lab.hub.name());
    assert_eq!(verdict["next"], next, "{verdict:#}");
    agent.stop_cleanly();
}

#[test]
fn rule_that_drops_connects_makes_the_node_sick() {
    const CONNECTS: u64 = 6;
    let lab = Lab::new();
    let pod = lab.pod("firewalled", 1, 1);
    let at = SocketAddr::from((pod.hub(Family::V4), 8080));
    let _listener = (lab.hub).run(|| TcpListener::bind(at).expect("the port is free"));
    let agent = Agent::start(&[]);
    let connect = || {
        let limit = Duration::from_millis(200);
        pod.netns
            .run(|| TcpStream::connect_timeout(&at, limit).is_ok())
    };
    assert!(connect(), "the lab failed");
    let _rule = Rules::drop(&lab.hub, "input", "tcp dport 8080");
    assert!((0..CONNECTS).all(|_| !connect()), "the lab failed");
    let verdict = eventually(Duration::from_secs(5), || {
        let verdict = agent.why(None);
        let sick = verdict["health"] == "sick";
        ensure(sick, || format!("{CONNECTS} connects died: {verdict:#}")).map(|()| verdict)
    });
    let told = verdict["findings"][0]["sentence"].as_str();
    let told = told.expect("it is a text");
    assert!(told.contains(&at.to_string()), "{told}");
    let place = format!("in the network namespace of (netns)/{}", lab.hub.name());
    assert!(
        told.contains(&format!("netfilter {place} drops the packets")),
        "{told}"
    );
    let next = format!("ip netns exec {} nft list ruleset", lab.hub.name());
    assert_eq!(verdict["next"], next);
    eprintln!("{}", text(&agent, None));
    agent.stop_cleanly();
}

fn unknown_pod_gives_an_error_with_advice(agent: &Agent) {
    let mut command = tracer();
    command.args(["why", "shop/nobody", "--agent", &agent.address()]);
    run(&mut command, LIMIT).assert_refused(1, &["shop/nobody", "node lab", "tracer top"]);
    let mut command = tracer();
    command.args(["why", "nobody", "--agent", &agent.address()]);
    run(&mut command, LIMIT).assert_refused(2, &["NS/NAME"]);
}

/// The hook for drops only adds causes, so a verdict without it is complete.
#[test]
fn an_agent_without_its_tcp_hook_does_not_say_fine() {
    let _lab = Lab::new();
    for (program, first_line, is_complete) in [
        (
            "tcp_state",
            "node lab: could not watch TCP connections",
            false,
        ),
        ("kfree_skb", "node lab: fine", true),
    ] {
        let agent = agent_without(&format!("TRACER_WITHOUT=load:{program}"), &[]);
        assert_eq!(text(&agent, None).lines().next(), Some(first_line));
        let verdict = agent.why(None);
        assert_eq!(verdict["complete"], is_complete, "{verdict:#}");
        assert_eq!(
            verdict["watched"]["connections"], is_complete,
            "{verdict:#}"
        );
    }
}
