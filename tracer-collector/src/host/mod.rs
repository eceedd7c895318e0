//! Readers of the node: netlink, `/proc`, `/sys` and the cgroups. None of them needs the eBPF programs.

pub mod capabilities;
pub mod cgroup;
pub mod clock;
pub mod conntrack;
pub mod cpu_wait;
pub mod data_path;
mod dns_cache;
pub mod duplicate_addresses;
pub mod firewall;
pub mod kallsyms;
pub mod listeners;
pub mod load;
pub mod neighbour_changes;
pub mod neighbour_tables;
pub mod netlink;
pub mod network_losses;
pub mod notifications;
pub mod platform;
pub mod process_state;
pub mod processes;
pub mod resolv_conf;
pub mod route_changes;
pub mod route_entries;
pub mod routing;
pub mod settings;
pub mod sockets;

/// The kernel's release, as in `uname -r`.
pub fn release() -> String {
    rustix::system::uname()
        .release()
        .to_string_lossy()
        .into_owned()
}
