//! The state directory when another build takes over: what is counted goes on, and once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use tests::bpffs::BpfFs;
use tests::dns::Server;
use tests::dns::load::Load;
use tests::entries::{know, mac};
use tests::neigh::{FIRST_SILENT, burst, table_fulls};
use tests::netns::DEVICE;
use tests::point::HOST;
use tests::storm::{CLOSED, refused};
use tests::wait::{SetAtEnd, ensure, is_emulated};
use tests::{Agent, Family, Lab, Thresholds, eventually};

use crate::restart::{CREATES, LIMITS, NODE_CREATES, SOON, V4_FULL};

/// It changes the limits of the neighbour table, and compares with the kernel's counter.
mod alone {
    use super::*;

    /// While one build takes another's place, both are attached, and one counts: what happens in that moment, once.
    #[test]
    #[ignore = "slow: starts five agents under load"]
    fn events_during_a_change_of_build_are_counted_once() {
        // An emulated processor is busy for a minute with one, and for many beside a storm without a pause.
        let (exchanges, pause) = if is_emulated() {
            (1, Duration::from_millis(500))
        } else {
            (4, Duration::ZERO)
        };
        let bpffs = BpfFs::mount();
        let state = bpffs.join("tracer");
        let flags = ["--state-dir", state.to_str().expect("path is text")];
        let mut lab = Lab::new();
        let [pod, asking, trying] =
            [("pod", 1), ("asking", 2), ("trying", 3)].map(|(name, index)| lab.pod(name, index, 1));
        let _server = Server::start(&lab.hub, &[asking.hub(Family::V4)]);
        // These want no entries of the full table.
        for pod in [&asking, &trying] {
            let far = mac(&lab.hub, &pod.link());
            know(&pod.netns, DEVICE, pod.hub(Family::V4), &far);
            let own = mac(&pod.netns, DEVICE);
            know(&lab.hub, &pod.link(), pod.address(Family::V4), &own);
        }
        let limits = Thresholds::set(lab.lock(), LIMITS);
        let agent = Agent::start(&[&flags[..], &["--event-rate", "1"]].concat());
        let fulls = || table_fulls(Family::V4);
        // Refusals of the node, and of the pods; lookups; attempts: with what the kernel refused until then. Reading
        // is an attempt too, and the host's loopback device may want an entry for it.
        let told = |agent: &Agent| {
            let refused = fulls();
            let metrics = agent.metrics();
            ensure(fulls() == refused, || "it goes on".to_owned())?;
            let of = |pod: [(&str, &str); 2], name, more: &[(&str, &str)]| {
                metrics.count(name, &[&pod[..], more].concat())
            };
            let refusals = [pod.labels(), HOST].map(|pod| of(pod, CREATES, &V4_FULL[1..]));
            let counts = [
                metrics.count(NODE_CREATES, &V4_FULL),
                refusals.iter().sum(),
                of(asking.labels(), "tracer_pod_dns_lookups_total", &[]),
                of(
                    trying.labels(),
                    "tracer_pod_connects_total",
                    &[("result", "refused")],
                ),
            ];
            Ok::<_, String>((refused, counts))
        };
        let begin = eventually(SOON, || told(&agent));
        let over = AtomicBool::new(false);
        let (agent, asked, tried) = thread::scope(|scope| {
            let mut agent = agent;
            let at_end = SetAtEnd(&over);
            let asks = scope.spawn(|| {
                let load = Load {
                    lookups: (0..50)
                        .map(|n| (format!("ok-{n}.test"), asking.hub(Family::V4), None))
                        .collect(),
                    rate: 1000,
                    timeout: Duration::from_secs(2),
                };
                let mut asked = 0;
                while !over.load(Ordering::Relaxed) {
                    // How they end is not the question here.
                    asking.netns.run(|| load.run_here());
                    asked += 50;
                    thread::sleep(pause);
                }
                asked
            });
            let tries = scope.spawn(|| {
                let mut tried = 0;
                while !over.load(Ordering::Relaxed) {
                    tried += refused(&trying, trying.hub(Family::V4), (0..10).map(|_| CLOSED));
                    thread::sleep(pause.max(Duration::from_millis(5)));
                }
                tried
            });
            let storm = scope.spawn(|| {
                while !over.load(Ordering::Relaxed) {
                    burst(&pod, Family::V4, FIRST_SILENT, 500);
                    thread::sleep(pause);
                }
            });
            for rate in 2..2 + exchanges {
                let refused = fulls();
                eventually(SOON, || {
                    ensure(fulls() > refused + 200, || "no storm".to_owned())
                });
                agent.stop_cleanly();
                // To the programs another rate is what another build is: other constants. Every second one has maps of
                // another size, too, and takes the counters over.
                let entries = 5_000 + rate % 2 * 1_000;
                let entries = ["NEIGH", "DNS", "TCP"].map(|map| format!("{map}={entries}"));
                let entries = format!("TRACER_MAP_ENTRIES={},NEIGH_NODE={rate}", entries.join(","));
                let rate = rate.to_string();
                let arguments = [&["--node", "lab", "--event-rate", &rate], &flags[..]].concat();
                agent = Agent::launch(&["env", &entries], &arguments);
                agent.wait_ready();
            }
            drop(at_end);
            storm.join().expect("it ends");
            let ended = "it ends";
            (agent, asks.join().expect(ended), tries.join().expect(ended))
        });
        drop(limits);
        assert!(fulls() - begin.0 > 200 * exchanges as u64, "the lab failed");
        assert!(
            asked >= 50 * exchanges as u64 && tried >= 50 * exchanges as u64,
            "the lab failed: {asked} asked, {tried} tried"
        );
        let processors = thread::available_parallelism().map_or(1, usize::from);
        eventually(SOON, || {
            let (fulls, told) = told(&agent)?;
            let refused = fulls - begin.0;
            let happened = [refused, refused, asked, tried];
            let off = [0, 1, 2, 3]
                .map(|at| (told[at] - begin.1[at]).cast_signed() - happened[at].cast_signed());
            let bound = (exchanges * processors) as u64;
            ensure(off.iter().all(|off| off.unsigned_abs() <= bound), || {
                format!("{off:?} off of {happened:?}")
            })
        });
        agent.stop_cleanly();
    }
}
