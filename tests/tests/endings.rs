//! What stays on a node after each way in which an agent ends. The cluster's scene `install` has the ways of helm and kubectl.

use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use aya::maps::{Array, Map, MapInfo};
use rustix::process::Signal;
use rustix::time::{ClockId, clock_gettime};
use serde_json::json;
use standin_apiserver::StandinApiserver;
use tempfile::TempDir;
use tests::bpffs::{BpfFs, pinned};
use tests::in_kernel::InKernel;
use tests::kubernetes::repository;
use tests::netns::Pod;
use tests::process::{check, run, tracer};
use tests::storm::{CLOSED, of_pod, refused};
use tests::systemd::Systemd;
use tests::wait::ensure;
use tests::{Agent, Family, Lab, Metrics, eventually, http, skip};

const SOON: Duration = Duration::from_secs(30);

/// A node with a pod whose connects are refused.
struct Node {
    pod: Pod,
    _lab: Lab,
    bpffs: BpfFs,
    disk: TempDir,
}

impl Node {
    fn new() -> Self {
        let lab = Lab::new();
        Self {
            pod: lab.pod("caller", 1, 1),
            _lab: lab,
            bpffs: BpfFs::mount(),
            disk: tempfile::tempdir().expect("temporary folders can be made"),
        }
    }

    fn state(&self) -> PathBuf {
        self.bpffs.join("tracer")
    }

    fn history(&self) -> PathBuf {
        self.disk.path().join("own/history.gz")
    }

    /// With a server, the agent belongs to the DaemonSet `tracer/tracer`.
    fn start(&self, server: Option<&StandinApiserver>) -> (Agent, InKernel) {
        let state = self.state().display().to_string();
        let history = format!("--history-dir={}/own", self.disk.path().display());
        let flags = ["--state-dir", &state, &history];
        let of_daemonset = ["--daemonset=tracer/tracer", "--pods", "local"];
        let agent = match server {
            Some(server) => Agent::start_watching(server, &[&flags[..], &of_daemonset].concat()),
            None => Agent::start(&flags),
        };
        let objects = InKernel::of(agent.pid()).expect("it is ready");
        (agent, objects)
    }

    fn fail(&self, times: usize) {
        let ports = std::iter::repeat_n(CLOSED, times);
        let count = refused(&self.pod, self.pod.hub(Family::V4), ports);
        assert_eq!(count, times as u64, "the lab failed");
    }

    #[track_caller]
    fn await_count(&self, metrics: impl Fn() -> Metrics, expected: u64) {
        eventually(SOON, || {
            let labels = [("result", "refused")];
            let count = of_pod(&metrics(), "tracer_pod_connects_total", &self.pod, &labels);
            ensure(count == expected, || format!("{count}, not {expected}"))
        });
    }

    fn await_finding(&self, agent: &Agent) {
        eventually(SOON, || {
            let history = agent.api("GET", "/api/v1/findings").body;
            ensure(history.contains(self.pod.netns.name()), || history)
        });
    }

    #[track_caller]
    fn await_gone(&self, objects: &InKernel) {
        eventually(SOON, || objects.are_gone().map_err(|why| why.to_string()));
        assert!(!self.state().exists());
    }
}

/// Without its state directory, the next agent starts as it does after a reboot.
#[test]
fn ctrl_c_removes_the_programs_and_keeps_the_history_file() {
    let node = Node::new();
    let (mut agent, objects) = node.start(None);
    node.fail(20);
    node.await_finding(&agent);
    assert!(agent.stop(Signal::INT).0.success(), "{}", agent.stderr());
    node.await_gone(&objects);

    let (agent, _) = node.start(None);
    node.await_finding(&agent);
    node.await_count(|| agent.metrics(), 0);
    agent.stop_cleanly();
}

#[test]
fn programs_go_idle_ten_minutes_after_a_kill() {
    let node = Node::new();
    let (agent, first) = node.start(None);
    let mut lease: Array<_, [u64; 2]> = Map::Array(pinned(&node.state(), "LEASE"))
        .try_into()
        .expect("it is an array");
    let until = |lease: &Array<_, [u64; 2]>| lease.get(&0, 0).expect("it has a value")[0];
    let before = until(&lease);
    // Each writing of the history pins a new map.
    let saved = || {
        let info = MapInfo::from_pin(node.state().join("findings"));
        info.map(|info| info.id()).map_err(|why| why.to_string())
    };
    let empty = eventually(SOON, saved);
    node.fail(20);
    node.await_finding(&agent);
    eventually(SOON, || {
        ensure(saved()? != empty, || "it is not saved".to_owned())?;
        ensure(until(&lease) > before, || "it is not renewed".to_owned())
    });
    let seconds = || clock_gettime(ClockId::Monotonic).tv_sec;
    let killed = seconds();
    drop(agent.kill());
    let end = (until(&lease) / 1_000_000_000) as i64;
    // A busy machine may have delayed the last renewal.
    assert!((killed + 590..=seconds() + 602).contains(&end), "{end}");

    let counters = || {
        let mut dump = Command::new("bpftool");
        dump.args(["map", "dump", "pinned"]);
        run(dump.arg(node.state().join("schema-7/maps/TCP")), SOON).stdout
    };
    let at_kill = counters();
    node.fail(5);
    assert_ne!(counters(), at_kill, "nothing counts without an agent");
    // The test does not wait ten minutes.
    lease.set(0, &[1, 0], 0).expect("it can be written");
    drop(lease);
    let at_end = counters();
    node.fail(5);
    assert_eq!(counters(), at_end, "idle programs count");

    let (agent, _) = node.start(None);
    eventually(SOON, || first.are_gone().map_err(|why| why.to_string()));
    node.await_finding(&agent);
    node.fail(3);
    node.await_count(|| agent.metrics(), 3);
    assert_eq!(agent.metrics().count("tracer_state_resets_total", &[]), 1);
    agent.stop_cleanly();
}

#[test]
fn detach_removes_all_pinned_state() {
    let node = Node::new();
    let state = node.state().display().to_string();
    let detach_all = || {
        run(
            tracer().args(["agent", "--detach-all", "--state-dir", &state]),
            SOON,
        )
    };
    let agent = Agent::start(&["--state-dir", &state]);
    let objects = InKernel::of(agent.pid()).expect("it is ready");
    detach_all().assert_refused(1, &[&state, &agent.pid().to_string()]);
    agent.stop_cleanly();
    assert!(objects.are_gone().is_err(), "counting ended with the agent");

    let foreign = node.state().join("foreign");
    fs::create_dir(&foreign).expect("folders can be made");
    let ended = detach_all();
    assert!(ended.status.success() && foreign.exists(), "{ended:?}");
    fs::remove_dir(&foreign).expect("folders can be removed");
    assert!(detach_all().status.success());
    node.await_gone(&objects);
}

/// The API server is a stand-in, so that it can fail in each way.
#[test]
fn an_api_server_that_fails_or_refuses_is_no_uninstall() {
    let node = Node::new();
    let server = StandinApiserver::start();
    let labels =
        json!({"app.kubernetes.io/name": "tracer", "app.kubernetes.io/instance": "tracer"});
    let object = json!({"metadata": {"name": "tracer", "namespace": "tracer", "labels": labels}});
    for plural in ["daemonsets", "serviceaccounts", "namespaces"] {
        server.apply(plural, "uid", object.clone());
    }
    let start = || {
        let started = node.start(Some(&server));
        eventually(SOON, || {
            ensure(server.watches() > 0, || "no watch".to_owned())
        });
        started
    };
    let failures: [&dyn Fn(); 4] = [
        &|| server.set_down(true),
        &|| server.state().delay = Duration::from_mins(1),
        // The pod was deleted by force.
        &|| server.refuse(401, &["/"]),
        // A rollback has taken the right.
        &|| server.refuse(403, &["daemonsets"]),
    ];
    let (mut agent, mut objects) = start();
    for (round, fail) in (1..).zip(failures) {
        fail();
        agent.stop_cleanly();
        node.fail(10);
        server.end_watches("");
        server.set_down(false);
        server.state().delay = Duration::ZERO;
        server.refuse(403, &[]);
        (agent, objects) = start();
        node.await_count(|| agent.metrics(), round * 10);
    }
    // Without any right, an agent cannot rule out an uninstall.
    server.refuse(403, &["/"]);
    server.end_watches("");
    eventually(SOON, || {
        let said = agent.stderr();
        ensure(said.contains("may not notice an uninstall"), || said)
    });
    agent.stop_cleanly();
    node.await_gone(&objects);
    assert!(node.history().exists());
}

#[test]
fn systemd_keeps_the_counts_over_a_restart_and_removes_the_programs_at_a_stop() {
    let node = Node::new();
    let Some(systemd) = Systemd::boot() else {
        return skip("systemd runs only in a sandbox");
    };
    let metrics = || {
        let answer = http::tcp((Ipv4Addr::LOCALHOST, 9773).into(), "GET", "/metrics");
        Metrics::parse(&answer.expect("the agent answers").body)
    };
    systemd.control("start");
    let first = InKernel::of(systemd.await_agent(1)).expect("it is ready");
    node.fail(10);
    systemd.control("restart");
    node.fail(10);
    let second = InKernel::of(systemd.await_agent(2)).expect("it is ready");
    node.await_count(metrics, 20);

    systemd.control("stop");
    node.await_gone(&first);
    node.await_gone(&second);
    assert!(!fs::exists("/sys/fs/bpf/tracer").expect("it can be read"));
    let folder = systemd.root().join("var/lib/tracer");
    for (step, is_kept) in [("remove", true), ("purge", false)] {
        let script = fs::read_to_string(repository("deploy/debian/postrm")).expect("it is there");
        let mut postrm = Command::new("sh");
        // It would reload the systemd of the container from outside.
        postrm.args([
            "-c",
            &format!("systemctl() {{ :; }}\n{script}"),
            "postrm",
            step,
        ]);
        check(postrm.env("DPKG_ROOT", systemd.root()));
        assert_eq!(folder.join("service/history.gz").exists(), is_kept);
        assert!(
            folder.join("history.gz").exists(),
            "the user's file is gone"
        );
    }
}
