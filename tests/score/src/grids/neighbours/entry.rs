//! The real devices and addresses of a cell's entry.

use std::net::IpAddr;

use anyhow::{Context as _, Result};
use cluster::places::{
    cell::Direction,
    pair::{Pair, word_after},
    path::{Address, End, Host},
};

use super::cell::{Cell, Site, Station};

pub struct Interface {
    pub host: Host,
    pub device: String,
    pub mac: String,
}

impl Interface {
    fn of(pair: &Pair, station: Station) -> Result<Self> {
        let device = pair.device(station.device);
        let link = pair.shell(station.host, &format!("ip -o link show dev {device}"))?;
        let mac = word_after(&link, "link/ether").context("a device has no MAC address")?;
        Ok(Self {
            host: station.host,
            mac: mac.to_owned(),
            device,
        })
    }
}

pub struct Entry {
    /// The interface that has the entry in its table.
    pub holder: Interface,
    /// The interface that has the address.
    pub owner: Interface,
    pub address: IpAddr,
    /// Where the sending pod sends its packets.
    pub destination: IpAddr,
}

impl Entry {
    pub fn find(pair: &Pair, cell: &Cell) -> Result<Self> {
        let ([holder, owner], [_, receiver]) = (cell.stations(), cell.ends());
        let destination = pair.address(match cell.flow.direction {
            Direction::Request => cell.flow.called(),
            Direction::Reply => Address::Pod(End::Client),
        })?;
        let node = cell.flow.node(receiver);
        let address = match cell.site {
            Site::NextHop => {
                let route = pair.shell(holder.host, &format!("ip route get {destination}"))?;
                word_after(&route, "via").map_or(Ok(destination), str::parse)?
            }
            Site::LocalPod | Site::BridgeFdb => pair.address(Address::Pod(receiver))?,
            Site::OtherNode | Site::Outer => pair.address(Address::Node(node))?,
            Site::Inner | Site::TunnelFdb => pair.address(Address::Tunnel(node))?,
        };
        Ok(Self {
            holder: Interface::of(pair, holder)?,
            owner: Interface::of(pair, owner)?,
            address,
            destination,
        })
    }

    /// The command that gives the entry this MAC address and state.
    pub fn set(&self, mac: &str, state: &str) -> String {
        let (address, device) = (self.address, &self.holder.device);
        format!("ip neighbour replace {address} dev {device} lladdr {mac} nud {state}")
    }

    /// The command that deletes the entry, if it exists.
    pub fn delete(&self) -> String {
        let (address, device) = (self.address, &self.holder.device);
        format!("ip neighbour delete {address} dev {device} 2>/dev/null || true")
    }
}
