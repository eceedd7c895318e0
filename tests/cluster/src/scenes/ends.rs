//! Calls that have a node, the API server or an outside host at one end, and objects that are not as they are meant to be.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{
    api::{elements, text},
    ends::{
        cell::{Called, Cell, Fault, Policy, Role},
        play::Player,
    },
    grade::Grade,
    layout::CONTROL_PLANE,
    objects::{daemonset, pod, server, service},
    pki,
    places::cell::PodNetwork,
    scene::Scene,
    wait,
    workload::{TCP_PORT, calls, keeps_connecting, steady::Traffic},
};

/// Three cells of the grid of ends.
pub fn servers_on_a_node_and_outside_are_named(scene: &Scene) -> Result<()> {
    let layout = scene.cluster.layout;
    let routes = [
        (Called::ClusterIp, Role::Process, Fault::Stopped),
        (Called::NodePort, Role::HostPod, Fault::OtherPort),
        (Called::Direct, Role::Outside, Fault::Loopback),
    ];
    let cell = |(number, (called, server, fault))| Cell {
        number,
        network: PodNetwork::of(layout),
        caller: Role::Pod,
        called,
        server,
        traffic: Traffic::Connects,
        family: layout.primary(),
        policy: Policy::Cluster,
        client_node: 1,
        server_node: 2,
        fault,
    };
    let cells: Vec<Cell> = routes
        .into_iter()
        .enumerate()
        .map(cell)
        .filter(Cell::is_possible)
        .collect();
    let player = Player {
        scene,
        together: cells.len(),
        after: Duration::ZERO,
        // Other scenes use up the agents' requests to the API server.
        retries: 20,
        folder: None,
    };
    for (cell, outcome) in player.play(&cells) {
        ensure!(
            outcome.grade == Grade::Named,
            "{}",
            outcome.entry(&cell.name())
        );
    }
    Ok(())
}

/// A firewall on the control plane drops the calls of one pod, which it knows by their source ports.
pub fn api_server_that_does_not_answer_is_named(scene: &Scene) -> Result<()> {
    let (family, machine) = (scene.cluster.layout.primary(), &scene.cluster.control_plane);
    let rule = format!(
        "table inet wall {{ chain calls {{ type filter hook input priority 0; ip saddr != {own} tcp sport 21000-21400 tcp dport {} drop; }}; }}\n",
        pki::PORT,
        own = crate::layout::Family::V4.machine(CONTROL_PLANE),
    );
    ensure!(
        family == crate::layout::Family::V4,
        crate::scene::Skipped("its rule is for IPv4")
    );
    machine.feed(&["nft", "-f", "-"], &rule)?;
    // kube-proxy does not masquerade these calls, and the network plugin keeps their ports.
    let mut client = pod(
        "client",
        1,
        &keeps_connecting((family.api_service().parse::<std::net::IpAddr>()?, 443).into()),
    );
    client["spec"]["securityContext"] =
        json!({"sysctls": [{"name": "net.ipv4.ip_local_port_range", "value": "21000 21400"}]});
    let source = family.machine(1).to_string();
    let named = (scene.start([client])).and_then(|_| {
        scene.expect(
            "client",
            "outside-server-silent",
            &["The API server does not answer", &source],
        )
    });
    named.and(machine.shell("nft delete table inet wall").map(drop))
}

/// The real API server fails to call the webhook, and its error is the truth.
pub fn webhook_with_a_wrong_port_is_named(scene: &Scene) -> Result<()> {
    scene.server(2)?;
    let namespace = &scene.namespace;
    let hook = json!({
        "name": "check.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 2,
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
        "objectSelector": {"matchLabels": {"checked": "yes"}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE", "UPDATE"], "resources": ["configmaps"]}],
        "clientConfig": {"service": {"namespace": namespace, "name": "server", "port": 9443}},
    });
    let api = &scene.cluster.api;
    api.apply("", &json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": namespace}, "webhooks": [hook],
    }))?;
    let named = wait::until("the webhook fails, and is named", || {
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "labels": {"checked": "yes"}}});
        let error = scene.apply(&object).err().map(|error| format!("{error:#}"));
        ensure!(
            error
                .as_ref()
                .is_some_and(|error| error.contains("failed calling webhook")),
            "{error:?}"
        );
        let verdict = scene.verdict(&["svc/server", "-n", namespace])?;
        let first = &verdict["findings"][0];
        let words = format!("ValidatingWebhookConfiguration {namespace} names port 9443");
        ensure!(
            first["cause"] == "service-port-missing" && text(&first["headline"]).contains(&words),
            "{:#}",
            verdict["sentences"]
        );
        scene.save("ends-webhook-port", &["svc/server", "-n", namespace])
    });
    named.and(api.delete(&format!(
        "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/{namespace}"
    )))
}

/// The template and the selector get a new label, and the strategy `OnDelete` keeps the old pod.
pub fn outdated_pod_is_named(scene: &Scene) -> Result<()> {
    let mut workload = daemonset(&server("server", 2));
    workload["spec"]["updateStrategy"] = json!({"type": "OnDelete"});
    workload["spec"]["template"]["spec"]["nodeName"] = "node2".into();
    scene.apply(&workload)?;
    let old = scene.pods("server", 1)?.remove(0);
    workload["spec"]["template"]["metadata"]["labels"]["tier"] = "back".into();
    scene.apply(&workload)?;
    let mut object = service("server", "server");
    object["spec"]["selector"]["tier"] = "back".into();
    let address = scene.service(&object, 0)?.0[0];
    scene.apply(&pod("client", 1, &calls((address, TCP_PORT).into())))?;
    wait::until("the pod is called outdated", || {
        let verdict = scene.verdict(&[&scene.qualified("client")])?;
        let mut lines = elements(&verdict["findings"][0]["state"])
            .iter()
            .map(|state| text(&state["text"]));
        let words = format!("{} is outdated: it lacks the label tier=back", old.name);
        ensure!(
            lines.any(|line| line.contains(&words)),
            "{:#}",
            verdict["sentences"]
        );
        scene.save("ends-outdated-pod", &[&scene.qualified("client")])
    })
}
