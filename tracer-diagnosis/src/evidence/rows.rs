//! The counters of a node by pod, and the past of each of their rows.

use std::net::SocketAddr;

use tracer_model::{
    flow::{Flow, Side},
    past::{Past, Transport},
    peer_counts::Connects,
    snapshot::Snapshot,
};

use super::index::{Index, MultiIndex};

/// A pod, what it sends, and the address that it calls.
type Key<'a> = (&'a str, Transport, SocketAddr);

/// The indexes.
#[derive(Debug)]
pub struct Rows<'a> {
    flows: MultiIndex<&'a str, &'a Flow>,
    connects: MultiIndex<&'a str, &'a Connects>,
    pasts: Index<Key<'a>, &'a Past>,
}

impl<'a> Rows<'a> {
    pub(super) fn of(snapshot: &'a Snapshot) -> Self {
        let flows = snapshot.flows.iter();
        let of_flows = (flows.clone()).filter_map(|of| {
            Some((
                (&*of.pod, Transport::Tcp, of.called()?),
                of.past.as_deref()?,
            ))
        });
        let connects = snapshot
            .connects_by_server
            .iter()
            .filter_map(|of| Some(((&*of.pod, Transport::Tcp, of.called), of.past.as_deref()?)));
        let lookups = snapshot
            .lookups_by_server
            .iter()
            .filter_map(|of| Some(((&*of.pod, Transport::Dns, of.server), of.past.as_deref()?)));
        let datagrams = snapshot.datagrams.iter();
        let datagrams = datagrams
            .filter(|of| of.side == Side::Client)
            .filter_map(|of| {
                let called = (of.address, of.port).into();
                Some(((&*of.pod, Transport::Udp, called), of.past.as_deref()?))
            });
        // A flow comes last, because only it knows of open calls.
        let pasts = connects.chain(lookups).chain(datagrams).chain(of_flows);
        Self {
            pasts: pasts.collect(),
            flows: flows.map(|of| (&*of.pod, of)).collect(),
            connects: (snapshot.connects_by_server.iter())
                .map(|of| (&*of.pod, of))
                .collect(),
        }
    }

    /// The flows of a pod.
    pub fn flows(&self, pod: &'a str) -> impl Iterator<Item = &'a Flow> {
        self.flows.get(&pod).copied()
    }

    /// The counters of a pod's failed and waiting connects.
    pub fn connects(&self, pod: &'a str) -> impl Iterator<Item = &'a Connects> {
        self.connects.get(&pod).copied()
    }

    /// The past of a pod's calls to an address.
    pub fn past(&self, key: Key<'a>) -> Option<&'a Past> {
        self.pasts.get(&key).copied()
    }
}

/// The one that says most.
pub fn worst<'a>(all: impl Iterator<Item = &'a Past>) -> Option<&'a Past> {
    all.max_by_key(|past| {
        let rise = past.fails_more.map(|rise| rise.after.counts.failed);
        (
            rise,
            past.hangs,
            past.all.counts.failed,
            past.slower.is_some(),
        )
    })
}
