//! Finds calls that leave the node with a pod's private address. Some networks route such addresses, so that is a fault
//! only if no such packet gets an answer from outside.

use std::{collections::BTreeSet, net::IpAddr};

use tracer_model::facts::RouteFault;

use super::suspects::Call;
use crate::host::{
    conntrack::{
        self,
        entries::{self, Entry},
    },
    routing,
};

/// Entries of connection tracking that are read.
const SAMPLE: usize = 2000;
/// One comparison looks up the routes of at most this many clients and servers.
const MOST_COMPARED: usize = 8;
const MOST_SERVERS: usize = 32;

/// A sample of the node's connections.
pub struct Connections(Vec<Entry>);

fn is_private(address: IpAddr) -> bool {
    match address {
        // With the shared address space (RFC 6598), which clusters use too.
        IpAddr::V4(v4) => {
            v4.is_private()
                || v4.is_link_local()
                || v4.is_loopback()
                || v4.to_bits() >> 22 == 0x6440 >> 6
        }
        IpAddr::V6(v6) => v6.is_unique_local() || v6.is_unicast_link_local() || v6.is_loopback(),
    }
}

/// The clients that the servers of these entries see with their own address.
fn untranslated<'a>(entries: impl Iterator<Item = &'a Entry>) -> BTreeSet<IpAddr> {
    let kept = entries.filter(|of| of.reply.destination.ip() == of.original.source.ip());
    kept.map(|of| of.original.source.ip()).collect()
}

/// One of these addresses that is the node's own, or one that it only forwards.
fn find(clients: &BTreeSet<IpAddr>, is_local: bool) -> Option<IpAddr> {
    let mut clients = clients.iter().copied().take(MOST_COMPARED);
    clients.find(|of| routing::route(*of).is_some_and(|route| route.is_local == is_local))
}

fn server(entry: &Entry) -> IpAddr {
    entry.reply.source.ip()
}

impl Connections {
    pub fn read() -> Self {
        let entries = conntrack::is_active().then(|| entries::sample(SAMPLE).ok());
        Self(entries.flatten().unwrap_or_default())
    }

    /// The clients whose address gets answers, or none, from these servers.
    fn clients(&self, is_answered: bool, servers: impl Fn(IpAddr) -> bool) -> BTreeSet<IpAddr> {
        let entries = self.0.iter().filter(|of| of.is_answered == is_answered);
        untranslated(entries.filter(|of| servers(server(of))))
    }

    /// True if the address of a pod gets answers from a private server by the default route.
    fn routes_privately(&self) -> bool {
        let answered = self.0.iter().filter(|of| of.is_answered);
        let servers: BTreeSet<IpAddr> = answered.map(server).filter(|of| is_private(*of)).collect();
        let is_far = |of: &IpAddr| routing::route(*of).is_some_and(|route| route.bits == 0);
        let far: BTreeSet<IpAddr> = servers
            .into_iter()
            .take(MOST_SERVERS)
            .filter(is_far)
            .collect();
        find(&self.clients(true, |of| far.contains(&of)), false).is_some()
    }

    /// The fault if a pod got answers from this server with a masquerade, and gets none without. `earlier` is the last
    /// result, because the entries of the answered calls expire after two minutes.
    pub fn lost_masquerade(
        &self,
        to: IpAddr,
        call: &Call,
        earlier: Option<&RouteFault>,
    ) -> Option<RouteFault> {
        let was_found = |client: IpAddr| matches!(earlier, Some(RouteFault::NoMasquerade { source, was_masqueraded: true, .. }) if *source == client);
        let masqueraded = || {
            let all = self
                .0
                .iter()
                .filter(|of| of.original.destination == call.called && server(of) == to);
            all.filter(|of| of.reply.destination.ip() != of.original.source.ip())
        };
        let had_answers = |client: &IpAddr| {
            was_found(*client) || masqueraded().any(|of| of.original.source.ip() == *client)
        };
        let source = self
            .clients(false, |of| of == to)
            .into_iter()
            .find(had_answers)?;
        let is_server_down = masqueraded().any(|of| !of.is_answered);
        let answered = self.clients(true, |of| of == to);
        let is_routed = answered.contains(&source) || find(&answered, false).is_some();
        (!is_server_down && !is_routed).then(|| RouteFault::NoMasquerade {
            source,
            node_reaches: find(&answered, true).is_some(),
            was_masqueraded: true,
        })
    }

    pub fn fault(&self, to: IpAddr, call: &Call) -> Option<RouteFault> {
        let is_public = |of: IpAddr| !is_private(of) && of.is_ipv4() == to.is_ipv4();
        let source = find(&self.clients(false, |of| of == to), false)?;
        let answered = self.clients(true, |of| of == to);
        if call.is_in_cluster
            || !is_private(source)
            || find(&answered, false).is_some()
            || find(&self.clients(true, is_public), false).is_some()
            || is_private(to) && self.routes_privately()
        {
            return None;
        }
        let node_reaches = find(&answered, true).is_some();
        // One server may just be down.
        let others = || self.clients(false, |of| of != to && is_public(of));
        (node_reaches || !is_private(to) && find(&others(), false).is_some()).then_some(
            RouteFault::NoMasquerade {
                source,
                node_reaches,
                was_masqueraded: false,
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: &str = "10.244.0.6:40000";
    const NODE: &str = "192.0.2.1:40000";
    const SERVER: &str = "198.51.100.10:5432";

    /// Each call has its client, the address that the server sees, and whether it was answered.
    fn lost(calls: &[(&str, &str, bool)], earlier: Option<&RouteFault>) -> Option<RouteFault> {
        let tuple = |source: &str, destination: &str| entries::Tuple {
            protocol: 6,
            source: source.parse().unwrap(),
            destination: destination.parse().unwrap(),
        };
        let entries = calls.iter().map(|&(client, seen, is_answered)| Entry {
            original: tuple(client, SERVER),
            reply: tuple(SERVER, seen),
            is_answered,
            state: None,
            timeout: 0,
        });
        let call = Call {
            peer: None,
            source: None,
            called: SERVER.parse().unwrap(),
            is_in_cluster: false,
            is_pod: false,
        };
        Connections(entries.collect()).lost_masquerade(call.called.ip(), &call, earlier)
    }

    #[test]
    fn a_lost_masquerade_is_remembered_after_its_entries_expire() {
        let found = lost(&[(POD, NODE, true), (POD, POD, false)], None);
        assert!(found.is_some());
        assert_eq!(lost(&[(POD, POD, false)], found.as_ref()), found);
    }

    #[test]
    fn a_server_that_is_down_is_not_blamed_on_the_masquerade() {
        for calls in [
            &[(POD, POD, false)][..],
            &[(POD, NODE, true), (POD, NODE, false)],
            &[(POD, NODE, true), (POD, POD, false), (POD, NODE, false)],
            &[(POD, NODE, true), (POD, POD, true), (POD, POD, false)],
            &[("10.244.0.7:40000", NODE, true), (POD, POD, false)],
        ] {
            assert_eq!(lost(calls, None), None, "{calls:?}");
        }
    }
}
