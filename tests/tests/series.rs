//! How many series a pod has, by default and with `--pod-series failing`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use tests::crowd::{HUB, ManyPods, PORT};
use tests::dns::scene::{CLIENT, lookups};
use tests::storm::CLOSED;
use tests::tcp::{Attempt, Manner, Means, run};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, Metrics, dns, eventually, tcp};

const SOON: Duration = Duration::from_secs(10);
const CROWD: u16 = 20;
/// Series of a pod that does lookups and connects, of one family and of two.
const HEALTHY: [usize; 2] = [21, 24];

/// Series by pod.
fn by_pod(metrics: &Metrics) -> BTreeMap<String, BTreeSet<String>> {
    let mut pods: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (name, labels) in metrics.samples.keys() {
        if let Some(pod) = labels.get("pod") {
            let series = format!("{name} {labels:?}");
            pods.entry(pod.clone()).or_default().insert(series);
        }
    }
    pods
}

#[test]
fn a_healthy_pod_has_few_series_or_none_until_it_fails() {
    let lab = Lab::new();
    let dual = lab.pod("dual", 1, 1);
    let crowd = ManyPods::new(&lab.hub, CROWD);
    let hubs = Family::ALL.map(|family| dual.hub(family));
    let mut at = hubs.to_vec();
    at.push(HUB);
    let _names = dns::Server::start(&lab.hub, &at);
    let at: Vec<_> = at.iter().map(|ip| SocketAddr::new(*ip, PORT)).collect();
    let _server = tcp::Server::start(&lab.hub, &at, Manner::Close);
    let agent = Agent::start(&[]);
    let failing = Agent::start(&["--pod-series", "failing"]);
    // Failures before its first reading would give no pod a series.
    failing.metrics();

    crowd.go_about();
    let tally = CLIENT.run(&dual, lookups(&["ok"], &hubs));
    assert_eq!(tally.answered(), 4, "the lab failed: {tally:?}");
    let connect = |to| Attempt::new(to, Means::Polled, Duration::from_secs(2));
    let ended = run(&dual.netns, &[connect(at[0]), connect(at[1])], 1000);
    assert!(
        ended.iter().all(|one| one.result == "established"),
        "the lab failed: {ended:?}"
    );

    let pods = eventually(SOON, || {
        let pods = by_pod(&agent.metrics());
        let expected = crowd.pods().iter().map(|pod| (pod, HEALTHY[0]));
        for (pod, expected) in expected.chain([(&*dual.netns, HEALTHY[1])]) {
            let series = pods.get(pod.name());
            let shown = series.map_or(0, BTreeSet::len);
            ensure(shown >= expected, || {
                format!("{}: {shown} series, not yet {expected}", pod.name())
            })?;
        }
        Ok::<_, String>(pods)
    });
    for pod in crowd.pods().iter().chain([&*dual.netns]) {
        let series = &pods[pod.name()];
        // One may come with a segment sent again.
        assert!(series.len() <= 25, "{}: {series:#?}", pod.name());
    }

    let (sick, healthy) = (&crowd.pods()[0], &crowd.pods()[1]);
    for _ in 0..7 {
        let ended = sick.run(|| TcpStream::connect((HUB, CLOSED)));
        ended.expect_err("nobody listens");
    }
    eventually(SOON, || {
        let metrics = failing.metrics();
        let name = "tracer_pod_connects_total";
        let connects = [sick, healthy].map(|pod| metrics.count(name, &pod.labels()));
        ensure(connects == [1 + 7, 0], || format!("{connects:?} connects"))
    });
    failing.stop_cleanly();
    agent.stop_cleanly();
}
