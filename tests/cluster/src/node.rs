//! Starts containerd and the kubelet, which make a machine a node.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use xtask::{disk, sh};

use super::{
    api::{self, Api},
    image,
    layout::{CONTROL_PLANE, Layout, Network},
    machine::Machine,
    network, own_plugin, wait,
};

/// Starts containerd and imports the images.
pub fn start_runtime(
    node: &Machine,
    number: usize,
    layout: Layout,
    images: &[PathBuf],
) -> Result<()> {
    disk::create_dir_all(node.file("/run/config/cni"))?;
    if let Some(cni) = network::cni(layout, number) {
        disk::write(
            node.file("/run/config/cni/10-pods.conflist"),
            cni.to_string(),
        )?;
    }
    disk::write(node.file("/run/config/containerd.toml"), containerd(layout))?;
    node.start_daemon("containerd --config=/run/config/containerd.toml")?;
    wait::until("containerd answers", || node.shell("ctr version"))?;
    images.iter().try_for_each(|image| import(node, image))
}

/// Imports an image into the node's container runtime.
fn import(node: &Machine, image: &Path) -> Result<()> {
    let import = ["--namespace", "k8s.io", "images", "import"];
    sh::quietly(node.command("ctr").args(import).arg(image))
}

/// Starts the kubelet.
pub fn join(node: &Machine, number: usize, layout: Layout, api: &Api) -> Result<()> {
    let name = &node.name;
    // The routes are static, so no controller may choose the subnets.
    let subnets = layout.each(|family| family.pods(number));
    let object = json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": name},
        "spec": {"podCIDR": subnets[0], "podCIDRs": subnets},
    });
    api.apply("", &object)?;
    let upstream = layout.primary().machine(CONTROL_PLANE);
    let resolver = format!("nameserver {upstream}\n");
    disk::write(node.file("/run/config/resolv.conf"), resolver)?;
    let config = kubelet(node, layout).to_string();
    disk::write(node.file("/run/config/kubelet.json"), config)?;
    let addresses = layout.each(|family| family.machine(number).to_string());
    node.start_daemon(&format!(
        "kubelet --config=/run/config/kubelet.json --kubeconfig={name}.kubeconfig --node-ip={}",
        addresses.join(",")
    ))
}

pub fn wait_until_ready(name: &str, api: &Api) -> Result<()> {
    wait::until(&format!("{name} is ready"), || {
        let object = api.get(&format!("/api/v1/nodes/{name}"))?;
        ensure!(api::is_ready(&object), "{}", object["status"]["conditions"]);
        Ok(())
    })
}

fn containerd(layout: Layout) -> String {
    format!(
        r#"version = 2
# It would create /opt/containerd on this machine.
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{}"
disable_apparmor = true
# Else runc fails where CAP_SYS_RESOURCE is missing.
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "{}"
conf_dir = "{}"
"#,
        image::WORKLOAD,
        network::cni_plugins(layout),
        match layout.network() {
            Network::None => own_plugin::CONFIGURATION,
            _ => "/run/config/cni",
        }
    )
}

fn kubelet(node: &Machine, layout: Layout) -> Value {
    json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
        "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
        "cgroupDriver": "cgroupfs", "failCgroupV1": false, "failSwapOn": false, "oomScoreAdj": 0,
        "authentication": {
            "anonymous": {"enabled": false}, "webhook": {"enabled": false},
            "x509": {"clientCAFile": node.folder.join("ca.crt")},
        },
        "authorization": {"mode": "AlwaysAllow"},
        // Reusing the node's certificate avoids generating an RSA key.
        // The API server does not verify a kubelet's certificate.
        "tlsCertFile": node.folder.join(format!("{}.crt", node.name)),
        "tlsPrivateKeyFile": node.folder.join(format!("{}.key", node.name)),
        "clusterDNS": [layout.primary().dns_service()], "clusterDomain": "cluster.local",
        "resolvConf": "/run/config/resolv.conf",
        "volumePluginDir": "/var/lib/volume-plugins",
        // The memory and the disks are this machine's. Nothing is evicted, and no image is removed.
        "evictionHard": {"memory.available": "0%", "nodefs.available": "0%", "imagefs.available": "0%"},
        "imageGCHighThresholdPercent": 100, "localStorageCapacityIsolation": false,
    })
}
