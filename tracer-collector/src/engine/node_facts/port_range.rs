//! The range from which a pod's connects get their local ports.

use std::{fs, net::SocketAddr, sync::Mutex};

use tracer_model::{facts::PortRange, owner::Owner};

use super::inside::Inside;
use crate::{host::sockets, pods::Resolver};

/// `None` for a pod in the node's network, and without `CAP_SYS_ADMIN`.
pub fn of(pod: &Owner, resolver: &Mutex<Resolver>) -> Option<PortRange> {
    let inside = Inside::of(pod, resolver)?;
    let read = || fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").ok();
    let text = inside.read_settings(read)?;
    let (first, last) = text.trim().split_once('\t')?;
    let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
    let listeners = inside.read(|net| sockets::listeners(net, false))?;
    let ports = || listeners.iter().map(SocketAddr::port);
    Some(PortRange {
        pod: pod.to_string(),
        first,
        last,
        listener_below: ports().filter(|port| *port < first).max(),
        listener_above: ports().filter(|port| *port > last).min(),
    })
}
