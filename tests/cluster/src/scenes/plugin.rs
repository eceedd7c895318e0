//! `kubectl tracer` as its users run it: through kubectl, which finds the plugin in its `PATH`.

use std::{
    fs,
    io::Write as _,
    process::{Child, Command, Stdio},
};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use xtask::{disk, sh};

use crate::{
    chart,
    layout::node_name,
    objects::pod,
    pki,
    scene::Scene,
    wait,
    workload::{lookups, repeated},
};

/// This page lists the permissions that a developer needs.
const DOCS: &str = include_str!("../../../../docs/security.md");
const DEBUG_PODS: &str = "/api/v1/pods?labelSelector=app.kubernetes.io/name%3Dtracer-debug";
/// The node that loses its agent.
const NODE: usize = 2;

/// Runs the plugin with the permissions that the manual lists.
pub fn developer_asks_the_agent(scene: &Scene) -> Result<()> {
    let cluster = scene.cluster;
    let (_, service) = scene.server(1)?;
    let [pod] = scene.start([pod("sick", 2, &lookups(service.dns(), "servfail.test", 40))])?;
    scene.wait_for_lookups(&pod, "servfail", 40)?;
    let name = scene.qualified(&pod.name);

    let user = json!({
        "client-certificate": "admin.crt", "client-key": "admin.key",
        "as": "jane", "as-groups": ["developers", "platform"],
    });
    pki::write_kubeconfig(cluster.folder(), cluster.layout, "developer", &user)?;
    let view = [
        "--clusterrole=view",
        "--group=developers",
        "-n",
        &scene.namespace,
    ];
    cluster.kubectl(&[&["create", "rolebinding", "developers"], &view[..]].concat())?;
    let plugin = |words: &[&str]| {
        let mut command = scene.plugin(words);
        if words[0] == "why" {
            // Other tests may keep all processors busy.
            command.args(["--node-timeout", "60"]);
        }
        command
            .env("KUBECONFIG", "developer.kubeconfig")
            .stdin(Stdio::null());
        command
    };
    wait::until("the plugin names the missing right", || {
        let answer = sh::output(&mut plugin(&["why", &name]))?;
        ensure!(answer.contains("pods/exec"), "{answer}");
        Ok(())
    })?;
    grant(scene, 1)?;
    let why = wait::until("the rights apply", || {
        let answer = sh::output(&mut plugin(&["why", &name]))?;
        ensure!(!answer.contains("pods/exec"), "{answer}");
        Ok(answer)
    })?;
    ensure!(why.contains(&name), "{why}");
    wait::until("each failure has an event", || {
        let lines = sh::output(&mut plugin(&[
            "events",
            &name,
            "--since=30m",
            "--for=1s",
            "--output=json",
        ]))?;
        let events = lines
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let count = events
            .filter(|event| event["outcome"] == "servfail" && event["node"] == "node2")
            .count();
        ensure!(count == 40, "there are {count}: {lines}");
        Ok(())
    })?;
    let unknown = plugin(&["why", "nobody", "--node", "node2"]).output()?;
    let message = String::from_utf8_lossy(&unknown.stderr);
    let is_from_tracer = unknown.status.code() == Some(1) && message.contains("default/nobody");
    ensure!(is_from_tracer, "{}: {message}", unknown.status);

    // Use the manual's second set of permissions, in a namespace where the user has no other permissions.
    grant(scene, 2)?;
    for subject in ["deploy/coredns", "svc/kube-dns"] {
        wait::until("the rights are complete", || {
            sh::output(&mut plugin(&["why", subject, "-n", "kube-system"]))
        })?;
    }
    Ok(())
}

/// Applies the first or the second block of YAML in the manual.
fn grant(scene: &Scene, number: usize) -> Result<()> {
    let rights = DOCS.split("```yaml\n").nth(number);
    let rights = rights.and_then(|text| text.split("```").next());
    let rights = rights.context("docs/security.md lacks a block of YAML")?;
    let apply = ["kubectl", "apply", "-f", "-"];
    scene.cluster.control_plane.feed(&apply, rights)
}

/// Without a terminal, Ctrl-C does not reach the command in the agent's pod.
pub fn events_end_with_the_plugin(scene: &Scene) -> Result<()> {
    // This unusual value identifies tracer's process.
    const FOR: &str = "--for=7322s";
    let mut plugin = scene.plugin(&["events", "--node", &node_name(1), FOR]);
    let mut child = plugin.stdin(Stdio::null()).stdout(Stdio::null()).spawn()?;
    let started = wait_for_tracer(scene, 1, FOR, true);
    interrupt(&mut child)?;
    started?;
    wait_for_tracer(scene, 1, FOR, false)
}

/// Waits until a process of tracer with this argument runs on the node, or until none does.
fn wait_for_tracer(scene: &Scene, node: usize, argument: &str, should_run: bool) -> Result<()> {
    wait::until("tracer has started or ended", || {
        let processes = disk::read_dir(scene.cluster.node(node).file("/proc"))?;
        let mut lines = processes
            .flatten()
            .filter_map(|process| fs::read_to_string(process.path().join("cmdline")).ok());
        let runs = lines.any(|line| line.starts_with("tracer\0") && line.contains(argument));
        ensure!(runs == should_run, "running: {runs}");
        Ok(())
    })
}

/// Sends Ctrl-C as a terminal does, to the process group, and waits for the end.
fn interrupt(child: &mut Child) -> Result<()> {
    // SAFETY: kill() takes no pointers. The child leads its own group, and has not been waited for.
    unsafe { libc::kill(-(child.id() as libc::pid_t), libc::SIGINT) };
    wait::until("the plugin has ended", || {
        child.try_wait()?.map(drop).context("it runs")
    })
}

/// On a node without an agent, the plugin runs tracer in a pod of its own.
pub fn debug_pod_replaces_a_missing_agent(scene: &Scene) -> Result<()> {
    let (cluster, name) = (scene.cluster, node_name(NODE));
    let (server, _) = scene.server(NODE)?;
    // The client keeps failing, because the debug pod may need longer to start than the client.
    let client = repeated(&lookups(server.addresses.dns(), "servfail.test", 5));
    // The chart's affinity avoids nodes with this label. Changing the DaemonSet instead would restart the other agents.
    let label = |value: Value| {
        let patch = json!({"metadata": {"labels": {"type": value}}});
        cluster.api.patch(&format!("/api/v1/nodes/{name}"), &patch)
    };
    label("virtual-kubelet".into())?;
    let played = wait_until_gone(
        scene,
        &format!("{}&fieldSelector=spec.nodeName%3D{name}", chart::AGENTS),
    )
    .and_then(|()| follow_events(scene, &client))
    .and_then(|()| doctor(scene));
    label(Value::Null)?;
    played.and(cluster.agent(NODE).map(drop))
}

fn wait_until_gone(scene: &Scene, pods: &str) -> Result<()> {
    wait::until("a pod is deleted", || {
        ensure!(
            scene.cluster.api.list(pods)?.is_empty(),
            "{pods} still lists it"
        );
        Ok(())
    })
}

/// Checks that the debug pod's events name a newly started pod, and that Ctrl-C deletes the debug pod.
fn follow_events(scene: &Scene, client: &str) -> Result<()> {
    // This unusual value identifies tracer's process.
    const FOR: &str = "--for=7321s";
    let output = scene.cluster.folder().join("debug-pod.log");
    let file = disk::create(&output)?;
    let mut plugin = scene.plugin(&["events", "--node", &node_name(NODE), FOR]);
    let mut child = consenting(plugin.stdout(file.try_clone()?).stderr(file))?;
    let named = wait_for_tracer(scene, NODE, FOR, true).and_then(|()| {
        scene.start([pod("newcomer", NODE, client)])?;
        wait::until("a new pod's failures have its name", || {
            ensure!(
                fs::read_to_string(&output)?.contains(&scene.qualified("newcomer")),
                "none has"
            );
            Ok(())
        })
    });
    interrupt(&mut child)?;
    named
        .and_then(|()| wait_until_gone(scene, DEBUG_PODS))
        .with_context(|| fs::read_to_string(&output).unwrap_or_default())
}

/// `tracer doctor` in a debug pod finds the node's container runtime.
fn doctor(scene: &Scene) -> Result<()> {
    let mut plugin = scene.plugin(&["doctor", "--node", &node_name(NODE)]);
    let output =
        consenting(plugin.stdout(Stdio::piped()).stderr(Stdio::piped()))?.wait_with_output()?;
    let (report, errors) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    ensure!(
        report.contains("/host/run/containerd/containerd.sock"),
        "{}: {report}{errors}",
        output.status
    );
    Ok(())
}

/// Starts the plugin, and agrees to the debug pod.
fn consenting(command: &mut Command) -> Result<Child> {
    let mut child = command.stdin(Stdio::piped()).spawn()?;
    let mut stdin = child.stdin.take().context("no stdin")?;
    stdin.write_all(b"yes\n")?;
    Ok(child)
}
