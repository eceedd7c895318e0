//! etcd, the API server, the controllers and the scheduler.

use anyhow::Result;

use super::{
    api::Api,
    layout::{CONTROL_PLANE, Family, Layout},
    machine::Machine,
    pki::PORT,
    wait,
};

const ETCD: &str = "http://127.0.0.1:2379";

/// The client of the API server on this machine.
pub fn api(machine: &Machine) -> Api {
    Api {
        socket: machine.file("/run/api.sock"),
    }
}

/// Starts etcd and the API server, and does not wait for them.
pub fn start_api_server(machine: &Machine, layout: Layout) -> Result<()> {
    machine.start_daemon(&format!(
        "etcd --data-dir=/var/lib/etcd --listen-client-urls={ETCD} --advertise-client-urls={ETCD}
         --listen-peer-urls=http://127.0.0.1:2380"
    ))?;
    let address = layout.primary().machine(CONTROL_PLANE);
    let services = layout.each(Family::services).join(",");
    machine.start_daemon(&format!(
        "kube-apiserver --etcd-servers={ETCD} --bind-address={address} --advertise-address={address}
         --secure-port={PORT} --service-cluster-ip-range={services}
         --tls-cert-file=apiserver.crt --tls-private-key-file=apiserver.key --client-ca-file=ca.crt
         --authorization-mode=Node,RBAC --allow-privileged=true
         --service-account-issuer=https://kubernetes.default.svc
         --service-account-signing-key-file=accounts.key --service-account-key-file=accounts.pub
         --kubelet-client-certificate=admin.crt --kubelet-client-key=admin.key
         --kubelet-preferred-address-types=InternalIP"
    ))?;
    machine.start_daemon("kubectl proxy --unix-socket=/run/api.sock")
}

/// Waits for the API server, then starts the controllers and the scheduler.
pub fn start_controllers(machine: &Machine) -> Result<()> {
    wait_until_ready(&api(machine))?;
    let common = "--kubeconfig=admin.kubeconfig --secure-port=0 --leader-elect=false";
    // The controller manager would create the default folder of volume plugins on this machine.
    machine.start_daemon(&format!(
        "kube-controller-manager {common} --service-account-private-key-file=accounts.key --root-ca-file=ca.crt
         --flex-volume-plugin-dir=/var/lib/volume-plugins --kube-api-qps=200 --kube-api-burst=400"
    ))?;
    machine.start_daemon(&format!("kube-scheduler {common}"))
}

pub fn wait_until_ready(api: &Api) -> Result<()> {
    wait::until("the API server is ready", || api.text("/readyz")).map(drop)
}
