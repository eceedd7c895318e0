//! The cluster of the end-to-end tests: node `lab`, the objects around it, and its kubeconfig.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};

use crate::{NODE, large, server::StandinApiserver};

/// Long before any test.
pub const LONG_AGO: &str = "2026-01-02T03:04:05Z";
/// The bearer token of [`kubeconfig`]. It must not appear in any output.
pub const TOKEN: &str = "token-that-nobody-may-see";

/// Writes a kubeconfig for a server at an address.
pub fn kubeconfig(folder: &Path, address: SocketAddr) -> PathBuf {
    let cluster = json!({"server": format!("http://{address}")});
    kubeconfig_of(folder, &cluster, &json!({"token": TOKEN}))
}

/// Writes a kubeconfig with this cluster and this user.
pub fn kubeconfig_of(folder: &Path, cluster: &Value, user: &Value) -> PathBuf {
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "lab",
        "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab"}}],
        "clusters": [{"name": "lab", "cluster": cluster}],
        "users": [{"name": "lab", "user": user}],
    });
    let path = folder.join("kubeconfig");
    fs::write(&path, config.to_string()).expect("file can be written");
    path
}

impl StandinApiserver {
    /// Writes a kubeconfig for this server, over plain HTTP.
    pub fn kubeconfig(&self, folder: &Path) -> PathBuf {
        kubeconfig(folder, self.address)
    }

    /// Creates or replaces a running pod of node `lab`.
    pub fn apply_pod(&self, name: &str, uid: &str, address: &str) {
        self.apply_pod_with(name, uid, &[address], json!({}));
    }

    /// Like [`Self::apply_pod`], for a pod on the host's network, with the node's address.
    pub fn apply_host_pod(&self, name: &str, uid: &str) {
        let spec = json!({"hostNetwork": true});
        self.apply_pod_with(name, uid, &[NODE], spec);
    }

    fn apply_pod_with(&self, name: &str, uid: &str, addresses: &[&str], mut spec: Value) {
        let all: Vec<Value> = addresses.iter().map(|ip| json!({"ip": ip})).collect();
        spec["nodeName"] = "lab".into();
        spec["containers"] = json!([{"name": "main", "image": "i"}]);
        let pod = json!({
            "metadata": {
                "name": name, "namespace": "shop",
                "creationTimestamp": "2026-01-02T03:04:05Z", "labels": {"app": name},
                "annotations": {"long": "x".repeat(2000)},
                "managedFields": [{"manager": "kubelet", "fieldsV1": {"f:status": {"f:phase": {}}}}],
            },
            "spec": spec,
            "status": {"phase": "Running", "podIP": addresses.first(), "podIPs": all, "hostIP": NODE},
        });
        self.apply("pods", uid, pod);
    }

    /// Creates or replaces a node with this address.
    pub fn apply_node(&self, name: &str, address: &str) {
        self.apply_node_with(name, address, "10.7.0.0/24");
    }

    /// Like [`Self::apply_node`], with an address range for the node's pods.
    pub fn apply_node_with(&self, name: &str, address: &str, range: &str) {
        let node = json!({
            "metadata": {"name": name},
            "spec": {"podCIDR": range, "podCIDRs": [range]},
            "status": {"addresses": [
                {"type": "InternalIP", "address": address}, {"type": "Hostname", "address": name},
            ]},
        });
        self.apply("nodes", name, node);
    }

    /// Adds running pods of a realistic size to node `lab`. Watches do not see them.
    pub fn apply_large_pods(&self, count: usize) {
        self.add("pods", (0..count).map(large::pod));
    }

    /// Creates or replaces a Service of namespace `shop`, with this creation time.
    pub fn apply_service(&self, name: &str, address: &str, since: &str) {
        let service = json!({
            "metadata": {"name": name, "namespace": "shop", "creationTimestamp": since},
            "spec": {"clusterIP": address, "clusterIPs": [address], "type": "ClusterIP",
                     "ports": [{"port": 80, "protocol": "TCP"}]},
            "status": {"loadBalancer": {}},
        });
        self.apply("services", name, service);
    }

    /// The endpoints of a Service: names and addresses of pods on node `node-2`. Unchanged since this time.
    pub fn apply_endpoints(&self, service: &str, since: &str, pods: &[(&str, &str)], ready: bool) {
        let endpoints: Vec<Value> = pods
            .iter()
            .map(|(name, address)| {
                json!({"addresses": [address], "conditions": {"ready": ready}, "nodeName": "node-2",
                       "targetRef": {"kind": "Pod", "namespace": "shop", "name": name}})
            })
            .collect();
        let slice = json!({
            "metadata": {
                "name": format!("{service}-abcde"), "namespace": "shop",
                "labels": {"kubernetes.io/service-name": service},
                "managedFields": [{"manager": "kube-controller-manager", "time": since}],
            },
            "addressType": "IPv4", "endpoints": endpoints, "ports": [{"port": 8080}],
        });
        self.apply("endpointslices", service, slice);
    }

    /// A NetworkPolicy of namespace `shop`, unchanged since this time.
    pub fn apply_policy(&self, name: &str, since: &str, spec: &Value) {
        let policy = json!({
            "metadata": {"name": name, "namespace": "shop", "creationTimestamp": since,
                         "managedFields": [{"manager": "kubectl", "time": since}]},
            "spec": spec,
        });
        self.apply("networkpolicies", name, policy);
    }

    /// A pod of another node that has had its network since this time.
    pub fn apply_remote_pod(&self, name: &str, node: &str, address: &str, since: &str) {
        let pod = json!({
            "metadata": {"name": name, "namespace": "shop", "creationTimestamp": since},
            "spec": {"nodeName": node, "containers": [{"name": "main", "image": "i"}]},
            "status": {
                "phase": "Running", "podIP": address, "podIPs": [{"ip": address}],
                "conditions": [{"type": "PodReadyToStartContainers", "status": "True", "lastTransitionTime": since}],
            },
        });
        self.apply("pods", name, pod);
    }
}
