//! Recognizes the network plugin, and how Services are translated, by the devices in the node's network namespace.

use std::net::IpAddr;

use tracer_model::data_path::{DataPath, Plugin};

use super::{
    dns_cache, firewall,
    routing::{self, Device},
};

/// The prefixes of each plugin's device names. The first match wins, because some plugins run on top of others.
const DEVICES: [(Plugin, &[&str]); 6] = [
    (Plugin::Cilium, &["cilium_host"]),
    (Plugin::CalicoEbpf, &["bpfin.cali"]),
    (Plugin::Ovn, &["ovn-k8s-mp"]),
    (Plugin::OpenVswitch, &["ovs-system"]),
    (Plugin::Calico, &["cali", "vxlan.calico"]),
    (Plugin::AwsVpc, &["eni"]),
];

/// The data path of this thread's network namespace. `socket_programs` is not filled in.
pub fn detect() -> DataPath {
    detect_again(&[])
}

/// Like [`detect`], given the addresses that the node's DNS cache had before.
pub fn detect_again(dns_cache: &[IpAddr]) -> DataPath {
    let (dns_cache_kind, dns_cache) = dns_cache::find(dns_cache).unzip();
    DataPath {
        iptables_legacy: firewall::has_legacy_nat(),
        dns_cache: dns_cache.unwrap_or_default(),
        dns_cache_kind,
        ..of(&routing::devices().unwrap_or_default())
    }
}

fn of(devices: &[Device]) -> DataPath {
    let has = |prefix: &&str| devices.iter().any(|device| device.name.starts_with(prefix));
    let mut plugins = DEVICES.into_iter();
    DataPath {
        plugin: plugins.find_map(|(plugin, names)| names.iter().any(has).then_some(plugin)),
        netkit: devices.iter().any(|device| device.is_netkit),
        ipvs: has(&"kube-ipvs0"),
        ..DataPath::default()
    }
}
