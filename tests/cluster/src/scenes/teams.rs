//! Answers for a user with only the role `view` in one namespace, and for AI agents.

use std::process::Stdio;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use xtask::{setup::mcp_sdk, sh};

use super::findings;
use crate::{
    api::{elements, text},
    layout::NODES,
    objects::{deployment, job, pod, server, service},
    scene::{Pod, Scene},
    wait,
    workload::{TCP_PORT, calls, serve},
};

/// The scene that needs the MCP SDK.
pub const MCP: &str = "mcp_client_gets_a_verdict";
/// The scenes that run meanwhile have their lasting faults on the other nodes, and use those agents' quotas of Events.
const NODE: usize = 3;
const OTHER_NAMESPACE: &str = "hidden-team";
const LOOPBACK: &str = "listens-on-loopback";

/// One fault hits two namespaces on the same node, so the agent's finding names both.
pub fn viewer_sees_only_one_namespace(scene: &Scene) -> Result<()> {
    let api = &scene.cluster.api;
    let (inward, client) = start_inward(scene)?;
    api.apply(
        "",
        &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": OTHER_NAMESPACE}}),
    )?;
    let other = format!("/api/v1/namespaces/{OTHER_NAMESPACE}");
    let play = || {
        wait::until("the other namespace accepts pods", || {
            api.apply(OTHER_NAMESPACE, &pod("hidden-pod", NODE, &client))
        })?;
        let cart = start_cart(scene, &client)?;
        for pod in [&cart, &inward] {
            findings::event(scene, &pod.name, LOOPBACK)?;
        }
        let whole = scene.why(&inward)?;
        ensure!(whole.contains(OTHER_NAMESPACE), "{whole}");
        let answer = ask(scene, "deploy/cart")?;
        ensure!(
            answer.contains("/cart: fails")
                && answer.contains(LOOPBACK)
                && answer.contains("127.0.0.1:8080"),
            "{answer}"
        );

        let events = api.text(&scene.path("/events?fieldSelector=source%3Dtracer"))?;
        let seen = [
            answer,
            events,
            ask(scene, "svc/prices")?,
            ask(scene, "-o json")?,
        ]
        .concat();
        let hidden = api.get(&format!("{other}/pods/hidden-pod"))?;
        let addresses = elements(&hidden["status"]["podIPs"])
            .iter()
            .map(|of| text(&of["ip"]));
        for secret in addresses.chain(["hidden"]) {
            ensure!(!seen.contains(secret), "{secret} is in: {seen}");
        }
        for question in ["-A".to_owned(), format!("-n {OTHER_NAMESPACE}")] {
            let answer = ask(scene, &question);
            ensure!(answer.is_err(), "{answer:?}");
        }
        Ok(())
    };
    play().and(api.delete(&other))?;

    // An agent waits 30 s for an owner's name before it counts under `(unknown)`.
    // The Events took as long, so this check also covers the scenes that ran meanwhile.
    NODES
        .into_iter()
        .try_for_each(|node| scene.cluster.agent(node)?.knows_every_owner())
}

/// The agent updates its Event about a minute after the repair.
pub fn viewer_sees_that_a_fault_is_over(scene: &Scene) -> Result<()> {
    scene.start([server("repaired", NODE)])?;
    let (_, client) = start_inward(scene)?;
    findings::event(scene, &start_cart(scene, &client)?.name, LOOPBACK)?;
    scene.service(&service("prices", "repaired"), 1)?;
    wait::until("the fault is over", || {
        let answer: Value = serde_json::from_str(&ask(scene, "deploy/cart -o json")?)?;
        ensure!(
            answer["health"] == "unknown" && answer["findings"][0]["status"] == "over",
            "{answer:#}"
        );
        Ok(())
    })
}

/// The client is the official MCP SDK for Python. The checks are in `mcp_client.py`.
pub fn mcp_client_gets_a_verdict(scene: &Scene) -> Result<()> {
    let sdk = mcp_sdk::ensure()?;
    let empty = scene.service(&service("prices", "nobody"), 0)?;
    start_cart(scene, &calls(empty.tcp()))?;
    let mut python = scene.cluster.control_plane.command(sdk.python);
    python
        .args(["-c", include_str!("mcp_client.py")])
        .arg(scene.cluster.plugins())
        .args([&scene.namespace, "service-selects-no-pod"])
        .env("PYTHONPATH", sdk.folder);
    sh::quietly(&mut python)
}

/// Starts a server that listens only on loopback, behind the Service `prices`. Returns it, and the command of a client.
fn start_inward(scene: &Scene) -> Result<(Pod, String)> {
    let on_loopback = format!("{} --tcp 127.0.0.1:{TCP_PORT}", serve());
    let [inward] = scene.start([job("inward", NODE, &on_loopback)])?;
    scene.wait_for_log(&inward, "listening")?;
    let prices = scene.service(&service("prices", "inward"), 1)?;
    Ok((inward, calls(prices.tcp())))
}

/// Starts the Deployment `cart`, and gives the user `viewer` the role `view`.
fn start_cart(scene: &Scene, client: &str) -> Result<Pod> {
    scene.cluster.kubectl(&[
        "create",
        "rolebinding",
        "viewer",
        "--clusterrole=view",
        "--user=viewer",
        "-n",
        &scene.namespace,
    ])?;
    scene.apply(&deployment(&pod("cart", NODE, client), 1))?;
    Ok(scene.pods("cart", 1)?.remove(0))
}

/// Runs `kubectl tracer why` as the user `viewer`.
fn ask(scene: &Scene, question: &str) -> Result<String> {
    let mut plugin = scene.plugin(&["why", "--as=viewer", "-n", &scene.namespace]);
    sh::output(plugin.args(question.split(' ')).stdin(Stdio::null()))
}
