//! Runs a command of a verdict unchanged, as a user with only kubectl would.

use std::{process::Stdio, sync::Mutex};

use anyhow::{Context as _, Result, anyhow};
use serde_json::Value;

use super::{
    api::{elements, text},
    image,
    lab::Cluster,
    layout::NODES,
    node, wait,
};

/// The programs of the debug pods' image that verdicts use, and that busybox lacks or has in a reduced form.
const IN_IMAGE: [&str; 15] = [
    "arping",
    "bridge",
    "conntrack",
    "dig",
    "ethtool",
    "ip",
    "iptables",
    "mtr",
    "mtr-packet",
    "nft",
    "nsenter",
    "ping",
    "ss",
    "tc",
    "tcpdump",
];
/// Longer than any command that ends by itself.
const SECONDS: &str = "90";

/// How a command has ended.
pub struct Pasted {
    /// Its exit code. kubectl does not return the exit code of a debug container, so that code is read from the pod.
    pub code: i64,
    /// What the user sees.
    pub output: String,
}

pub fn paste(cluster: &Cluster, command: &str) -> Result<Pasted> {
    let words: Vec<&str> = command.split(' ').collect();
    if let Some(image) = words.iter().find_map(|of| of.strip_prefix("--image=")) {
        provide(cluster, image)?;
    }
    let ran = (cluster.control_plane.command("sh"))
        .args(["-c", r#"PATH=$0:$PATH exec timeout "$1" sh -c "$2" 2>&1"#])
        .arg(cluster.plugins())
        .args([SECONDS, command])
        .stdin(Stdio::null())
        .output()?;
    let output = String::from_utf8_lossy(&ran.stdout).into_owned();
    let word_after = |start: &str| {
        let name = output.split_once(start)?.1.split_whitespace().next()?;
        Some(name.trim_end_matches('.'))
    };
    let mut log = String::new();
    let code = match (&words[..], ran.status.code().unwrap_or(-1)) {
        (["kubectl", "debug", "-n", namespace, pod, ..], 0) => {
            let container = word_after("container name to ").context(output.clone())?;
            let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}");
            exit_code(cluster, &path, "ephemeralContainerStatuses", container)?
        }
        (["kubectl", "debug", _, "-n", namespace, ..], 0) => {
            let pod = word_after("Creating debugging pod ").context(output.clone())?;
            let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}");
            let code = exit_code(cluster, &path, "containerStatuses", "debugger")?;
            // A short command may end while kubectl attaches, and before its log can be read.
            if output.contains("couldn't attach") {
                log = paste(cluster, &format!("kubectl logs -n {namespace} {pod}"))?.output;
            }
            cluster.api.delete(&path)?;
            code
        }
        (_, code) => code.into(),
    };
    Ok(Pasted {
        code,
        output: output + &log,
    })
}

fn exit_code(cluster: &Cluster, pod: &str, list: &str, container: &str) -> Result<i64> {
    wait::until("the debug container has ended", || {
        let pod = cluster.api.get(pod)?;
        let is_own = |of: &&Value| text(&of["name"]) == container;
        let status = elements(&pod["status"][list]).iter().find(is_own);
        let code = status.and_then(|of| of["state"]["terminated"]["exitCode"].as_i64());
        code.with_context(|| format!("{status:?}"))
    })
}

/// Imports a stand-in for the image into all nodes, because they have no registry. Does this only once.
fn provide(cluster: &Cluster, name: &str) -> Result<()> {
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock().map_err(|_| anyhow!("a thread panicked"))?;
    let folder = cluster.folder().join("tools");
    if folder.exists() {
        return Ok(());
    }
    let archive = image::tools_standin(&folder, name, &IN_IMAGE)?;
    NODES
        .into_iter()
        .try_for_each(|number| node::import(cluster.node(number), &archive))
}
