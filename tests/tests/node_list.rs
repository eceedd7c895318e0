//! What agents ask an API server for in clusters of all sizes, in requests and bytes, against a stand-in for it.

use std::fs;
use std::path::Path;
use std::time::Duration;

use standin_apiserver::{NODE, StandinApiserver};
use tests::wait::ensure;
use tests::{Agent, eventually};

/// An agent waits up to 10 s before it lists the nodes of a cluster of 1,000.
const LISTED: Duration = Duration::from_secs(40);
/// What a rollout may transfer in all.
const ROLLOUT: f64 = 5e9;
const TOO_LARGE: &str = "more than 1000: the agent does not read their names";

/// Targets of requests for this kind.
fn targets(requests: &[String], kind: &str) -> Vec<String> {
    let start = format!("/api/v1/{kind}?");
    let targets = requests.iter().filter_map(|head| head.split(' ').nth(1));
    targets
        .filter(|target| target.starts_with(&start))
        .map(str::to_owned)
        .collect()
}

/// The most memory that it has ever had, in MB.
fn peak(agent: &Agent) -> u64 {
    let status = Path::new("/proc")
        .join(agent.pid().to_string())
        .join("status");
    let status = fs::read_to_string(status).expect("the agent runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kilobytes = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kilobytes.expect("the kernel tells it") / 1000
}

#[test]
#[ignore = "slow: three agents start, in clusters of up to 5,000 nodes"]
fn a_rollout_transfers_little_whatever_the_size_of_the_cluster() {
    for nodes in [999, 1001, 5000] {
        let server = StandinApiserver::start();
        server.state().crowd = nodes - 1;
        server.apply_node_with("lab", NODE, "10.9.0.0/24");
        server.apply_large_pods(110);
        let agent = Agent::start_watching(&server, &[]);
        let is_small = nodes <= 1000;
        eventually(LISTED, || {
            let watches = server.watches();
            let is_known = is_small || agent.stderr().contains(TOO_LARGE);
            ensure(watches == 1 + usize::from(is_small) && is_known, || {
                format!(
                    "{nodes} nodes: {watches} watches; it said:\n{}",
                    agent.stderr()
                )
            })
        });
        let (requests, sent) = (server.take_requests(), server.state().sent);
        let rollout = (sent * nodes) as f64;
        println!(
            "{nodes} nodes: an agent starts with {} requests and {} kB; all agents {:.2} GB; at most {} MB of memory",
            requests.len(),
            sent / 1000,
            rollout / 1e9,
            peak(&agent),
        );
        assert!(rollout < ROLLOUT, "{nodes} nodes: {rollout} bytes in all");

        let of_nodes = targets(&requests, "nodes");
        assert!(of_nodes[0].contains("limit=1"), "{of_nodes:?}");
        assert!(
            !of_nodes[0].contains("resourceVersion"),
            "the limit would not count: {of_nodes:?}"
        );
        if is_small {
            let [_, list, watch] = &of_nodes[..] else {
                panic!("{nodes} nodes: {of_nodes:?}");
            };
            assert!(
                list.contains("resourceVersion=0") && !list.contains("limit"),
                "{list}"
            );
            assert!(watch.contains("watch=true"), "{watch}");
        } else {
            assert_eq!(of_nodes.len(), 1, "{nodes} nodes: {of_nodes:?}");
        }
        let of_pods = targets(&requests, "pods");
        let own = "fieldSelector=spec.nodeName%3Dlab";
        assert!(
            of_pods.len() == 2 && of_pods.iter().all(|t| t.contains(own)),
            "{of_pods:?}"
        );
        // What other agents call this node and its pods where they do not know its name.
        eventually(LISTED, || {
            let metrics = agent.metrics();
            let told = [NODE, "10.9.0.0/24"]
                .map(|address| metrics.get("tracer_node_address_info", &[("address", address)]));
            ensure(told == [Some(1.0); 2], || format!("{told:?}"))
        });
        agent.stop_cleanly();
    }
}
