//! The time of one question, `tracer report`, on an idle node and beside a batch job that takes all CPUs. The agent and the
//! command share a cgroup with the weight of a CPU request, as in a pod. The container runtime's part of an exec is not
//! included.

use std::fs;
use std::process::{Command, Stdio};
use std::thread::{available_parallelism, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tests::bench::{builds, full_node};
use tests::cgroup::{Cgroup, CpuLimit};
use tests::host::HostLock;
use tests::memory::processor_time;
use tests::process::{Reaped, without_settings};
use tests::{Agent, Netns};

use crate::driver::Bench;
use crate::figures::Figures;

const PODS: usize = 110;
const ROUNDS: usize = 5;
/// The chart's CPU request, in thousandths of a CPU.
const REQUEST: usize = 100;
/// That of the batch job, for each CPU.
const BATCH_REQUEST: usize = 700;
/// Refused connects in a second, for [`FAILING`], and the requests that are measured. An outage fills the agent's buffer of
/// events.
const LOADS: [(&str, f64, &[usize]); 2] = [
    ("one fault", 10.0, &[REQUEST, 20]),
    ("outage", 900.0, &[REQUEST]),
];
const FAILING: Duration = Duration::from_secs(10);

/// The cgroup of a pod.
struct Pod(Cgroup);

impl Pod {
    fn new(node: &Cgroup) -> Self {
        Self(Cgroup::make_in(node.path(), ""))
    }

    /// Sets its weight as the kubelet does.
    fn request(&self, millis: usize) -> Result<()> {
        let shares = millis * 1024 / 1000;
        let write = |file, value: usize| fs::write(self.0.path().join(file), value.to_string());
        write("cpu.shares", shares)
            .or_else(|_| write("cpu.weight", 1 + (shares - 2) * 9999 / 262_142))
            .context("cannot set the weight of a cgroup")
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new("sh");
        without_settings(&mut command);
        command.args(["-ec", r#"echo $$ >"$0/cgroup.procs"; exec "$@""#]);
        command.arg(self.0.path()).arg(program);
        command
    }
}

struct Build {
    name: &'static str,
    path: String,
    agent: Agent,
    pod: Pod,
}

impl Build {
    fn start(build: &builds::Build, node: &Cgroup) -> Self {
        let (agent, (name, path)) = (builds::start(build, &[]), build.clone());
        let pod = Pod::new(node);
        pod.0.take_in(agent.pid());
        Self {
            name,
            path,
            agent,
            pod,
        }
    }

    /// Milliseconds until the answer, of the command's CPU time, and of the agent's.
    fn ask(&self) -> Result<[f64; 3]> {
        use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
        let mut command = self.pod.command(&self.path);
        command.args(["report", "all", "--agent", &self.agent.address()]);
        let (before, begun) = (processor_time(self.agent.pid()), Instant::now());
        let mut child = command
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .map(Reaped)?;
        // Its CPU time can be read until it is reaped.
        waitid(
            WaitId::Pid(Pid::from_child(&child.0)),
            WaitIdOptions::EXITED | WaitIdOptions::NOWAIT,
        )?;
        let seconds = [
            begun.elapsed().as_secs_f64(),
            processor_time(child.0.id()),
            processor_time(self.agent.pid()) - before,
        ];
        let error = std::io::read_to_string(child.0.stderr.take().context("no stderr")?)?;
        ensure!(child.0.wait()?.success(), "{}: {error}", self.name);
        Ok(seconds.map(|of| of * 1e3))
    }
}

/// Asks the builds in turn, and adds the first figures of [`Build::ask`] as these rows.
fn measure(bench: &Bench, builds: &[Build], rows: &[String], figures: &mut Figures) -> Result<()> {
    for build in bench.rounds(ROUNDS).flat_map(|_| builds) {
        bench.interrupt.check()?;
        // Otherwise the agent reuses the reading of the last question.
        sleep(Duration::from_millis(300));
        for (row, figure) in rows.iter().zip(build.ask()?) {
            figures.add(row, build.name, figure);
        }
    }
    Ok(())
}

fn saturate(batch: &Pod) -> Result<Vec<Reaped>> {
    let cpus = available_parallelism()?.get();
    batch.request(BATCH_REQUEST * cpus)?;
    let mut command = batch.command("sh");
    // They end by themselves if the benchmark is killed.
    command.args(["-c", "while kill -0 $PPID; do :; done"]);
    (0..8 * cpus)
        .map(|_| Ok(Reaped(command.spawn()?)))
        .collect()
}

pub fn run(bench: &Bench) -> Result<()> {
    let _nobody_tests = HostLock::take();
    let pods: Vec<Netns> = (0..PODS).map(full_node::pod).collect();
    let node = CpuLimit::cgroup();
    let controllers = node.path().join("cgroup.subtree_control");
    if controllers.exists() {
        fs::write(controllers, "+cpu")?;
    }
    let builds = bench.builds.iter().map(|build| Build::start(build, &node));
    let builds: Vec<Build> = builds.collect();
    pods.iter().try_for_each(full_node::look_up)?;
    let (batch, mut figures) = (Pod::new(&node), Figures::default());
    for (load, rate, requests) in LOADS {
        // Ten failures a second in each pod that fails.
        full_node::refuse(&pods[..rate as usize / 10], rate, FAILING)?;
        let rows = ["answer", "CPU of the command", "CPU of the agent"]
            .map(|of| format!("{load}, idle: {of}, ms"));
        measure(bench, &builds, &rows, &mut figures)?;
        let _batch = saturate(&batch)?;
        for request in requests {
            builds.iter().try_for_each(|of| of.pod.request(*request))?;
            let row = format!("{load}, saturated, request {request}m: answer, ms");
            measure(bench, &builds, &[row], &mut figures)?;
        }
    }
    bench.print(&figures, &figures.table())
}
