//! The right answer for a cell. It follows from the place of the fault alone.

use std::fmt;

use super::{
    cell::{Cell, Direction, Hop, Method},
    fault::tap_name,
    pair::Pair,
    path::{Card, Device, Host, Point, Side},
};
use crate::grade::label;

/// A device of a node or of a pod.
#[derive(Clone, PartialEq, Eq)]
pub struct Place {
    pub node: String,
    /// The pod's name without the namespace. Empty for a device of the node.
    pub pod: String,
    /// Empty if the packet reached no device.
    pub device: String,
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [&*self.node, &self.pod, &self.device];
        let known: Vec<&str> = parts.into_iter().filter(|of| !of.is_empty()).collect();
        formatter.write_str(&known.join("/"))
    }
}

pub struct Truth {
    pub hop: Hop,
    /// The narrowest possible range of hops, if nothing sees the packet arrive at the faulty hop.
    pub range: Option<[Hop; 2]>,
    pub direction: Direction,
    /// Each of these is right as the last device.
    pub last: Vec<Place>,
    /// The devices on the way to the fault.
    pub passed: Vec<Place>,
}

impl Truth {
    pub fn of(pair: &Pair, cell: &Cell) -> Self {
        let (path, point, hop) = (cell.flow.path(), cell.point(), cell.hop());
        let named = |host, device| Place {
            node: pair.machine(host).name.clone(),
            pod: match host {
                Host::Pod(end) => pair.member(end).pod.clone(),
                Host::Node(_) | Host::Underlay => String::new(),
            },
            device,
        };
        let place = |point: &Point| named(point.host, pair.device(point.device));
        let has_agent = |point: &&Point| point.host != Host::Underlay;
        let (before, onward) = path.split_at(cell.position);
        let previous = before
            .iter()
            .rfind(has_agent)
            .map_or_else(|| named(point.host, String::new()), place);
        let last = match (cell.method, point.side) {
            _ if hop == Hop::Network => vec![previous],
            (Method::NftTap | Method::RouteTap, _) => vec![named(point.host, tap_name(cell))],
            (Method::RouteGateway, _) => {
                vec![named(point.host, pair.device(Device::Card(Card::First)))]
            }
            // The packet may travel on to the next host, which discards it.
            (Method::WrongMac, _) => {
                let own = onward.iter().take_while(|of| of.host == point.host).count();
                onward
                    .iter()
                    .filter(has_agent)
                    .take(own + 1)
                    .map(place)
                    .collect()
            }
            // These hooks run before a capture on their device would see the packet.
            (Method::XdpNative, _) | (_, Side::Egress) => vec![place(&point), previous],
            (_, Side::Ingress) => vec![place(&point)],
        };
        let lacks_witness = cell.method == Method::XdpNative && hop != Hop::Network;
        let sender = before
            .last()
            .filter(|_| lacks_witness)
            .map(|of| cell.flow.hop(of.host));
        Self {
            hop,
            range: sender.map(|sender| [sender.min(hop), sender.max(hop)]),
            direction: cell.flow.direction,
            last,
            passed: path[..=cell.position]
                .iter()
                .filter(has_agent)
                .map(place)
                .collect(),
        }
    }
}

impl fmt::Display for Truth {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&label(&self.hop))?;
        if let Some([first, last]) = &self.range {
            write!(formatter, " or {}..{}", label(first), label(last))?;
        }
        let last: Vec<String> = self.last.iter().map(Place::to_string).collect();
        write!(
            formatter,
            ", {} at {}",
            label(&self.direction),
            last.join(" or ")
        )
    }
}
