//! Pods and Services, as the kubelet and the controllers would create, change and delete them.

use std::net::{IpAddr, SocketAddr};
use std::process::{Command, Stdio};
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use tests::Netns;
use tests::cgroup::Cgroup;
use tests::crowd::HUB;
use tests::process::Reaped;

use super::server::ApiServer;

pub const NODE: &str = "lab";
pub const NAMESPACE: &str = "shop";
const PODS: &str = "/api/v1/namespaces/shop/pods";
const SERVICES: &str = "/api/v1/namespaces/shop/services";
const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices";
const TARGET_PORT: u16 = 8080;

/// Creates the node and the namespace.
pub fn prepare(api: &ApiServer) -> Result<()> {
    let namespace = json!({"metadata": {"name": NAMESPACE}});
    api.create("/api/v1/namespaces", &namespace)?;
    let status = json!({
        "addresses": [{"type": "InternalIP", "address": HUB}],
        "conditions": [{"type": "Ready", "status": "True"}],
    });
    let node = json!({"metadata": {"name": NODE}, "status": status});
    api.create("/api/v1/nodes", &node).map(drop)
}

/// A Pod object, and a process in the pod's cgroup and network namespace.
pub struct Pod {
    pub name: String,
    address: IpAddr,
    uid: String,
    // Before the cgroup, which must be empty when it is removed.
    _process: Reaped,
    _cgroup: Cgroup,
}

impl Pod {
    /// Takes it from `Pending` to ready. Its name is `APP-NUMBER`.
    pub fn start(
        api: &ApiServer,
        app: &str,
        number: usize,
        netns: &Netns,
        address: IpAddr,
    ) -> Result<Self> {
        let name = format!("{app}-{number}");
        let variables =
            (0..10).map(|n| json!({"name": format!("SETTING_{n}"), "value": "a value"}));
        let object = json!({
            "metadata": {"name": name, "labels": {"app": app}},
            "spec": {"nodeName": NODE, "containers": [{
                "name": "main", "image": "registry.test/shop:1", "env": variables.collect::<Value>(),
                "ports": [{"containerPort": TARGET_PORT}],
                "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}},
                "readinessProbe": {"httpGet": {"path": "/ready", "port": TARGET_PORT}},
            }]},
        });
        let stored = api.create(PODS, &object)?;
        let uid = stored["metadata"]["uid"].as_str().context("no uid")?;
        let container = uid.replace('-', "").repeat(2);
        let cgroup = Cgroup::make(&format!("kubepods/burstable/pod{uid}/{container}"));
        let mut sleep = Command::new("sleep");
        let process = Reaped(netns.run(|| sleep.arg("1d").stdin(Stdio::null()).spawn())?);
        cgroup.take_in(process.0.id());
        let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
        for (ready, condition) in [(false, "False"), (true, "True")] {
            let status = json!({"status": {
                "phase": "Running", "startTime": now, "hostIP": HUB, "hostIPs": [{"ip": HUB}],
                "podIP": address, "podIPs": [{"ip": address}],
                "conditions": [{"type": "Ready", "status": condition, "lastTransitionTime": now}],
                "containerStatuses": [{
                    "name": "main", "image": "registry.test/shop:1", "imageID": "", "restartCount": 0,
                    "containerID": format!("containerd://{container}"),
                    "ready": ready, "started": true, "state": {"running": {"startedAt": now}},
                }],
            }});
            api.patch(&format!("{PODS}/{name}/status"), &status)?;
        }
        Ok(Self {
            name,
            address,
            uid: uid.to_owned(),
            _process: process,
            _cgroup: cgroup,
        })
    }

    /// Marks it as terminating, ends its process, and deletes the object.
    pub fn delete(self, api: &ApiServer) -> Result<()> {
        let path = format!("{PODS}/{}", self.name);
        api.delete(&path)?;
        drop(self);
        api.delete(&format!("{path}?gracePeriodSeconds=0"))
    }
}

/// A Service for the pods with the label `app=NAME`, and its EndpointSlice.
pub struct Service {
    name: String,
    pub address: SocketAddr,
}

impl Service {
    pub fn create(api: &ApiServer, name: &str, pods: &[&Pod]) -> Result<Self> {
        let spec =
            json!({"selector": {"app": name}, "ports": [{"port": 80, "targetPort": TARGET_PORT}]});
        let stored = api.create(SERVICES, &json!({"metadata": {"name": name}, "spec": spec}))?;
        let address = stored["spec"]["clusterIP"].as_str().context("no address")?;
        let slice = json!({
            "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
            "addressType": "IPv4", "ports": [{"name": "", "port": TARGET_PORT}], "endpoints": endpoints(pods),
        });
        api.create(SLICES, &slice)?;
        Ok(Self {
            name: name.to_owned(),
            address: SocketAddr::new(address.parse()?, 80),
        })
    }

    pub fn set_endpoints(&self, api: &ApiServer, pods: &[&Pod]) -> Result<()> {
        let changes = json!({"endpoints": endpoints(pods)});
        api.patch(&format!("{SLICES}/{}", self.name), &changes)
    }

    pub fn delete(self, api: &ApiServer) -> Result<()> {
        api.delete(&format!("{SERVICES}/{}", self.name))?;
        api.delete(&format!("{SLICES}/{}", self.name))
    }

    /// The nftables rule that sends its calls to this pod.
    pub fn translation(&self, pod: &Pod) -> String {
        let (from, to) = (self.address.ip(), pod.address);
        format!("ip daddr {from} tcp dport 80 dnat ip to {to}:{TARGET_PORT}")
    }
}

fn endpoints(pods: &[&Pod]) -> Value {
    let endpoint = |pod: &&Pod| {
        json!({
            "addresses": [pod.address], "nodeName": NODE, "conditions": {"ready": true},
            "targetRef": {"kind": "Pod", "namespace": NAMESPACE, "name": pod.name, "uid": pod.uid},
        })
    };
    pods.iter().map(endpoint).collect()
}
