//! Builders of the objects that most scenes need. They return plain JSON, so a scene can change any field.

use serde_json::{Value, json};

use super::{
    image,
    layout::node_name,
    workload::{self, DNS_PORT, TCP_PORT},
};

/// A pod on a node, with the label `app=NAME`. It runs a shell command once, and ends with it.
pub fn job(name: &str, node: usize, command: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}},
        "spec": {
            "nodeName": node_name(node), "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 0, "automountServiceAccountToken": false,
            "containers": [{
                "name": "main", "image": image::WORKLOAD, "imagePullPolicy": "Never", "command": ["sh", "-c", command],
                // Without a CPU request, the pod would get almost no CPU time beside a busy pod that has one.
                "resources": {"requests": {"cpu": "20m"}},
            }],
        },
    })
}

/// Like [`job`], but the pod keeps running after the command.
pub fn pod(name: &str, node: usize, command: &str) -> Value {
    job(name, node, &format!("{command}\nexec sleep 2147483647"))
}

/// A pod that waits for commands.
pub fn idle(name: &str, node: usize) -> Value {
    pod(name, node, "")
}

/// A pod with a DNS server and a TCP server.
pub fn server(name: &str, node: usize) -> Value {
    job(name, node, &workload::serve())
}

/// A Service in all address families for the pods with the label `app=APP`, with both ports of [`server`].
pub fn service(name: &str, app: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": {
        "selector": {"app": app}, "ipFamilyPolicy": "PreferDualStack",
        "ports": [
            {"name": "dns", "protocol": "UDP", "port": DNS_PORT},
            {"name": "tcp", "protocol": "TCP", "port": TCP_PORT},
        ],
    }})
}

/// A Deployment of such pods, on the pod's node.
pub fn deployment(pod: &Value, replicas: usize) -> Value {
    let mut deployment = controller("Deployment", pod);
    deployment["spec"]["replicas"] = replicas.into();
    deployment
}

/// A DaemonSet of such pods, on all nodes.
pub fn daemonset(pod: &Value) -> Value {
    let mut daemonset = controller("DaemonSet", pod);
    daemonset["spec"]["template"]["spec"]["nodeName"] = "".into();
    daemonset
}

fn controller(kind: &str, pod: &Value) -> Value {
    let (name, labels) = (&pod["metadata"]["name"], &pod["metadata"]["labels"]);
    let mut spec = pod["spec"].clone();
    spec["restartPolicy"] = "Always".into();
    json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": {
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": spec},
    }})
}

/// A NetworkPolicy for the pods with the label `app=APP`. `spec` has the rest: `policyTypes`, `ingress`, `egress`.
pub fn policy(name: &str, app: &str, mut spec: Value) -> Value {
    spec["podSelector"] = json!({"matchLabels": {"app": app}});
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": name}, "spec": spec})
}
