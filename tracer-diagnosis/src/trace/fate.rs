//! What became of one packet. A missing sighting counts only where a node would have recorded it.

use std::net::IpAddr;

use tracer_model::event::DropReason;
use tracer_model::trace::{Direction, Kind, Point};

use super::call::{Call, Part};
use super::journey::{Journey, Leg, Stop, is_arrival, pair};
use crate::hop::Hop;
use crate::thresholds::{TRANSIT_ROUNDS, WAIT_ROUNDS};

/// Devices that hand a packet to another device of the same node, or to none.
const INTERNAL: [&str; 16] = [
    "bond",
    "bridge",
    "dummy",
    "geneve",
    "gre",
    "gretap",
    "ifb",
    "ip6gre",
    "ip6tnl",
    "ipip",
    "openvswitch",
    "sit",
    "team",
    "vlan",
    "vrf",
    "vxlan",
];
/// Devices behind which a packet goes on in a form that cannot be recognised.
const CONCEALING: [&str; 5] = ["macsec", "tun", "vti", "wireguard", "xfrm"];
/// Devices that have another end.
const PAIRED: [&str; 2] = ["netkit", "veth"];

/// How the sightings of a lost packet end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum End<'a> {
    /// The kernel drops it.
    Dropped,
    /// It appears at no further device or socket, and the kernel reports no drop.
    Vanished,
    /// It leaves by another device than this one, which its route has.
    Diverted(&'a str),
    /// It is sent away from its destination.
    Misrouted,
    /// The next host discards it, because it has the MAC address of another.
    WrongMac,
    /// It leaves, and does not arrive at this node.
    NotArrived(&'a str),
    /// It reaches the server's socket, and no reply leaves.
    Unanswered,
    /// It leaves for a host that does not trace, and nothing comes back.
    Left,
    /// It may go on encrypted or through a program, and is not seen again.
    Concealed,
}

/// Where a packet is lost.
#[derive(Clone, Debug)]
pub struct Place<'a> {
    /// The first and the last hop at which that may be.
    pub hops: [Hop; 2],
    /// What happens there.
    pub end: End<'a>,
    /// Its way up to there. Not empty.
    pub stops: Vec<Stop<'a>>,
}

impl<'a> Place<'a> {
    /// The hop, if only one is possible.
    pub fn hop(&self) -> Option<Hop> {
        (self.hops[0] == self.hops[1]).then_some(self.hops[0])
    }

    /// True if it may be lost at this hop.
    pub fn has(&self, hop: Hop) -> bool {
        (self.hops[0]..=self.hops[1]).contains(&hop)
    }

    /// Where it was last seen.
    pub fn last(&self) -> Stop<'a> {
        self.stops[self.stops.len() - 1]
    }
}

pub enum Fate<'a> {
    Arrived,
    Lost(Place<'a>),
    /// It may still be on its way.
    Pending,
    /// The next node has not recorded this connection at that time.
    Unwatched,
}

/// Judges the packets of one call in one trace.
pub struct Fates<'c, 'a> {
    pub call: &'c Call,
    pub parts: &'c [Part<'a>],
    /// Those of other calls too.
    pub journeys: &'c [Journey<'a>],
    /// The most rounds that a packet of the call has taken.
    pub delay: u32,
    /// False if the client's sockets cannot be seen, as in a sandbox with its own network stack.
    pub sees_sockets: bool,
}

fn is_dropped(stop: &Stop, reason: &DropReason) -> bool {
    stop.at.drop_reason.as_ref() == Some(reason)
}

impl<'a> Fates<'_, 'a> {
    pub fn of(&self, journey: &Journey<'a>) -> Fate<'a> {
        let Leg { way, packet, .. } = journey.origin();
        let mut stops: Vec<Stop> = journey.stops().collect();
        // A reply may come after its client has closed the socket.
        let has_arrived = |of: &Stop| {
            of.leg.packet.answered == Some(true)
                || is_dropped(of, &DropReason::NoSocket)
                || way.direction == Direction::Reply && !self.sees_sockets && self.is_receiver(of)
        };
        if stops.iter().any(has_arrived) {
            return Fate::Arrived;
        }
        let place = match stops.iter().position(|of| of.at.point == Point::Delivered) {
            Some(_) if way.kind == Kind::Segments || way.direction == Direction::Reply => {
                return Fate::Arrived;
            }
            Some(delivered) => {
                stops.truncate(delivered + 1);
                Some(Place {
                    hops: [Hop::ServerPod; 2],
                    end: End::Unanswered,
                    stops,
                })
            }
            // Its first node has joined the trace later, so the way is not complete.
            None if is_arrival(journey.first())
                && self.owner(&stops[0], stops[0].addresses().0).is_some() =>
            {
                None
            }
            None => self.place(self.without_copies(stops)),
        };
        let Some(place) = place else {
            return Fate::Unwatched;
        };
        let (wait, witness) = match place.end {
            End::NotArrived(node) => (TRANSIT_ROUNDS, node),
            End::Dropped | End::Diverted(_) | End::Misrouted | End::WrongMac => {
                (TRANSIT_ROUNDS, place.last().node())
            }
            // Nothing answers a bare acknowledgement.
            End::Left | End::Concealed
                if way.kind == Kind::Segments && packet.answered.is_none() =>
            {
                return Fate::Unwatched;
            }
            End::Vanished | End::Unanswered | End::Left | End::Concealed => {
                (WAIT_ROUNDS, place.last().node())
            }
        };
        let due = packet.round.saturating_add(wait).saturating_add(self.delay);
        if self
            .parts
            .iter()
            .any(|of| of.node == witness && of.trace.round >= due)
        {
            Fate::Lost(place)
        } else {
            Fate::Pending
        }
    }

    /// True in the pod that the packet is for.
    fn is_receiver(&self, stop: &Stop) -> bool {
        let is_client = |pod| {
            stop.way().direction == Direction::Reply
                && stop.node() == self.call.node
                && pod == &self.call.pod
        };
        stop.at
            .pod
            .as_ref()
            .is_some_and(|pod| stop.way().receiver.as_ref() == Some(pod) || is_client(pod))
    }

    /// A bridge floods a packet to hosts that discard it, and a mirror copies it. Only the copy that got furthest counts.
    fn without_copies(&self, mut stops: Vec<Stop<'a>>) -> Vec<Stop<'a>> {
        let same_host =
            |one: &Stop, other: &Stop| (one.node(), &one.at.pod) == (other.node(), &other.at.pod);
        let is_destination = |of: &Stop| {
            self.is_receiver(of)
                || of.at.pod.is_none()
                    && of.leg.part.trace.own_addresses.contains(&of.addresses().1)
        };
        let is_copy = |of: &&Stop| {
            is_dropped(of, &DropReason::Otherhost)
                && !is_destination(of)
                && !same_host(of, &stops[0])
        };
        let discards: Vec<Stop> = stops.iter().filter(is_copy).copied().collect();
        let first_node = stops[0].node();
        stops.retain(|of| {
            of.node() == first_node && of.at.pod.is_none()
                || !discards.iter().any(|other| same_host(of, other))
        });
        let entered = stops
            .iter()
            .position(|of| of.at.point == Point::In && self.is_receiver(of));
        if let Some(last) = entered.and(stops.iter().rposition(|of| self.is_receiver(of))) {
            stops.truncate(last + 1);
        }
        stops
    }

    /// The hop of the last of these stops. A pod that only passes the packet on counts as a part of its node.
    fn hop(&self, stops: &[Stop]) -> Hop {
        let (first, last) = (&stops[0], &stops[stops.len() - 1]);
        let (sender, receiver) = last.way().direction.order(Hop::ClientPod, Hop::ServerPod);
        let has_stayed = first.at.point != Point::In
            && stops
                .iter()
                .all(|of| of.at.pod.is_some() && of.at.pod == first.at.pod);
        if has_stayed {
            sender
        } else if self.is_receiver(last) {
            receiver
        } else {
            self.hop_of_node(last.node())
        }
    }

    fn hop_of_node(&self, node: &str) -> Hop {
        if node == self.call.node {
            Hop::ClientNode
        } else {
            Hop::ServerNode
        }
    }

    /// `None` if the next node was not watching.
    fn place(&self, mut stops: Vec<Stop<'a>>) -> Option<Place<'a>> {
        let (end, [one, other]) = match self.wrong_mac(&mut stops) {
            Some(hops) => (End::WrongMac, hops),
            None => self.end(&stops)?,
        };
        Some(Place {
            hops: [one.min(other), one.max(other)],
            end,
            stops,
        })
    }

    /// If the packet was discarded for its MAC address: the hop that gave it that address. The way is cut there.
    fn wrong_mac(&self, stops: &mut Vec<Stop<'a>>) -> Option<[Hop; 2]> {
        let drop = stops
            .last()
            .filter(|of| is_dropped(of, &DropReason::Otherhost))?;
        let is_alike = |of: &Stop| of.at.tunnel.is_some() == drop.at.tunnel.is_some();
        let arrival = stops
            .iter()
            .rposition(|of| of.at.point == Point::In && is_alike(of))?;
        let mac = stops[arrival].at.mac.as_ref()?;
        let departure = stops
            .iter()
            .position(|of| of.at.point == Point::Out && of.at.mac.as_ref() == Some(mac));
        stops.truncate(departure.unwrap_or(arrival) + 1);
        Some(match departure {
            Some(_) => [self.hop(stops); 2],
            None if stops.iter().any(|of| of.at.point == Point::Out) => [Hop::Network; 2],
            None => [Hop::Network, Hop::ServerNode],
        })
    }

    fn end(&self, stops: &[Stop<'a>]) -> Option<(End<'a>, [Hop; 2])> {
        let last = stops[stops.len() - 1];
        let (at, trace, hop) = (last.at, last.leg.part.trace, self.hop(stops));
        let (sender, receiver) = last.way().direction.order(Hop::ClientPod, Hop::ServerPod);
        let is_for_here =
            last.way().receiver.is_some() || trace.own_addresses.contains(&last.addresses().1);
        let is = |kinds: &[&str]| kinds.contains(&&*at.device_kind);
        if at.point == Point::Dropped {
            // The next host may be the one that fails to answer ARP or neighbour discovery.
            let lacks_next_hop = is_dropped(&last, &DropReason::NeighFailed)
                || is_dropped(&last, &DropReason::NeighQueuefull);
            let next = if hop == sender {
                self.hop_of_node(last.node())
            } else {
                receiver
            };
            return Some((End::Dropped, [hop, if lacks_next_hop { next } else { hop }]));
        }
        if hop == receiver {
            return Some((
                if at.point == Point::Out {
                    End::Misrouted
                } else {
                    End::Vanished
                },
                [hop; 2],
            ));
        }
        if let Some(device) = missed_device(stops) {
            return Some((End::Diverted(device), [hop; 2]));
        }
        if at.pod.is_some() && hop != sender {
            // A gateway or a sandbox may take packets for an address that it is not known to have.
            let is_for_another = is_for_here || self.destination(&last).is_some();
            return Some(if is_for_another {
                (End::Misrouted, [hop; 2])
            } else {
                (End::Concealed, [hop, receiver])
            });
        }
        Some(if at.point != Point::Out || is(&INTERNAL) {
            if trace.opaque && !is_for_here && at.device_kind != "dummy" {
                (End::Concealed, [hop, receiver])
            } else {
                (End::Vanished, [hop; 2])
            }
        } else if hop == sender && is(&PAIRED) {
            // Native XDP at the other end would take it before it is seen.
            (End::Vanished, [hop, self.hop_of_node(last.node())])
        } else if hop == sender
            && is(&CONCEALING)
            && (is_for_here || self.call.is_in_cluster || self.destination(&last).is_some())
        {
            // A VPN in a pod does not lead to other pods.
            (End::Misrouted, [hop; 2])
        } else if is_for_here && hop != sender {
            let is_direct = last
                .way()
                .route
                .as_ref()
                .is_none_or(|of| of.next_hop == last.addresses().1);
            if is(&PAIRED) && is_direct && at.tunnel.is_none() {
                (End::Vanished, [hop, receiver])
            } else {
                (End::Misrouted, [hop; 2])
            }
        } else {
            return self.after_leaving(&last, hop);
        })
    }

    fn destination(&self, last: &Stop) -> Option<Part<'a>> {
        self.owner(last, last.addresses().1)
    }

    /// The other node that has this address, if it has traced until the end.
    fn owner(&self, last: &Stop, address: IpAddr) -> Option<Part<'a>> {
        let is_owner = |of: &&Part| {
            of.node != last.node()
                && of.trace.own_addresses.contains(&address)
                && of.trace.round.saturating_add(1) >= last.leg.part.trace.round
        };
        self.parts.iter().find(is_owner).copied()
    }

    fn after_leaving(&self, last: &Stop<'a>, hop: Hop) -> Option<(End<'a>, [Hop; 2])> {
        let Leg { way, packet, part } = last.leg;
        let is_concealed = CONCEALING.contains(&&*last.at.device_kind);
        let Some(next) = self
            .destination(last)
            .filter(|next| !self.has_strays(*next, last))
        else {
            // The reply may be lost too, up to the first place at which this node would see it.
            let is_blind = is_concealed || part.trace.xdp_devices.contains(&last.at.device);
            let end = if is_concealed {
                End::Concealed
            } else {
                End::Left
            };
            let nearest = if is_blind {
                hop.min(Hop::Network)
            } else {
                Hop::Network
            };
            return Some((end, [nearest, Hop::ServerPod]));
        };
        if !next.trace.covers(
            way.kind,
            (last.at.client, packet.ports[1]).into(),
            last.at.server,
            packet.round,
        ) {
            return None;
        }
        if way
            .route
            .as_ref()
            .is_some_and(|of| of.overridden_device.is_some() && next.lacks(of.next_hop))
        {
            return Some((End::Misrouted, [hop; 2]));
        }
        let far = self.hop_of_node(next.node);
        if is_concealed {
            return Some((
                End::Concealed,
                [hop.min(far).min(Hop::Network), hop.max(far)],
            ));
        }
        // NAT between the nodes would explain another address too.
        let may_be_misrouted = last.at.tunnel.is_some_and(|of| next.lacks(of.to));
        let is_blind = !next.trace.xdp_devices.is_empty() || next.trace.opaque;
        let hops = [may_be_misrouted.then_some(hop), is_blind.then_some(far)]
            .into_iter()
            .flatten();
        let range = hops.fold([Hop::Network; 2], |[first, last], hop| {
            [first.min(hop), last.max(hop)]
        });
        Some((End::NotArrived(next.node), range))
    }

    /// True if packets of these ends arrive at a node that were not seen to leave. The network then delays them by seconds or
    /// rewrites them, so a missing one proves nothing. Segmentation offload makes such packets on every open connection.
    fn has_strays(&self, next: Part, last: &Stop) -> bool {
        let is_stray = |of: &Journey| {
            let Leg { part, way, packet } = of.origin();
            let client = (last.at.client, packet.ports[0]).into();
            (part.node, way.kind, way.direction, pair(of.first()))
                == (
                    next.node,
                    last.way().kind,
                    last.way().direction,
                    pair(last.at),
                )
                && last.leg.part.trace.covers(
                    way.kind,
                    client,
                    last.at.server,
                    packet.round.saturating_sub(1),
                )
                && packet.round < last.leg.part.trace.round
        };
        last.way().kind != Kind::Segments && self.journeys.iter().any(is_stray)
    }
}

/// The device of the packet's route in the namespace that last transmitted it, if it has left by another.
fn missed_device<'a>(stops: &[Stop<'a>]) -> Option<&'a str> {
    let last = stops.last().filter(|of| of.at.point == Point::Out)?;
    let mut here = stops
        .iter()
        .rev()
        .take_while(|of| (of.node(), &of.at.pod) == (last.node(), &last.at.pod));
    let device = match last.at.pod {
        None => &last.way().route.as_ref()?.device,
        Some(_) => {
            &here
                .clone()
                .find(|of| of.at.point == Point::Sent)?
                .at
                .device
        }
    };
    // A network plugin may redirect a packet straight to its pod's device.
    let is_shortcut = last.at.pod.is_none()
        && last.way().receiver.is_some()
        && PAIRED.contains(&&*last.at.device_kind);
    (!is_shortcut && !here.any(|of| of.at.point == Point::Out && of.at.device == *device))
        .then_some(device)
}
