//! The debug pod of `kubectl tracer`, as a kubelet would have a runtime run it: with the rights and mounts that the plugin
//! asks for, tracer runs there and names the node's pods.

use std::fs;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use standin_apiserver::{NODE, StandinApiserver};
use tests::containerd::Containerd;
use tests::cri::Mount;
use tests::host::is_sandboxed;
use tests::wait::ensure;
use tests::xtask::dist;
use tests::{cgroup, daemonset, eventually};

const PLUGIN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/kubectl-tracer");
const SOON: Duration = Duration::from_secs(20);

/// The pod that the plugin tries to create in a cluster without agents.
fn debug_pod() -> Value {
    let api = StandinApiserver::start();
    api.apply_node("lab", NODE);
    api.gateway(|seen| {
        seen.line
            .starts_with("POST")
            .then(|| (403, "{}".to_owned()))
    });
    let server = format!("--server=http://{}", api.address);
    let mut plugin = Command::new(PLUGIN)
        .args([
            "events",
            "--node",
            "lab",
            "--debug-image",
            "tracer",
            "--kubeconfig=/dev/null",
            &server,
        ])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the plugin can be run");
    let mut stdin = plugin.stdin.take().expect("it is piped");
    stdin.write_all(b"yes\n").expect("it reads the answer");
    let stderr = plugin.wait_with_output().expect("it ends").stderr;
    let stderr = String::from_utf8_lossy(&stderr);
    assert!(
        stderr.contains("cannot create a debug pod") && stderr.contains("403"),
        "{stderr}"
    );
    api.posted().remove(0)
}

#[test]
fn tracer_names_pods_in_a_debug_pod() {
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let folder = folder.path();
    let pod = debug_pod();
    let mut node = Containerd::start(10, 60);
    dist(&["--only", "image"], folder);
    let archives = fs::read_dir(folder).expect("folder can be read").flatten();
    let mut archives = archives.map(|entry| entry.path());
    let archive = archives.find(|path| path.extension().is_some_and(|e| e == "tar"));
    node.import(&archive.expect("there is an image"));
    let image = format!("localhost/tracer:{}", env!("CARGO_PKG_VERSION"));

    let mut spec = daemonset::container(&json!({"spec": {"template": pod}}), "lab", folder);
    assert_eq!(spec.mounts[0].of_node, "/");
    // Only the parts of the node's files that the agent needs, because the lab's containerd has its socket in another place.
    let mount = |inside: &str, of_node: PathBuf| Mount {
        inside: inside.to_owned(),
        of_node: of_node.display().to_string(),
        read_only: false,
        propagation: 0,
    };
    spec.mounts = vec![
        mount("/host/run/containerd", node.socket().with_file_name("")),
        mount("/host/sys/fs/cgroup", cgroup::mount()),
    ];
    // The failures of other tests would use up the agent's event rate, and fill its store of events.
    if is_sandboxed() {
        let only_this_node = ("TRACER_SHARED_KERNEL".to_owned(), "on".to_owned());
        spec.variables.push(only_this_node);
    }
    let agent = node.run_image("tracer-debug", &image, &spec);
    // As its readiness probe does.
    eventually(SOON, || {
        let why = node.exec(&agent, &["tracer", "why"]);
        why.map_err(|why| format!("{why}; it said:\n{}", node.log(&agent)))
    });
    let sick = node.pod("sick");
    node.sh(&sick, "nslookup a.test 127.0.0.2; true");
    let events = [
        "tracer",
        "events",
        "--since=5m",
        "--for=200ms",
        "--pod=shop/sick",
    ];
    eventually(SOON, || {
        let events = node.exec(&agent, &events)?;
        ensure(events.contains("shop/sick"), || {
            format!("{events}; it said:\n{}", node.log(&agent))
        })
    });
}
