//! The fallbacks for older kernels: agents with and without them watch the same lab, and have the same figures.

use std::net::IpAddr;
use std::time::Duration;

use tests::dns::scene::CLIENT;
use tests::dns::truth::{check_node, compare};
use tests::dns::{A, Lookup, Server};
use tests::mechanisms::{agent_without, live};
use tests::neigh::{FIRST_SILENT, burst};
use tests::netns::Pod;
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

/// What came after 5.10 and has a stand-in that is as exact.
const OLD: &str = "TRACER_WITHOUT=bpf_loop,bpf_for_each_map_elem";
/// What kernels from 5.13 to 5.16 lack, as Ubuntu 22.04's 5.15. They have the rest of what came after 5.10: one program
/// ages by itself there, and another goes in rounds.
const BETWEEN: &str = "TRACER_WITHOUT=bpf_loop,drop_reasons";

/// A pod's lookups of several kinds of end, and entries in its namespace and its hub's.
fn mixed(pod: &Pod) -> Vec<Lookup> {
    let mut all = Vec::new();
    for family in Family::ALL {
        for script in ["ok", "nx", "servfail", "drop"] {
            for n in 0..5 {
                let name = format!("{script}-{n}.test");
                all.push(Lookup::new(name, A, pod.hub(family)));
            }
        }
    }
    all
}

#[test]
fn old_and_new_mechanisms_count_the_same() {
    let lab = Lab::new();
    let [one, two] = [("one", 1), ("two", 2)].map(|(name, index)| lab.pod(name, index, 2));
    let addresses: Vec<IpAddr> = [&one, &two]
        .into_iter()
        .flat_map(|pod| Family::ALL.map(|family| pod.hub(family)))
        .collect();
    let _server = Server::start(&lab.hub, &addresses);
    let new = Agent::start(&["--dns-timeout", "1s"]);
    // Without the instruction lookups have no places, and wait in hash maps.
    let others = [OLD, BETWEEN, "TRACER_WITHOUT=cmpxchg"].map(|one| (one, agent_without(one, &[])));
    let agents = || {
        let others = others.iter().map(|(name, agent)| (*name, agent));
        std::iter::once(("new", &new)).chain(others)
    };
    let tallies = [&one, &two].map(|pod| {
        let tally = CLIENT.run(pod, mixed(pod));
        assert_eq!(tally.outcome("timeout"), 10, "the lab failed: {tally:?}");
        tally
    });
    for (pod, many) in [(&one, 700), (&two, 35)] {
        for family in Family::ALL {
            // More than the table's buckets, so that it grows.
            burst(pod, family, FIRST_SILENT, many);
        }
    }
    for (name, agent) in agents() {
        eventually(Duration::from_secs(5), || {
            let metrics = agent.metrics();
            for (pod, tally) in [&one, &two].into_iter().zip(&tallies) {
                compare(&metrics, pod, tally, &[("server", 10), ("no_answer", 10)])
                    .map_err(|why| format!("{name}: {why}"))?;
            }
            check_node(&metrics)
        });
    }
    let namespaces = [&*one.netns, &two.netns, &lab.hub];
    eventually(Duration::from_secs(5), || {
        let truth = |family| namespaces.map(|netns| tests::entries::entries(netns, family).len());
        let before = Family::ALL.map(truth);
        let shown: Vec<_> = agents()
            .map(|(name, agent)| {
                let metrics = agent.metrics();
                let all = |family| namespaces.map(|n| live(&metrics, &n.labels(), family));
                (name, Family::ALL.map(all))
            })
            .collect();
        ensure(before == Family::ALL.map(truth), || {
            "entries come and go".to_owned()
        })?;
        ensure(shown.iter().all(|(_, shown)| *shown == before), || {
            format!("{shown:?}, not {before:?}")
        })
    });
    for (_, agent) in others {
        agent.stop_cleanly();
    }
    new.stop_cleanly();
}
