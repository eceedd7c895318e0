//! Dropped packets that a NetworkPolicy may have blocked.

use std::{net::IpAddr, sync::Mutex};

use super::locks::lock;
use crate::{
    event::{Details, DropReason, Event, Protocol},
    pods::{
        Resolver,
        kubernetes::{Direction, Traffic},
    },
};

/// Protocols that policies know, with their numbers in the IP header.
const PROTOCOLS: [(u8, &str); 3] = [(6, "TCP"), (17, "UDP"), (132, "SCTP")];

/// The packet as the policies of its sender see it, and as those of its receiver do. Only of pods on this node, and only if
/// the packet opens a connection: its answers need no policy.
pub fn traffic(event: &Event, resolver: &Mutex<Resolver>) -> Vec<Traffic> {
    let Details::Drop {
        reason: DropReason::NetfilterDrop | DropReason::TcIngress | DropReason::TcEgress,
        protocol,
        source,
        destination,
        established: false,
        opens,
        ..
    } = &event.details
    else {
        return Vec::new();
    };
    let (Some(Protocol::Ip(number)), Some(source), Some(destination)) =
        (protocol.known(), source.known(), destination.known())
    else {
        return Vec::new();
    };
    let protocol = PROTOCOLS.into_iter().find(|(known, _)| known == number);
    // Clients have the higher port.
    let is_request = *opens || (*number != 6 && source.port() >= destination.port());
    let Some((_, protocol)) = protocol.filter(|_| is_request) else {
        return Vec::new();
    };
    let resolver = lock(resolver);
    let pod = |address: IpAddr| {
        let lease = resolver.lease(&address);
        let owner = lease.owner.filter(|owner| owner.is_pod())?;
        lease.until.is_none().then(|| owner.to_string())
    };
    let traffic = |direction, pod: Option<String>, peer| {
        pod.map(|pod| Traffic {
            direction,
            pod,
            peer,
            protocol,
            port: destination.port(),
        })
    };
    let called = pod(destination.ip());
    // A request counts for its sender, whose address may not be known yet.
    let sender = event.pod.is_pod().then(|| event.pod.to_string());
    let sender = sender.filter(|sender| called.as_ref() != Some(sender));
    let egress = traffic(Direction::Egress, sender, destination.ip());
    // A pod's own node may always call it.
    let nodes = resolver.node_addresses().unwrap_or_default();
    let called = called.filter(|_| !nodes.contains(&source.ip()));
    let ingress = traffic(Direction::Ingress, called, source.ip());
    egress.into_iter().chain(ingress).collect()
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use anyhow::Result;

    use super::*;
    use crate::{
        event::{Field, tests::event},
        pods::{Ask, Owner, PodRecord, PodSource},
    };

    struct Pods;

    impl PodSource for Pods {
        fn name(&self) -> &'static str {
            "test"
        }

        fn pods(&mut self, _: bool) -> Result<Vec<PodRecord>> {
            let pod = |name, last| PodRecord {
                addresses: vec![[10, 0, 0, last].into()],
                ..PodRecord::of(Owner::new("shop", name))
            };
            Ok(vec![pod("cart", 1), pod("pay", 2)])
        }
    }

    fn dropped(protocol: u8, from: &str, to: &str, opens: bool) -> Vec<(Direction, String, u16)> {
        let mut resolver = Resolver::with(vec![Box::new(Pods)]);
        resolver.refresh(Ask::Addresses);
        let address = |text: &str| -> Field<SocketAddr> { text.into() };
        let details = Details::Drop {
            reason: DropReason::NetfilterDrop,
            protocol: Protocol::Ip(protocol).into(),
            source: address(from),
            destination: address(to),
            device: Field::default(),
            client: None,
            asked: None,
            port: crate::event::PortHistory::default(),
            established: false,
            opens,
            port_holder: None,
            port_holder_pod: None,
            policies: Vec::new(),
            last_owner: None,
            owner_gone_since: None,
            accept_queue: None,
            dropped_in: None,
        };
        let event = Event { details, ..event() };
        let traffic = traffic(&event, &Mutex::new(resolver)).into_iter();
        traffic.map(|of| (of.direction, of.pod, of.port)).collect()
    }

    #[test]
    fn both_ends_on_this_node_have_policies() {
        let (egress, ingress) = (Direction::Egress, Direction::Ingress);
        let (cart, pay) = ("shop/cart".to_owned(), "shop/pay".to_owned());
        assert_eq!(
            dropped(6, "10.0.0.1:40000", "10.0.0.2:80", true),
            [(egress, cart.clone(), 80), (ingress, pay, 80)]
        );
        assert_eq!(
            dropped(17, "10.0.0.1:40000", "10.9.0.2:53", false),
            [(egress, cart.clone(), 53)]
        );
        // The sender is new: its address is not known.
        assert_eq!(
            dropped(17, "10.0.0.9:40000", "10.9.0.2:53", false),
            [(egress, cart, 53)]
        );
        // Answers, and protocols that no policy knows.
        assert!(dropped(6, "10.0.0.1:80", "10.0.0.2:40000", false).is_empty());
        assert!(dropped(17, "10.0.0.1:53", "10.0.0.2:40000", false).is_empty());
        assert!(dropped(1, "10.0.0.1:0", "10.0.0.2:0", false).is_empty());
    }
}
