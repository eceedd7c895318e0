//! The addresses of the node's devices. The API server does not know those of a bridge or a tunnel, which a masquerade uses.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use nix::ifaddrs::{InterfaceAddress, getifaddrs};

use crate::host::clock::thread_time;

/// Shortest time between two readings.
const INTERVAL: Duration = Duration::from_secs(30);
/// A reading waits this many times as long as the CPU worked for the last one: at most 0.1 % of one CPU.
const COST_FACTOR: u32 = 1000;
/// Most addresses that are reported.
const MOST: usize = 32;
/// kube-proxy gives this device the address of every Service.
const IPVS_DEVICE: &str = "kube-ipvs0";

#[derive(Default)]
pub struct HostAddresses {
    due: Option<Instant>,
    known: Vec<IpAddr>,
}

impl HostAddresses {
    /// The addresses. They are read again if that is due.
    pub fn facts(&mut self) -> Vec<IpAddr> {
        if self.due.is_none_or(|due| Instant::now() >= due) {
            let began = thread_time();
            if let Ok(all) = getifaddrs() {
                let all: BTreeSet<IpAddr> =
                    all.filter_map(|interface| source(&interface)).collect();
                self.known = all.into_iter().take(MOST).collect();
            }
            let pause = thread_time().saturating_sub(began) * COST_FACTOR;
            self.due = Some(Instant::now() + pause.max(INTERVAL));
        }
        self.known.clone()
    }
}

/// The address, if a masquerade may use it.
fn source(interface: &InterfaceAddress) -> Option<IpAddr> {
    let address = interface
        .address
        .filter(|_| interface.interface_name != IPVS_DEVICE)?;
    let address: IpAddr = match (address.as_sockaddr_in(), address.as_sockaddr_in6()) {
        (Some(v4), _) => v4.ip().into(),
        (_, Some(v6)) if !v6.ip().is_unicast_link_local() => v6.ip().into(),
        _ => return None,
    };
    (!address.is_loopback()).then_some(address)
}
