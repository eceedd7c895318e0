//! The clients in four languages, which call the servers until they are stopped.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{pods::Pods, servers};
use crate::api::text;

/// A pod that reports its calls.
pub struct Client {
    pub name: &'static str,
    node: usize,
    command: &'static str,
    /// How many kinds of call it makes.
    pub habits: usize,
}

pub const CLIENTS: &[Client] = &[
    Client {
        name: "python",
        command: "python3 /files/client.py",
        node: 1,
        habits: 7,
    },
    Client {
        name: "node",
        command: "node /files/client.js",
        node: 2,
        habits: 7,
    },
    Client {
        name: "go",
        command: "$COMPILED/client",
        node: 2,
        habits: 5,
    },
    Client {
        name: "java",
        command: "/usr/lib/jvm/default-java/bin/java -cp $COMPILED Client",
        node: 3,
        habits: 5,
    },
];

/// Returns when each client has made a call.
pub fn start(pods: &Pods) -> Result<()> {
    let scene = pods.scene;
    let address = |name| servers::pod(pods, name).map(|pod| pod.addresses.0[0].to_string());
    let is_dual = scene.cluster.layout.families().len() > 1;
    let variables = format!(
        "export REDIS_POD={} POSTGRES_POD={} COMPILED={} DUAL_STACK={is_dual}",
        address("redis")?,
        address("postgres")?,
        pods.programs.clients
    );
    for client in CLIENTS {
        let mut pod = pods.pod(
            client.name,
            client.node,
            &format!("{variables}\nexec {}", client.command),
        );
        if client.name == "node" {
            resolve_through_cache(pods, &mut pod)?;
        }
        scene.apply(&pod)?;
    }
    let mut clients = CLIENTS.iter();
    clients.try_for_each(|client| {
        pods.wait(&format!("the {} client calls", client.name), || {
            let log = scene.log_tail(client.name, 10)?;
            ensure!(log.contains("calls "), "its log is {log:?}");
            Ok(())
        })
    })
}

/// Makes a pod ask the application's own CoreDNS, with the search path that the kubelet would set.
fn resolve_through_cache(pods: &Pods, pod: &mut Value) -> Result<()> {
    let scene = pods.scene;
    let cache = scene.cluster.api.get(&scene.path("/services/coredns"))?;
    pod["spec"]["dnsPolicy"] = "None".into();
    pod["spec"]["dnsConfig"] = json!({
        "nameservers": [text(&cache["spec"]["clusterIP"])],
        "searches": [format!("{}.svc.cluster.local", scene.namespace), "svc.cluster.local", "cluster.local"],
        "options": [{"name": "ndots", "value": "5"}],
    });
    Ok(())
}

/// Ends the clients in the middle of their long polls and blocking reads.
pub fn stop(pods: &Pods) -> Result<()> {
    let scene = pods.scene;
    for client in CLIENTS {
        let path = scene.path(&format!("/pods/{}", client.name));
        scene.cluster.api.delete(&path)?;
    }
    let mut clients = CLIENTS.iter();
    clients.try_for_each(|client| pods.wait_until_ready(client.name, 0))
}
