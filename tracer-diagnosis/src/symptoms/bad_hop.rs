//! A neighbour entry or forwarding entry that stops the calls of a symptom.

use std::net::IpAddr;

use tracer_model::{
    event::Family,
    facts::{Chain, FirewallRule},
    neighbours::{Interface, NextHop},
};

use crate::evidence::hop::Hop;
use crate::evidence::{Evidence, Failure};

/// That entry, and what is wrong with it.
#[derive(Clone, Debug)]
pub struct BadHop<'a> {
    /// The node on which it was read.
    pub node: &'a str,
    /// The entry.
    pub entry: &'a NextHop,
    /// Its place on the path.
    pub hop: Hop,
    /// What is wrong.
    pub fault: HopFault<'a>,
    /// True if packets are known to end because of it.
    pub is_confirmed: bool,
}

/// What is wrong with an entry.
#[derive(Clone, Debug)]
pub enum HopFault<'a> {
    /// It has no MAC address. Its owner should have answered, and may be unknown.
    Unanswered(Option<HopOwner<'a>>),
    /// It has none, and the packets that would find one are dropped.
    Filtered(Filter<'a>),
    /// Its MAC address is not that of its owner.
    WrongMac(HopOwner<'a>),
    /// Another host on the link answers for the address. It is behind this port of a bridge, if that is known.
    Contested(HopOwner<'a>, Option<&'a str>),
    /// A bridge or a tunnel sends frames for the owner's MAC address elsewhere, or nowhere. The owner's node may not
    /// have been asked.
    Forwarding(Option<HopOwner<'a>>),
}

/// The device that should get the packets.
#[derive(Clone, Copy, Debug)]
pub struct HopOwner<'a> {
    /// Its node.
    pub node: &'a str,
    /// The device.
    pub interface: &'a Interface,
}

/// Dropped packets of ARP or neighbour discovery.
#[derive(Clone, Copy, Debug)]
pub struct Filter<'a> {
    /// The node that has seen them.
    pub node: &'a str,
    /// The last one.
    pub packet: &'a Failure,
    /// The rule that drops them, or the few that may.
    pub rules: &'a [FirewallRule],
    /// Inside a pod, only the chains that they pass are known.
    pub chains: &'a [Chain],
    /// The address that they ask or answer for.
    pub address: IpAddr,
}

/// A host that should have answered ARP or neighbour discovery, while its table was refusing entries.
#[derive(Clone, Copy, Debug)]
pub struct RefusingHost<'a> {
    /// Its node.
    pub node: &'a str,
    /// The evidence of that node.
    pub evidence: &'a Evidence<'a>,
    /// `NS/NAME`. `None` for the node itself.
    pub pod: Option<&'a str>,
    /// The family of the table.
    pub family: Family,
    /// False if the packets may have waited for another host.
    pub is_known: bool,
}
