//! Nodes and pods as large as those of a real cluster. The same fields are random, so that they compress equally well.

use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::Ipv4Addr;

use serde_json::{Value, json};

use crate::NODE;

/// A kubelet reports at most this many images.
const IMAGES: usize = 50;

/// Always the same digits for the same `seed`.
fn hex(seed: impl Hash, digits: usize) -> String {
    let mut text = String::new();
    for part in 0.. {
        let mut hasher = DefaultHasher::new();
        (&seed, part).hash(&mut hasher);
        write!(text, "{:016x}", hasher.finish()).expect("a String takes every text");
        if text.len() >= digits {
            break;
        }
    }
    text.truncate(digits);
    text
}

fn uid(seed: impl Hash) -> String {
    let digits = hex(seed, 32);
    let parts = [
        &digits[..8],
        &digits[8..12],
        &digits[12..16],
        &digits[16..20],
        &digits[20..],
    ];
    parts.join("-")
}

fn image(n: usize) -> (String, String) {
    let name = format!("registry.example.com/team-{}/service-{n}", n % 12);
    let digest = format!("{name}@sha256:{}", hex(("image", n), 64));
    (digest, format!("{name}:v1.{}.{}", n % 7, n % 31))
}

/// The API server's record of the fields that a manager has written.
fn managed_fields(manager: &str, fields: &[&str]) -> Value {
    let each = fields.iter().map(|field| {
        let below = json!({".": {}, "f:type": {}, "f:status": {}, "f:lastTransitionTime": {}, "f:reason": {}, "f:message": {}});
        (format!("k:{{\"type\":\"{field}\"}}"), below)
    });
    let each: serde_json::Map<String, Value> = each.collect();
    json!({
        "manager": manager, "operation": "Update", "apiVersion": "v1", "time": "2026-01-02T03:04:05Z",
        "fieldsType": "FieldsV1", "fieldsV1": {"f:status": {"f:conditions": each}}, "subresource": "status",
    })
}

/// Node number `n`, counted from 1, with the address 10.128.0.0 + `n`.
pub fn node(n: usize) -> Value {
    let address = Ipv4Addr::from_bits(Ipv4Addr::new(10, 128, 0, 0).to_bits() + n as u32);
    let name = format!(
        "ip-{}.eu-central-1.compute.internal",
        address.to_string().replace('.', "-")
    );
    let range = format!("10.{}.{}.0/24", n / 256, n % 256);
    let images: Vec<Value> = (0..IMAGES)
        .map(|i| {
            let (digest, tag) = image((n * 7 + i * 13) % 200);
            json!({"names": [digest, tag], "sizeBytes": 10_000_000 + (n * 31 + i) * 7919 % 90_000_000})
        })
        .collect();
    let types = [
        "MemoryPressure",
        "DiskPressure",
        "PIDPressure",
        "Ready",
        "KernelDeadlock",
        "ReadonlyFilesystem",
    ];
    let conditions = types.map(|kind| {
        json!({
            "type": kind, "status": if kind == "Ready" { "True" } else { "False" },
            "lastHeartbeatTime": "2026-01-02T03:04:05Z", "lastTransitionTime": "2026-01-01T00:00:00Z",
            "reason": format!("KubeletHasNo{kind}"), "message": format!("kubelet reports no {kind}"),
        })
    });
    let volumes: Vec<Value> = (0..15)
        .map(|i| {
            let volume = hex(("volume", n, i), 17);
            let name = format!("kubernetes.io/csi/ebs.csi.aws.com^vol-{volume}");
            json!({"name": name, "devicePath": format!("/dev/disk/by-id/virtio-vol-{volume}")})
        })
        .collect();
    let capacity = json!({"cpu": "16", "memory": format!("{}Ki", 65_000_000 + n * 4), "pods": "110",
                          "ephemeral-storage": "209702892Ki", "hugepages-1Gi": "0", "hugepages-2Mi": "0"});
    json!({
        "metadata": {
            "name": name, "uid": uid(("node", n)), "creationTimestamp": "2026-01-01T00:00:00Z",
            "resourceVersion": (1_000_000 + n * 37).to_string(),
            "labels": {
                "kubernetes.io/hostname": name, "kubernetes.io/arch": "amd64", "kubernetes.io/os": "linux",
                "node.kubernetes.io/instance-type": "m6i.4xlarge", "topology.kubernetes.io/region": "eu-central-1",
                "topology.kubernetes.io/zone": format!("eu-central-1{}", ['a', 'b', 'c'][n % 3]),
            },
            "annotations": {
                "volumes.kubernetes.io/controller-managed-attach-detach": "true",
                "csi.volume.kubernetes.io/nodeid": json!({"ebs.csi.aws.com": format!("i-{}", hex(("instance", n), 17))}).to_string(),
            },
            "managedFields": [managed_fields("kubelet", &types), managed_fields("node-problem-detector", &types[4..])],
        },
        "spec": {"podCIDR": range, "podCIDRs": [range], "providerID": format!("aws:///eu-central-1a/i-{}", hex(("instance", n), 17))},
        "status": {
            "addresses": [{"type": "InternalIP", "address": address}, {"type": "Hostname", "address": name}],
            "volumesAttached": volumes,
            "capacity": capacity, "allocatable": capacity, "conditions": conditions, "images": images,
            "nodeInfo": {
                "machineID": hex(("machine", n), 32), "systemUUID": uid(("system", n)), "bootID": uid(("boot", n)),
                "kernelVersion": "6.1.115-126.197.amzn2023.x86_64", "osImage": "Amazon Linux 2023.6.20241111",
                "containerRuntimeVersion": "containerd://1.7.23", "kubeletVersion": "v1.31.2-eks-94953ac",
                "operatingSystem": "linux", "architecture": "amd64",
            },
        },
    })
}

/// Pod number `n` of node `lab`.
pub fn pod(n: usize) -> Value {
    let service = n * 3 % 200;
    let (digest, tag) = image(service);
    let name = format!(
        "service-{service}-{}-{}",
        hex(("set", service), 10),
        hex(("pod", n), 5)
    );
    let address = format!("10.9.0.{}", n % 250 + 1);
    let env: Vec<Value> = (0..36)
        .map(|i| json!({"name": format!("SERVICE_{service}_SETTING_{i}"), "value": hex(("setting", service, i), 24)}))
        .collect();
    let container = |name: &str| {
        json!({
            "name": name, "image": tag, "env": env, "imagePullPolicy": "IfNotPresent",
            "resources": {"requests": {"cpu": "250m", "memory": "512Mi"}, "limits": {"memory": "512Mi"}},
            "readinessProbe": {"httpGet": {"path": "/ready", "port": 8080, "scheme": "HTTP"}, "periodSeconds": 10},
            "volumeMounts": [{"name": "kube-api-access", "readOnly": true, "mountPath": "/var/run/secrets/kubernetes.io/serviceaccount"}],
            "terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File",
        })
    };
    let status = |name: &str| {
        json!({
            "name": name, "ready": true, "restartCount": n % 4, "image": tag, "imageID": digest, "started": true,
            "containerID": format!("containerd://{}", hex(("container", name, n), 64)),
            "state": {"running": {"startedAt": "2026-01-02T03:04:05Z"}},
        })
    };
    let types = [
        "PodReadyToStartContainers",
        "Initialized",
        "Ready",
        "ContainersReady",
        "PodScheduled",
    ];
    let conditions = types.map(|kind| json!({"type": kind, "status": "True", "lastTransitionTime": "2026-01-02T03:04:05Z"}));
    json!({
        "metadata": {
            "name": name, "namespace": format!("team-{}", service % 12), "uid": uid(("pod", n)),
            "resourceVersion": "100",
            "creationTimestamp": "2026-01-02T03:04:05Z",
            "labels": {"app.kubernetes.io/name": format!("service-{service}"), "pod-template-hash": hex(("set", service), 10)},
            "managedFields": [managed_fields("kube-controller-manager", &types), managed_fields("kubelet", &types)],
        },
        "spec": {"nodeName": "lab", "containers": [container("main"), container("proxy")]},
        "status": {
            "phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "hostIP": NODE,
            "hostIPs": [{"ip": NODE}], "conditions": conditions,
            "containerStatuses": [status("main"), status("proxy")],
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_have_the_size_of_real_ones() {
        let sizes = [node(7), pod(7)].map(|object| object.to_string().len());
        assert!((14_000..18_000).contains(&sizes[0]), "{sizes:?}");
        assert!((8_000..12_000).contains(&sizes[1]), "{sizes:?}");
    }
}
