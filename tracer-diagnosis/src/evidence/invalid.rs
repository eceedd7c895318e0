//! Finds the segments of a failed connection that got no address translation: conntrack held them invalid, or had no entry.

use std::collections::HashMap;
use std::net::SocketAddr;

use tracer_model::owner::OwnerRef;
use tracer_model::{
    event::{DropReason, Kind},
    facts::NodeFacts,
};

use super::events::Events;
use super::failure::Failure;
use crate::thresholds::{PATTERN, SEARCHED_EVENTS};

/// Dropped TCP segments that had no conntrack entry, by source and destination port. Empty unless the counter has grown, or a
/// failed connection had no entry.
#[derive(Debug, Default)]
pub struct Invalid<'a> {
    segments: HashMap<(SocketAddr, u16), Events<'a>>,
    counted: u64,
}

impl<'a> Invalid<'a> {
    /// Takes all events, oldest first.
    pub fn of(events: &Events<'a>, facts: &NodeFacts) -> Self {
        let mut invalid = Self {
            counted: facts.invalid_packets.as_ref().map_or(0, |of| of.grown),
            ..Self::default()
        };
        if invalid.counted == 0 && !events.iter().any(|of| of.circumstances.untracked) {
            return invalid;
        }
        for &drop in events {
            if drop.kind == Kind::Drop
                && !(drop.opens || drop.is_udp || drop.is_established)
                && matches!(
                    drop.drop_reason,
                    Some(DropReason::NoSocket | DropReason::NetfilterDrop)
                )
                && let Some((from, to)) = drop.source.zip(drop.destination)
            {
                invalid
                    .segments
                    .entry((from, to.port()))
                    .or_default()
                    .push(drop);
            }
        }
        invalid
    }

    /// An untranslated segment of the server that came before this established connection failed. Those that follow a cancelled
    /// download come later, or are translated.
    pub fn segment(&self, call: &Failure) -> Option<&'a Failure> {
        let (client, server) = call.source.zip(call.server())?;
        let all = self.segments.get(&(server, client.port()))?;
        let has_reason = self.counted > 0 || call.circumstances.untracked;
        if call.kind != Kind::ConnectFailure || call.is_failed_connect() || !has_reason {
            return None;
        }
        let is_untranslated = |of: &&Failure| {
            if of.destination == Some(client) {
                call.destination != Some(server)
            } else {
                // It still has the node's address, from a masquerade.
                of.owner().is_none_or(|owner| !OwnerRef::of(owner).is_pod())
            }
        };
        let earlier = all
            .iter()
            .copied()
            .take(SEARCHED_EVENTS)
            .filter(|of| of.time <= call.time);
        let earlier: Events = earlier.filter(is_untranslated).collect();
        let is_stray = |of: &Failure| of.drop_reason == Some(DropReason::NoSocket);
        let (strays, filtered) = (earlier.only(is_stray), earlier.only(|of| !is_stray(of)));
        // TCP repairs a single loss. A rule that comes before conntrack leaves the counter as it is.
        let is_blocked = (PATTERN as u64..=self.counted).contains(&filtered.total());
        strays
            .last()
            .or(filtered.last().filter(|_| is_blocked))
            .copied()
    }
}
