//! A simulated cluster, and the plugin in it.

use std::{
    io::Write as _,
    process::{Child, Command, Output},
    thread,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use tracer_model::{
    recording::Raw,
    snapshot::{Pod, Snapshot},
};

use crate::{
    agents,
    standin::{End, Exec, PLUGIN, Reply, Standin, agent, pod},
};

pub const NOW: &str = "2026-01-01T12:00:00Z";

/// The recording of a node on which nothing fails.
pub fn quiet_recording(node: &str) -> String {
    let mut snapshot = serde_json::to_value(Snapshot::default()).unwrap();
    for (field, value) in [
        ("node", node),
        ("time", NOW),
        ("since", "2026-01-01T00:00:00Z"),
    ] {
        snapshot[field] = value.into();
    }
    snapshot["window_seconds"] = 60.into();
    if node == "n1" {
        snapshot["pods"] = json!([Pod {
            namespace: "shop".into(),
            pod: "cart".into(),
            ..Pod::default()
        }]);
    }
    Raw {
        snapshot: snapshot.to_string(),
        ..Raw::default()
    }
    .to_file()
    .unwrap()
}

/// The agent of such a node.
pub fn quiet(exec: &Exec) -> Reply {
    agents::answer(exec, &quiet_recording(&exec.pod))
}

/// The same, with more lines after its report.
pub fn asking(exec: &Exec, lines: &str) -> Reply {
    let mut reply = quiet(exec);
    if exec.arguments[0] == "report" {
        reply.stdout += lines;
    }
    reply
}

pub fn failing(code: i32, stderr: &str) -> Reply {
    Reply {
        stderr: stderr.to_owned(),
        ..Reply::new("", End::Code(code))
    }
}

pub fn hanging() -> Reply {
    Reply::new("", End::Never)
}

/// Nodes n1 to nN with quiet agents. Pod shop/cart is on n1, and the pods with `app=web` are on n1 and n2.
pub fn with_nodes(count: usize) -> Standin {
    let cluster = Standin::start(quiet);
    cluster.add(
        "pods",
        (1..=count).map(|n| agent(&format!("n{n}"), &format!("10.0.{}.{}", n / 256, n % 256))),
    );
    cluster.add(
        "pods",
        [
            pod("shop/cart", "n1"),
            pod("shop/web-1", "n1"),
            pod("shop/web-2", "n2"),
        ],
    );
    cluster
}

pub fn node(name: &str, ready: &str) -> Value {
    json!({"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": ready}]}})
}

/// A Service of the namespace `shop` that selects `app=NAME`.
pub fn service(name: &str) -> Value {
    json!({"metadata": {"namespace": "shop", "name": name}, "spec": {"selector": {"app": name}}})
}

/// Its endpoints: a pod `NAME-NODE` on each of these nodes.
pub fn slice(name: &str, nodes: impl IntoIterator<Item = usize>) -> Value {
    let endpoint = |n| {
        let pod = json!({"kind": "Pod", "namespace": "shop", "name": format!("{name}-{n}")});
        json!({"nodeName": format!("n{n}"), "targetRef": pod})
    };
    json!({
        "metadata": {"namespace": "shop", "name": name, "labels": {"kubernetes.io/service-name": name}},
        "endpoints": nodes.into_iter().map(endpoint).collect::<Value>(),
    })
}

impl Standin {
    /// The plugin with these words. The machine may be busy, so a node has much time unless a later flag says otherwise.
    pub fn plugin(&self, line: &str) -> Command {
        let mut command = self.command(PLUGIN);
        command
            .args(["--node-timeout=120", "--time-limit=600"])
            .args(line.split_whitespace());
        command
    }

    pub fn spawn(&self, line: &str, input: &str) -> Child {
        let mut child = self.plugin(line).spawn().unwrap();
        // It may end without reading.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        child
    }

    /// Runs the plugin, and forgets the commands of earlier runs.
    pub fn run(&self, line: &str) -> Ended {
        self.state().execs.clear();
        Ended::of(self.plugin(line).output().unwrap())
    }

    #[track_caller]
    pub fn text(&self, line: &str) -> String {
        self.run(line).assert(0, "").stdout
    }

    #[track_caller]
    pub fn verdict(&self, line: &str) -> Value {
        let answer: Value =
            serde_json::from_str(&self.text(&format!("why -o json {line}"))).unwrap();
        let schema = if answer["source"] == "kubernetes_events" {
            "verdict-from-events"
        } else if line.contains("--since") {
            "timeline"
        } else {
            "verdict"
        };
        tracer_reference::schema::assert_fits(schema, [&answer]);
        answer
    }

    /// The arguments that tracer gets on the node, for a question that one agent answers.
    #[track_caller]
    pub fn passed(&self, line: &str) -> String {
        self.run(line)
            .assert(7, "")
            .stdout
            .lines()
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// The commands of the last run, each after its node, sorted.
    pub fn execs(&self) -> Vec<String> {
        let line = |exec: &Exec| format!("{}: {}", exec.pod, exec.arguments.join(" "));
        let mut all: Vec<String> = self.state().execs.iter().map(line).collect();
        all.sort();
        all
    }

    /// The number of requests that contain this text.
    pub fn count(&self, text: &str) -> usize {
        self.state()
            .requests
            .iter()
            .filter(|seen| seen.line.contains(text))
            .count()
    }
}

#[derive(Debug)]
pub struct Ended {
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl Ended {
    pub fn of(output: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Self {
            code: output.status.code(),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
        }
    }

    pub fn wait(child: Child) -> Self {
        Self::of(child.wait_with_output().unwrap())
    }

    #[track_caller]
    pub fn assert(self, code: i32, message: &str) -> Self {
        assert!(
            self.code == Some(code) && self.stderr.contains(message),
            "not {code} with {message:?}: {self:#?}"
        );
        self
    }

    /// The same for an error that is all of the output, in one line.
    #[track_caller]
    pub fn fails(self, code: i32, message: &str) {
        let ended = self.assert(code, message);
        assert!(
            ended.stdout.is_empty() && ended.stderr.lines().count() == 1,
            "{ended:#?}"
        );
    }
}

#[track_caller]
pub fn until(is_so: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_mins(1);
    while !is_so() {
        assert!(Instant::now() < deadline, "waited in vain");
        thread::sleep(Duration::from_millis(10));
    }
}

pub fn send_signal(child: &Child, signal: &str) {
    assert!(
        Command::new("sh")
            .args(["-c", &format!("kill -s {signal} {}", child.id())])
            .status()
            .unwrap()
            .success()
    );
}

/// The strings of a JSON array, with spaces between them.
#[track_caller]
pub fn words(array: &Value) -> String {
    array
        .as_array()
        .unwrap()
        .iter()
        .map(|word| word.as_str().unwrap())
        .collect::<Vec<_>>()
        .join(" ")
}
