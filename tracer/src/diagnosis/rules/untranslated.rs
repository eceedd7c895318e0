//! Answers of the pod behind a Service that reach the client with the pod's own address.

use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::Failure;

pub(super) const UNKNOWN: &str = "why the answers bypass netfilter: if client and server are on the same bridge, this \
                                  setting is 0 or the module br_netfilter is not loaded";

/// The command that lets netfilter see bridged packets from this `ip:port`.
pub(super) fn next(facts: &Facts, from: &str) -> String {
    let setting = if from.starts_with('[') {
        "net.bridge.bridge-nf-call-ip6tables"
    } else {
        "net.bridge.bridge-nf-call-iptables"
    };
    facts.snapshot.platform.set(&[(setting, 1)])
}

/// An `ip:port` that answered in place of the one that was called, if that happened to at least half of these connects.
pub(super) fn answerer<'a>(facts: &Facts<'a>, connects: &[&Failure]) -> Option<&'a str> {
    let instead = |connect: &&Failure| {
        let from = facts.refused_sender(connect.source.as_deref()?)?;
        // An answer that is only late comes from the address that was called.
        let is_backend = connect.backend.as_deref().is_none_or(|own| own == from);
        (is_backend && connect.towards.as_deref() != Some(from)).then_some(from)
    };
    let all: Vec<&str> = connects.iter().filter_map(instead).collect();
    all.last()
        .copied()
        .filter(|_| all.len() > 1 && 2 * all.len() >= connects.len())
}
