//! The plugin reads what the kubelet and the controllers report about the objects on a failing path.

use anyhow::Result;
use serde_json::json;

use crate::{
    objects::{idle, pod, server, service},
    scene::Scene,
    wait,
    workload::{calls, connects, keeps_connecting},
};

pub fn probes_changes_and_a_dead_kube_proxy_are_named(scene: &Scene) -> Result<()> {
    let [_, _, client] = scene.start([server("old", 3), server("new", 3), idle("client", 3)])?;
    let mut killed = idle("killed", 2);
    killed["spec"]["restartPolicy"] = "Always".into();
    killed["spec"]["containers"][0]["livenessProbe"] = json!({
        "exec": {"command": ["sh", "-c", "echo no database; exit 1"]},
        "periodSeconds": 2, "timeoutSeconds": 20, "failureThreshold": 1,
    });
    scene.apply(&killed)?;
    let stale = scene.service(&service("stale", "old"), 1)?.tcp();
    let edited = scene.service(&service("edited", "new"), 1)?.tcp();
    wait::until("node3 has both Services", || {
        [stale, edited].into_iter().try_for_each(|to| {
            scene
                .run(&client, &connects(to, 1))?
                .expect("established", 1)
        })
    })?;
    scene.start([pod("caller", 1, &calls(edited))])?;

    let node = scene.cluster.node(3);
    node.kill_daemon("kube-proxy")?;
    let played = (|| {
        scene.apply(&service("stale", "new"))?;
        scene.cluster.api.delete(&scene.path("/pods/old"))?;
        scene.expect(
            "killed",
            "probe-kills-container",
            &["liveness probe", "(\"no database\")"],
        )?;
        scene.start([pod("misled", 3, &keeps_connecting(stale))])?;
        scene.apply(&service("edited", "nobody"))?;
        scene.expect(
            "misled",
            "stale-service-rule",
            &["kube-proxy does not run on node node3"],
        )?;
        // The calls may fail in the same second as the change, so the verdict need not contain "after".
        let change = format!("Service {} was changed", scene.qualified("edited"));
        scene.expect("caller", "service-selects-no-pod", &[&change])
    })();
    node.revive_daemon("kube-proxy")?;
    played
}
