//! Pods that try the ports of a host one after the other.

use std::net::{IpAddr, SocketAddr};

use foldhash::{HashMap, HashMapExt as _};
use tracer_common::tcp::Outcome;
use tracer_model::event::Kind;

use super::{events::Events, index::Set};
use crate::thresholds::{SCANNED_PORTS, SCANNER_TRIES};

/// The pods whose failed connects are mostly those of a scan. The host must refuse them: if it is down or a firewall drops
/// the packets, an application that uses many ports fails in the same way.
pub fn find<'a>(events: &Events<'a>) -> Set<&'a str> {
    let mut pods: HashMap<&str, (usize, HashMap<SocketAddr, usize>)> = HashMap::new();
    for failure in events.iter().filter(|f| f.kind == Kind::ConnectFailure) {
        let (failed, refused) = pods.entry(&failure.pod).or_default();
        *failed += failure.count as usize;
        if let (Some(Outcome::Refused), Some(to)) = (failure.result, failure.destination) {
            *refused.entry(to).or_default() += failure.count as usize;
        }
    }
    pods.retain(|_, (failed, refused)| {
        refused.retain(|_, tries| *tries <= SCANNER_TRIES);
        let mut ports: HashMap<IpAddr, usize> = HashMap::new();
        for to in refused.keys() {
            *ports.entry(to.ip()).or_default() += 1;
        }
        ports.values().any(|ports| *ports >= SCANNED_PORTS)
            && 2 * refused.values().sum::<usize>() > *failed
    });
    pods.into_keys().collect()
}
