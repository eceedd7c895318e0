//! Replays of twenty public reports. A model chose them because they are common, without knowing what tracer can find.

pub mod names;
mod network;
mod nodes;
pub mod policies;
mod servers;
mod services;
pub mod stage;

use anyhow::Result;

use crate::{
    grade::Truth,
    trial::{Fault, Trial},
};

pub const ALL: &[Fault] = &[
    local("report/selector_mismatch", services::selector_mismatch),
    local("report/target_port_omitted", services::target_port_omitted),
    local("report/selector_too_broad", services::selector_too_broad),
    local("report/cached_cluster_ip", services::cached_cluster_ip),
    local("report/bound_to_loopback", servers::bound_to_loopback),
    local("report/server_out_of_memory", servers::out_of_memory),
    local("report/policy_without_dns", policies::without_dns),
    local("report/policy_service_port", policies::service_port),
    local("report/other_namespace", names::other_namespace),
    local("report/host_network_dns", names::host_network),
    shared("report/upstream_dns_down", names::upstream_down),
    shared("report/coredns_loop", names::coredns_loop),
    shared("report/forwarding_off", nodes::forwarding_off),
    shared("report/firewalld_reject", nodes::firewalld_reject),
    shared("report/stale_kube_proxy", nodes::stale_kube_proxy),
    shared("report/masquerade_lost", nodes::masquerade_lost),
    shared("report/tunnel_deleted", network::tunnel_deleted),
    shared("report/udp_blocked", network::udp_blocked),
    shared("report/overlay_mtu", network::overlay_mtu),
    shared("report/database_allow_list", network::database_allow_list),
];

const fn local(name: &'static str, inject: fn(&Trial) -> Result<Truth>) -> Fault {
    Fault {
        name,
        is_local: true,
        inject,
    }
}

const fn shared(name: &'static str, inject: fn(&Trial) -> Result<Truth>) -> Fault {
    Fault {
        name,
        is_local: false,
        inject,
    }
}
