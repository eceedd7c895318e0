//! Names that do not resolve, with real CoreDNS and the chart's default capabilities.

use anyhow::Result;
use serde_json::Value;

use super::findings::expect;
use crate::{
    objects::{pod, service},
    scene::Scene,
    workload::{connects, repeated},
};

const NODE: usize = 2;

/// A pod that looks up a name every second.
fn client(name: &str, asked: &str) -> Value {
    pod(name, NODE, &repeated(&connects(format!("{asked}:80"), 1)))
}

pub fn names_that_do_not_resolve_are_explained(scene: &Scene) -> Result<()> {
    let mut headless = service("brokers", "nobody");
    headless["spec"]["clusterIP"] = "None".into();
    scene.apply(&headless)?;
    scene.apply(&service("inventory", "nobody"))?;
    let mut on_host = client("on-host", "kubernetes.default.svc.cluster.local");
    on_host["spec"]["hostNetwork"] = true.into();
    for client in [
        client("headless", "brokers"),
        client("namespace", "kube-dns"),
        client("typo", "inventroy"),
        client("domain", "kubernetes.default.svc.corp.local"),
        client("unsearched", "inventory."),
        on_host,
    ] {
        scene.apply(&client)?;
    }
    let expected = [
        ("namespace", "service-in-other-namespace"),
        ("typo", "service-name-misspelled"),
        ("domain", "wrong-cluster-domain"),
        ("unsearched", "search-list-unused"),
        ("on-host", "resolver-outside-cluster"),
        ("headless", "headless-service-not-ready"),
    ];
    expect(scene, NODE, &expected, "names")
}
