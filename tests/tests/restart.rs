//! What outlives an agent in the state directory: counters and names, however it ended.

use std::fs;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use tests::bpffs::BpfFs;
use tests::dns::{A, Client, Lookup, Server};
use tests::doctor::Doctor;
use tests::neigh::{FIRST_SILENT, burst, table_fulls};
use tests::netns::Pod;
use tests::point::{CREATION, HOST};
use tests::process::run;
use tests::storm::{CLOSED, of_pod, refused};
use tests::unseen::Unseen;
use tests::wait::ensure;
use tests::{Agent, Family, Lab, Metrics, Thresholds, eventually};

/// The pins of this version, in the state directory.
const SCHEMA: &str = "schema-7";
pub const SOON: Duration = Duration::from_secs(30);
/// Limits that a burst overflows.
pub const LIMITS: [u64; 3] = [32, 64, 64];
pub const CREATES: &str = "tracer_pod_neighbour_creates_total";
pub const NODE_CREATES: &str = "tracer_node_neighbour_creates_total";
pub const V4_FULL: [(&str, &str); 2] = [("family", "ipv4"), ("result", "table_full")];

fn full(metrics: &Metrics, pod: [(&str, &str); 2]) -> u64 {
    metrics.sum(CREATES, &[&pod[..], &V4_FULL].concat()) as u64
}

/// The kernel's refusals from a moment on.
struct Truth {
    fulls: u64,
    trace: Unseen,
}

impl Truth {
    fn begin() -> Self {
        Self {
            trace: Unseen::watch(&[(CREATION, "created == 0")]),
            fulls: table_fulls(Family::V4),
        }
    }

    fn refused(&self) -> u64 {
        table_fulls(Family::V4) - self.fulls
    }

    /// Every refusal that the kernel counted is some pod's, and these pods have their names. The host's own
    /// are of its loopback device, of which each scrape wants an entry: where scrapes are rare, it is gone.
    fn is_told(&self, agent: &Agent, pods: &[[(&str, &str); 2]]) -> Result<(), String> {
        let fulls = self.refused();
        let metrics = agent.metrics();
        ensure(self.refused() == fulls, || "it goes on".to_owned())?;
        let node = metrics.sum(NODE_CREATES, &V4_FULL) as u64;
        let all = metrics.sum(CREATES, &V4_FULL) as u64;
        let named: u64 = pods.iter().map(|pod| full(&metrics, *pod)).sum();
        let own = full(&metrics, HOST);
        ensure((node, all, named + own) == (fulls, fulls, fulls), || {
            let shown: Vec<_> = metrics.matching(CREATES, &V4_FULL).collect();
            format!("node {node}, pods {all}, named {named}; the kernel refused {fulls}: {shown:?}")
        })?;
        if own == 0 {
            return Ok(());
        }
        let fields = [("family", "2"), ("dev", "lo")];
        let traced = self.trace.all();
        let loopback = traced.iter().filter(|one| one.is(CREATION, &fields));
        let loopback = loopback.count() as u64;
        ensure(own <= loopback, || {
            format!("{own} of the host, {loopback} on loopback devices")
        })
    }
}

fn resets(metrics: &Metrics) -> u64 {
    metrics.sum("tracer_state_resets_total", &[]) as u64
}

/// Sends bursts to addresses that nobody has, until the kernel has refused so many more.
fn storm(pods: &[&Pod], more: u64) {
    let before = table_fulls(Family::V4);
    let mut first = FIRST_SILENT;
    eventually(Duration::from_secs(20), || {
        for pod in pods {
            burst(pod, Family::V4, first, 100);
        }
        first += 100;
        let refused = table_fulls(Family::V4) - before;
        ensure(refused >= more, || {
            format!("the lab failed: {refused} refused")
        })
    });
}

#[test]
fn lookups_that_are_under_way_are_counted_as_they_end() {
    let bpffs = BpfFs::mount();
    let state = bpffs.join("tracer");
    let flags = [
        "--dns-timeout",
        "10s",
        "--state-dir",
        state.to_str().expect("path is text"),
    ];
    let lab = Lab::new();
    let pod = lab.pod("pod", 1, 1);
    let to = pod.hub(Family::V4);
    let _server = Server::start(&lab.hub, &[to]);
    let client = Client {
        timeout: Duration::from_secs(10),
        linger: Duration::ZERO,
    };
    let agent = Agent::start(&flags);
    let lookups = (0..20).flat_map(|n| {
        [format!("late-7000-{n}.test"), format!("drop-{n}.test")]
            .map(|name| Lookup::new(name, A, to))
    });
    let asking = client.spawn(&pod, lookups.collect());
    agent.await_count(SOON, "tracer_node_dns_pending", &[], 40);
    drop(agent.kill());
    let tally = asking.join().expect("the client ends");
    assert_eq!(
        (tally.outcome("noerror"), tally.outcome("timeout")),
        (20, 20)
    );
    let agent = Agent::start(&flags);
    eventually(SOON, || {
        let metrics = agent.metrics();
        let ended = ["noerror", "timeout"].map(|outcome| {
            let labels = [&pod.labels()[..], &[("outcome", outcome)]].concat();
            metrics.sum("tracer_pod_dns_lookups_total", &labels)
        });
        let pending = metrics.sum("tracer_node_dns_pending", &[]);
        ensure((ended, pending) == ([20.0, 20.0], 0.0), || {
            format!("{ended:?}, {pending} pending")
        })
    });
    agent.stop_cleanly();
}

#[test]
fn damaged_state_is_reset_and_reported() {
    let bpffs = BpfFs::mount();
    let state = bpffs.join("tracer");
    let flags = ["--state-dir", state.to_str().expect("path is text")];
    let lab = Lab::new();
    let pod = lab.pod("pod", 1, 1);
    Agent::start(&flags).stop_cleanly();
    // Another map under the name of one: that one begins anew, and no other.
    let maps = state.join(SCHEMA).join("maps");
    fs::rename(maps.join("TCP"), maps.join("NEIGH")).expect("pins can be renamed");
    let agent = Agent::start(&flags);
    let said = agent.stderr();
    assert!(
        said.contains("restart at 0: NEIGH: another map was pinned"),
        "{said}"
    );
    assert_eq!(resets(&agent.metrics()), 1);
    agent.stop_cleanly();
    // What cannot be read is no reason not to start either.
    let memory = state.join(SCHEMA).join("memory");
    fs::remove_file(&memory).expect("pins can be removed");
    fs::rename(maps.join("WALK"), &memory).expect("pins can be renamed");
    let agent = Agent::start(&flags);
    let said = agent.stderr();
    assert!(said.contains("memory"), "{said}");
    assert_eq!(resets(&agent.metrics()), 2);
    // The programs count in the map that the agent reads.
    refused(&pod, pod.hub(Family::V4), [CLOSED; 5].into_iter());
    let labels = [&pod.labels()[..], &[("result", "refused")]].concat();
    agent.await_count(SOON, "tracer_pod_connects_total", &labels, 5);
    agent.stop_cleanly();
}

/// File modes stand in for SELinux: with both, the kernel refuses to open a pin with EACCES.
#[test]
fn agent_that_may_not_open_the_state_counts_anew_and_keeps_it() {
    const CONFINED: [&str; 2] = ["setpriv", "--bounding-set=-dac_override"];
    const ADVICE: &str = "seLinuxOptions.type=spc_t";
    let bpffs = BpfFs::mount();
    let state = bpffs.join("tracer");
    let flags = ["--state-dir", state.to_str().expect("path is text")];
    let lab = Lab::new();
    let pod = lab.pod("pod", 1, 1);
    let connect_and_expect = |agent: Agent, total| {
        refused(&pod, pod.hub(Family::V4), [CLOSED; 5].into_iter());
        eventually(SOON, || {
            let counted = of_pod(
                &agent.metrics(),
                "tracer_pod_connects_total",
                &pod,
                &[("result", "refused")],
            );
            ensure(counted == total, || format!("{counted}, not {total}"))
        });
        assert_eq!(resets(&agent.metrics()), 0);
        agent.stop_cleanly();
    };
    let find = |words: &str| {
        run(
            Command::new("find").arg(&state).args(words.split(' ')),
            SOON,
        )
        .stdout
    };
    connect_and_expect(Agent::start(&flags), 5);

    find("-type f -exec chmod 0 {} +");
    let before = find("-printf %i%p");
    let mut confined = Agent::launch(&CONFINED, &flags);
    confined.wait_ready();
    assert!(confined.stderr().contains(ADVICE), "{}", confined.stderr());
    let found = &Doctor::ask(&CONFINED, &flags).json["state"];
    assert!(
        found["ok"] == false && found.to_string().contains(ADVICE),
        "{found}"
    );
    connect_and_expect(confined, 5);
    assert_eq!(find("-printf %i%p"), before);

    connect_and_expect(Agent::start(&flags), 15);
}

/// It changes the limits of the neighbour table, and compares with the kernel's counter.
mod alone {
    use super::*;

    #[test]
    fn counts_and_names_survive_a_kill_under_load() {
        let bpffs = BpfFs::mount();
        let state = bpffs.join("tracer");
        let flags = ["--state-dir", state.to_str().expect("path is text")];
        let mut lab = Lab::new();
        let stays = lab.pod("stays", 1, 1);
        let goes = lab.pod("goes", 2, 1);
        let gone = goes.netns.name().to_owned();
        let names = [stays.labels(), [stays.labels()[0], ("pod", gone.as_str())]];
        let mut agent = Agent::start(&flags);
        let truth = Truth::begin();
        let limits = Thresholds::set(lab.lock(), LIMITS);
        storm(&[&stays, &goes], 100);
        eventually(SOON, || {
            let metrics = agent.metrics();
            ensure(full(&metrics, goes.labels()) > 0, || {
                "nobody has a name yet".to_owned()
            })
        });
        // In the middle of it.
        let killed = std::thread::scope(|scope| {
            let storming = scope.spawn(|| storm(&[&stays, &goes], 600));
            eventually(SOON, || {
                let refused = truth.refused();
                ensure(refused > 200, || format!("{refused} refused"))
            });
            let (status, _) = agent.stop(Signal::KILL);
            storming.join().expect("the storm ends");
            status
        });
        assert!(!killed.success());
        // One fails on while no agent is there, and goes; the other fails once more.
        storm(&[&goes], 100);
        drop(goes);
        storm(&[&stays], 100);

        let second = Agent::start(&flags);
        storm(&[&stays], 100);
        drop(limits);
        eventually(SOON, || truth.is_told(&second, &names));
        let metrics = second.metrics();
        assert!(
            names.iter().all(|name| full(&metrics, *name) >= 100),
            "{names:?}"
        );
        assert_eq!(resets(&metrics), 0);

        // A clean stop leaves the same state. A map keeps its entries even if they exceed its new size.
        second.stop_cleanly();
        let smaller = ["env", "TRACER_MAP_ENTRIES=NEIGH=1"];
        let mut third = Agent::launch(&smaller, &["--node", "lab", flags[0], flags[1]]);
        third.wait_ready();
        eventually(SOON, || truth.is_told(&third, &names));
        assert_eq!(resets(&third.metrics()), 0);
        third.stop_cleanly();
    }
}
