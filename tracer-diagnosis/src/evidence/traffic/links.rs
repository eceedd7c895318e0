//! Finds the node whose link loses packets: they are sent again between it and several others, and not between other pairs.

use std::collections::BTreeMap;
use std::net::IpAddr;

use tracer_model::flow::Traffic;

use super::Connections;
use crate::thresholds::{CLEAN_SHARE, COMPARED_LINK_PACKETS, FEW, LOSSY_SHARE, ratio};
use crate::words::{count, list, share};

/// A node whose link loses packets.
#[derive(Clone)]
pub struct LossyLink<'a> {
    /// That node.
    pub node: &'a str,
    /// The nodes with which it loses them.
    pub peers: Vec<&'a str>,
    /// The traffic with those.
    pub lossy: Traffic,
    /// The traffic between other nodes.
    pub clean: Traffic,
}

impl LossyLink<'_> {
    /// The figures in words.
    pub fn evidence(&self) -> String {
        let Self {
            node, lossy, clean, ..
        } = self;
        format!(
            "{} of {} packets ({}) that {node} exchanged with {} were sent again, and {} of {} between other nodes",
            count(lossy.resent),
            count(lossy.packets),
            share(lossy.resent, lossy.packets),
            list(self.peers.iter()),
            count(clean.resent),
            count(clean.packets),
        )
    }
}

impl<'a> Connections<'a> {
    /// Both directions count together, because a lost acknowledgement makes the other end send again.
    pub fn lossy_link(&self) -> Option<LossyLink<'a>> {
        let mut pairs: BTreeMap<[&str; 2], Vec<&Traffic>> = BTreeMap::new();
        for &(node, flow) in self
            .flows
            .values()
            .flatten()
            .filter(|(_, of)| !of.via_proxy)
        {
            if let Some(other) = self.node_at(flow.address).filter(|other| *other != node) {
                let pair = [node.min(other), node.max(other)];
                pairs.entry(pair).or_default().push(&flow.traffic);
            }
        }
        let is_judged = |of: &Traffic| of.packets >= COMPARED_LINK_PACKETS;
        let is_clean = |of: &Traffic| is_judged(of) && ratio(of.resent, of.packets) < CLEAN_SHARE;
        let sums = pairs
            .iter()
            .map(|(pair, all)| (*pair, all.iter().copied().sum()));
        let (lossy, rest): (Vec<(_, Traffic)>, Vec<_>) = sums.partition(|(_, of)| {
            is_judged(of) && of.resent >= FEW && ratio(of.resent, of.packets) >= LOSSY_SHARE
        });
        let is_in_all = |node: &&str| lossy.iter().all(|(pair, _)| pair.contains(node));
        let node = lossy.get(1)?.0.into_iter().find(is_in_all)?;
        let others = rest.iter().filter(|(pair, _)| !pair.contains(&node));
        let clean = others.map(|(_, of)| of).sum();
        // If only some of its flows lose packets, the fault is that of a pod or a route.
        let own = pairs
            .iter()
            .filter(|(pair, _)| pair.contains(&node))
            .flat_map(|(_, all)| all);
        let spared = own.clone().filter(|of| is_clean(of)).count();
        let hit = own
            .filter(|of| ratio(of.resent, of.packets) >= LOSSY_SHARE)
            .count();
        (is_clean(&clean) && spared < hit).then(|| LossyLink {
            node,
            peers: lossy
                .iter()
                .flat_map(|(pair, _)| *pair)
                .filter(|of| *of != node)
                .collect(),
            lossy: lossy.iter().map(|(_, of)| of).sum(),
            clean,
        })
    }

    /// True if calls from a node to an address use this link. `None` if that is not known.
    pub fn crosses(&self, link: &LossyLink, from: &str, to: IpAddr) -> Option<bool> {
        match self.node_at(to) {
            Some(node) => Some((from == link.node) != (node == link.node)),
            None => (from == link.node).then_some(true),
        }
    }
}
