//! An agent under test, as a child process.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;
use standin_apiserver::StandinApiserver;
use tempfile::TempDir;

use crate::events::Events;
use crate::http::{self, Response};
use crate::metrics::Metrics;
use crate::process::{
    Collected, Ended, Reaped, collect, run, tracer, tracer_path, without_settings,
};
use crate::recordings;
use crate::wait::{ensure, eventually};

/// An agent that needs longer to start or to stop hangs. Both compute for seconds, and get a third of a CPU or less while
/// tests run side by side: the verifier needs up to 7 s in the modes for older kernels, and a stop judges all recent
/// events once more.
const HANGS: Duration = Duration::from_mins(1);

/// A running agent; killed on drop.
#[derive(Debug)]
pub struct Agent {
    child: Reaped,
    listen: SocketAddr,
    folder: TempDir,
    stderr: AgentLog,
}

impl Agent {
    /// Starts one with these arguments more and waits until it is ready; panics with what it said
    /// if it ends or hangs.
    pub fn start(arguments: &[&str]) -> Self {
        let arguments = [&["--node", "lab"], arguments].concat();
        let mut agent = Self::launch(&[], &arguments);
        agent.wait_ready();
        agent
    }

    /// Like [`Agent::start`], with access to this API server. It is the pod source, unless the arguments name another.
    pub fn start_watching(server: &StandinApiserver, arguments: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("temporary folders can be made");
        let kubeconfig = server.kubeconfig(folder.path());
        let mut agent = Self::launch_watching_in(folder, &kubeconfig, arguments);
        agent.wait_ready();
        agent
    }

    /// Like [`Agent::start_watching`], for the server in this kubeconfig. Does not wait.
    pub fn launch_watching(kubeconfig: &Path, arguments: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("temporary folders can be made");
        Self::launch_watching_in(folder, kubeconfig, arguments)
    }

    fn launch_watching_in(folder: TempDir, kubeconfig: &Path, arguments: &[&str]) -> Self {
        let mut arguments = [&["--node", "lab"], arguments].concat();
        if !arguments.contains(&"--pods") {
            arguments.extend(["--pods", "kubernetes"]);
        }
        let variable = format!("KUBECONFIG={}", kubeconfig.display());
        Self::launch_in(folder, &["env", &variable], &arguments)
    }

    /// Starts one by a wrapper, such as `setpriv …` or `unshare …`, and does not wait.
    pub fn launch(wrapper: &[&str], arguments: &[&str]) -> Self {
        Self::launch_in(
            tempfile::tempdir().expect("temporary folders can be made"),
            wrapper,
            arguments,
        )
    }

    /// As [`Agent::launch`], with its socket in this folder.
    pub fn launch_in(folder: TempDir, wrapper: &[&str], arguments: &[&str]) -> Self {
        let listen = free_address();
        let api = format!("unix:{}", socket(&folder).display());
        let defaults = [("--listen", &*listen.to_string()), ("--api", &api)];
        let mut command = command(wrapper, arguments, &defaults);
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap_or_else(|e| panic!("cannot run {command:?}: {e}"));
        let stderr = AgentLog(collect(child.stderr.take().expect("stderr is piped")));
        Self {
            child: Reaped(child),
            listen,
            folder,
            stderr,
        }
    }

    /// Waits for `/readyz` and the line on stderr that says so.
    pub fn wait_ready(&mut self) {
        eventually(HANGS, || {
            let stderr = self.stderr();
            let ended = self.child.0.try_wait().expect("child can be waited for");
            assert!(
                ended.is_none(),
                "the agent ended ({ended:?}); it said:\n{stderr}"
            );
            // The port opens before the agent is ready. A request that times out until then causes a reset, which the agent would report.
            let ready = stderr.contains("ready on node")
                && http::tcp(self.listen, "GET", "/readyz").is_ok_and(|of| of.status == 200);
            if ready {
                Ok(())
            } else {
                Err(format!("the agent is not ready; it said:\n{stderr}"))
            }
        });
    }

    /// Waits until `/readyz` has this status and all these words.
    #[track_caller]
    pub fn await_readiness(&self, limit: Duration, status: u16, words: &[&str]) {
        eventually(limit, || {
            let ready = http::tcp(self.listen, "GET", "/readyz").map_err(|e| e.to_string())?;
            let has_words = words.iter().all(|word| ready.body.contains(word));
            ensure(ready.status == status && has_words, || format!("{ready:?}"))
        });
    }

    /// Where metrics and health are.
    pub fn listen(&self) -> SocketAddr {
        self.listen
    }

    /// The API's socket.
    pub fn socket(&self) -> PathBuf {
        socket(&self.folder)
    }

    /// As `--agent` wants it.
    pub fn address(&self) -> String {
        format!("unix:{}", self.socket().display())
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.0.id()
    }

    /// What it said on stderr so far.
    pub fn stderr(&self) -> String {
        self.stderr.0.text()
    }

    /// Asks on `--listen`.
    pub fn http(&self, method: &str, target: &str) -> Response {
        http::tcp(self.listen, method, target)
            .unwrap_or_else(|e| panic!("{method} {target}: {e}; it said:\n{}", self.stderr()))
    }

    /// Asks on `--api`.
    pub fn api(&self, method: &str, target: &str) -> Response {
        http::unix(&self.socket(), method, target)
            .unwrap_or_else(|e| panic!("{method} {target}: {e}; it said:\n{}", self.stderr()))
    }

    /// Scrapes it.
    pub fn metrics(&self) -> Metrics {
        let response = self.http("GET", "/metrics");
        assert_eq!(response.status, 200, "{}", response.body);
        Metrics::parse(&response.body)
    }

    /// Only the samples whose names begin so. With hundreds of pods, parsing all takes longer than the scrape.
    pub fn metrics_named(&self, prefix: &str) -> Metrics {
        let response = self.http("GET", "/metrics");
        assert_eq!(response.status, 200, "{}", response.body);
        let lines = response.body.split_inclusive('\n');
        Metrics::parse(
            &lines
                .filter(|line| line.starts_with(prefix))
                .collect::<String>(),
        )
    }

    /// Waits until the series with this name and these labels add up to `expected`.
    #[track_caller]
    pub fn await_count(&self, limit: Duration, name: &str, labels: &[(&str, &str)], expected: u64) {
        eventually(limit, || {
            let found = self.metrics_named(name).count(name, labels);
            ensure(found == expected, || {
                format!("{name} {labels:?} is {found}, expected {expected}")
            })
        });
    }

    /// The events that it holds, as lines of JSON.
    pub fn past_events(&self) -> String {
        self.api("GET", "/api/v1/events?since=1h&follow=false").body
    }

    /// What `tracer why` says of the node, or of a pod, as `NAMESPACE/POD`.
    pub fn why(&self, pod: Option<&str>) -> Value {
        let mut command = tracer();
        command.args(["why", "--output", "json", "--agent", &self.address()]);
        let ended = run(command.args(pod), Duration::from_secs(10));
        assert!(ended.status.success(), "{ended:#?}");
        serde_json::from_str(&ended.stdout).expect("the verdict is JSON")
    }

    /// `/api/v1/snapshot`.
    pub fn snapshot(&self) -> Value {
        let response = self.api("GET", "/api/v1/snapshot");
        assert_eq!(response.status, 200, "{}", response.body);
        serde_json::from_str(&response.body).expect("the snapshot is JSON")
    }

    /// A pod source in the snapshot.
    pub fn source(&self, name: &str) -> Value {
        let snapshot = self.snapshot();
        let sources = snapshot["sources"].as_array().expect("there are sources");
        let found = sources.iter().find(|source| source["name"] == name);
        found
            .unwrap_or_else(|| panic!("{name} is not among {sources:?}"))
            .clone()
    }

    /// Waits until a pod source has so many pods and no problem.
    pub fn await_pods(&self, source: &str, count: u64, limit: Duration) {
        eventually(limit, || {
            let source = self.source(source);
            ensure(source["pods"] == count && source["reason"] == "", || {
                format!("{count} pods wanted: {source}; stderr:\n{}", self.stderr())
            })
        });
    }

    /// A hook, as its snapshot has it.
    pub fn hook(&self, name: &str) -> Value {
        let snapshot = self.snapshot();
        let hooks = snapshot["hooks"].as_array().expect("they are a list");
        let hook = hooks.iter().find(|hook| hook["name"] == name);
        hook.unwrap_or_else(|| panic!("no hook {name}: {hooks:?}"))
            .clone()
    }

    /// Follows its events.
    pub fn events(&self) -> Events {
        Events::follow(&self.socket())
    }

    /// Sends a signal and waits for the end: how it ended and how long that took.
    pub fn stop(&mut self, signal: Signal) -> (ExitStatus, Duration) {
        let asked = Instant::now();
        self.child.signal(signal);
        let status = self.child.wait(HANGS);
        (status, asked.elapsed())
    }

    /// Kills it, as the kernel does when memory runs out, and gives back its folder.
    pub fn kill(mut self) -> TempDir {
        self.stop(Signal::KILL);
        let Self { folder, .. } = self;
        folder
    }

    /// Saves a recording if `TRACER_RECORD` names a folder: under this name, else under that of the test.
    pub fn save_recording(&self, name: Option<&str>) {
        recordings::save(&self.socket(), name);
    }

    /// Saves a recording, stops it and panics unless that was clean.
    pub fn stop_cleanly(mut self) {
        self.save_recording(None);
        let (status, _) = self.stop(Signal::TERM);
        assert!(status.success(), "{status}; it said:\n{}", self.stderr());
    }
}

/// What no agent of a test ought to say: it could not read from the kernel, decode or answer, or one of its threads ended.
const FAULTS: [&str; 3] = [" ERROR ", "\"level\":\"ERROR\"", "panicked at"];

/// What an agent says; panics on drop if there is a fault in it.
#[derive(Debug)]
struct AgentLog(Collected);

impl Drop for AgentLog {
    fn drop(&mut self) {
        let said = self.0.text();
        let is_sound = !FAULTS.iter().any(|fault| said.contains(fault));
        assert!(
            is_sound || std::thread::panicking(),
            "the agent's own errors:\n{said}"
        );
    }
}

/// Runs an agent that is expected to end by itself, with exit code and words on stderr; it has five
/// seconds.
pub fn run_refused(wrapper: &[&str], arguments: &[&str]) -> Ended {
    let listen = free_address().to_string();
    let defaults = [("--listen", &*listen), ("--api", "none")];
    run(
        &mut command(wrapper, arguments, &defaults),
        Duration::from_secs(5),
    )
}

/// `WRAPPER… tracer agent ARGUMENTS…`, with the flags among `defaults` that are not given.
fn command(wrapper: &[&str], arguments: &[&str], defaults: &[(&str, &str)]) -> Command {
    let binary = tracer_path();
    let mut words = wrapper.to_vec();
    words.extend([binary.to_str().expect("path is text"), "agent"]);
    words.extend(arguments);
    for (flag, value) in [&[("--state-dir", "none")], defaults].concat() {
        if !arguments.contains(&flag) {
            words.extend([flag, value]);
        }
    }
    let mut command = Command::new(words[0]);
    without_settings(&mut command);
    // Most tests lose packets on the node in place of a network beyond it, and a trace would show that.
    // Benchmarks measure the agent's defaults.
    if !std::env::args().any(|argument| argument == "--bench") {
        command.env("TRACER_TRACING", "false");
    }
    command.args(&words[1..]);
    command
}

fn socket(folder: &TempDir) -> PathBuf {
    Path::join(folder.path(), "api.sock")
}

/// An address on the loopback device that is free now. Another process may take it before the agent
/// does; then the test says "in use" and was unlucky.
pub fn free_address() -> SocketAddr {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .and_then(|listener| listener.local_addr())
        .expect("a port is free")
}
