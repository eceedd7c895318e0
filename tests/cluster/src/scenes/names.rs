//! Names that do not resolve, with real CoreDNS and the chart's default capabilities.

use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};

use super::{
    findings::{Expected, expect},
    healthy::{
        pods::{FILES, Pods},
        programs,
    },
};
use crate::{
    objects::{job, pod, service},
    scene::{Scene, Skipped},
    wait,
    workload::connects,
};

const NODE: usize = 2;
/// The scene that needs the real programs.
pub const REAL_PROGRAMS: &str = "go_and_java_fail_as_often_as_counted";

/// A pod that looks up a name every second.
fn client(name: &str, asked: &str) -> Value {
    let call = connects(format!("{asked}:80"), 1);
    pod(
        name,
        NODE,
        &format!("for _ in $(seq 600); do {call}; sleep 1; done"),
    )
}

pub fn names_that_do_not_resolve_are_explained(scene: &Scene) -> Result<()> {
    let mut headless = service("brokers", "nobody");
    headless["spec"]["clusterIP"] = "None".into();
    scene.apply(&headless)?;
    scene.apply(&service("inventory", "nobody"))?;
    let ignorant = "echo '. { \n template ANY ANY { \n rcode NXDOMAIN \n } \n }' > /tmp/Corefile; exec coredns -conf /tmp/Corefile";
    let [ignorant] = scene.start([job("ignorant", NODE, ignorant)])?;
    scene.wait_for_log(&ignorant, "CoreDNS")?;

    let api = "kubernetes.default.svc.cluster.local";
    let mut on_host = client("on-host", api);
    on_host["spec"]["hostNetwork"] = true.into();
    let mut unknown = client("unknown", api);
    unknown["spec"]["dnsPolicy"] = "None".into();
    unknown["spec"]["dnsConfig"] = json!({
        "nameservers": [ignorant.addresses.0[0]], "searches": ["svc.cluster.local"],
    });
    for client in [
        client("headless", "brokers"),
        client("namespace", "kube-dns"),
        client("typo", "inventroy"),
        client("domain", "kubernetes.default.svc.corp.local"),
        client("unsearched", "inventory."),
        on_host,
        unknown,
    ] {
        scene.apply(&client)?;
    }
    let inventory = format!("use \"inventory.{}.svc.cluster.local\"", scene.namespace);
    let expected: [Expected; 7] = [
        (
            "namespace",
            "service-in-other-namespace",
            &["use \"kube-dns.kube-system.svc.cluster.local\""],
        ),
        (
            "typo",
            "service-name-misspelled",
            &["\"inventroy\"", &inventory],
        ),
        (
            "domain",
            "wrong-cluster-domain",
            &["domain is cluster.local"],
        ),
        ("unsearched", "search-list-unused", &[&inventory]),
        (
            "on-host",
            "resolver-outside-cluster",
            &["ClusterFirstWithHostNet"],
        ),
        (
            "headless",
            "headless-service-not-ready",
            &["/brokers has no ready pod"],
        ),
        (
            "unknown",
            "service-unknown-to-dns",
            &["Service default/kubernetes"],
        ),
    ];
    expect(scene, NODE, &expected, "names")
}

/// Java uses the C library's resolver. Go has its own.
pub fn go_and_java_fail_as_often_as_counted(scene: &Scene) -> Result<()> {
    let Some(programs) = programs::ensure()? else {
        bail!(Skipped(programs::UNAVAILABLE));
    };
    scene.apply(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": FILES}}))?;
    let pods = Pods { scene, programs };
    let compiled = &pods.programs.clients;
    let names = "kubernetes.default kubernetes kubernetes.default.svc.cluster.local api.example kube-dns.kube-system gone.example.";
    let commands = [
        ("go", format!("{compiled}/client")),
        (
            "java",
            format!("/usr/lib/jvm/default-java/bin/java -cp {compiled} Client"),
        ),
    ];
    let started = scene.start(commands.map(|(name, command)| {
        let mut pod = pods.pod(
            name,
            1,
            &format!("{command} {names}; exec sleep 2147483647"),
        );
        pod["spec"]["terminationGracePeriodSeconds"] = 0.into();
        pod
    }))?;
    for pod in started {
        scene.wait_for_log(&pod, "failed 3.")?;
        wait::until("the agent has counted the failed lookups", || {
            let labels = [("namespace", &*scene.namespace), ("pod", &pod.name)];
            let counted = scene
                .cluster
                .agent(pod.node)?
                .metrics()?
                .count("tracer_pod_dns_unresolved_total", &labels);
            ensure!(counted == 3, "{} has {counted}", pod.name);
            Ok(())
        })?;
    }
    Ok(())
}
