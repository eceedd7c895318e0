//! Verdicts, Events and timelines while several things fail at once on one node.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::findings;
use crate::{
    api::{elements, text},
    objects::{pod, service},
    scene::{Pod, Scene},
    wait,
    workload::{TCP_PORT, connects, lookups},
};

const NODE: usize = 2;

/// Each client, the cause of its failures, and what its headline names.
const FAULTS: [(&str, &str, &str); 6] = [
    ("cart", "service-selects-no-pod", "/payments"),
    ("front", "service-selects-no-pod", "/catalog"),
    ("report", "service-selects-no-pod", "/archive"),
    ("batch", "network-policy", "/no-calls"),
    ("mailer", "network-policy", "/no-lookups"),
    ("checkout", "wrong-target-port", "port 8000"),
];

/// Six faults give six findings. Each pod's verdict shows only its own fault, and a repaired fault is in the past tense.
pub fn six_faults_are_told_apart(scene: &Scene) -> Result<()> {
    let (_, server) = scene.server(NODE)?;
    let empty = |name| scene.service(&service(name, "nobody"), 0);
    let mut wrong_port = service("prices", "server");
    wrong_port["spec"]["ports"] = json!([{"port": TCP_PORT, "targetPort": 8000}]);
    let calls = |to| format!("{} --timeout 1", connects(to, 1));
    let clients = [
        calls(empty("payments")?.tcp()),
        calls(empty("catalog")?.tcp()),
        lookups(empty("archive")?.dns(), "ok.test", 1),
        calls(server.tcp()),
        lookups(server.dns(), "ok.test", 1),
        calls(scene.service(&wrong_port, 1)?.tcp()),
    ];
    let pods: [Pod; 6] = scene.start(std::array::from_fn(|n| {
        let repeated = format!("for _ in $(seq 600); do {}; sleep 1; done", clients[n]);
        pod(FAULTS[n].0, NODE, &repeated)
    }))?;
    // The policies are created after their pods.
    for (name, app) in [("no-calls", "batch"), ("no-lookups", "mailer")] {
        scene.policy(name, app, json!({"policyTypes": ["Egress"]}))?;
    }

    wait::until("the node has one finding for each pod", || {
        let verdict = scene.verdict_on(NODE, &[])?;
        FAULTS.iter().try_for_each(|(pod, cause, named)| {
            let pod = json!(scene.qualified(pod));
            let findings = elements(&verdict["findings"]).iter();
            let own: Vec<&Value> = findings
                .filter(|of| elements(&of["pods"]).contains(&pod))
                .collect();
            let is_right = matches!(own[..], [only] if only["cause"] == *cause
                && only["pods"] == json!([pod])
                && text(&only["headline"]).contains(named));
            ensure!(is_right, "{pod} has {}", json!(own));
            Ok(())
        })
    })?;
    scene.save_node("six-faults", NODE)?;
    for (pod, cause, named) in FAULTS {
        check_pod(scene, pod, cause, named)?;
    }

    scene.service(&service("payments", "server"), 1)?;
    scene.wait_for_log(&pods[0], "established")?;
    wait::until("the repaired fault is in the past tense", || {
        let verdict = scene.verdict_on(NODE, &[&scene.qualified(&pods[0].name)])?;
        let headline = text(&verdict["findings"][0]["headline"]);
        ensure!(headline.ends_with("/payments matched no pod"), "{verdict}");
        Ok(())
    })
}

/// Checks that the pod's Event has the cause, and that neither the Event nor the pod's timeline names another client.
fn check_pod(scene: &Scene, pod: &str, cause: &str, named: &str) -> Result<()> {
    let message = findings::event(scene, pod, cause)?;
    let (headline, _) = message.split_once(": ").unwrap_or_default();
    ensure!(headline.contains(named), "{message}");
    let timeline = scene.verdict_on(NODE, &[&scene.qualified(pod), "--since", "10m"])?;
    let entries = elements(&timeline["entries"]);
    ensure!(
        entries.iter().any(|entry| entry["cause"] == cause),
        "{timeline}"
    );
    // Until the API server has named their policies, two pods with the same server share one finding.
    let own = entries.iter().filter(|of| of["cause"] != "firewall-rule");
    let sentences = own.map(|entry| text(&entry["sentence"]));
    for sentence in sentences.chain([&*message]) {
        let mut others = FAULTS.iter().filter(|(other, ..)| *other != pod);
        let other = others.find(|(other, ..)| sentence.contains(&scene.qualified(other)));
        ensure!(other.is_none(), "{pod} is shown: {sentence}");
    }
    Ok(())
}
