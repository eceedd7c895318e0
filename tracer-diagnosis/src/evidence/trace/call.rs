//! What a trace is about, and who takes part in it.

use std::net::{IpAddr, SocketAddr};

use tracer_model::snapshot::Snapshot;
use tracer_model::trace::{Kind, Target, Trace, Watch};

/// The calls of one client to one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The client's node.
    pub node: String,
    /// `NS/NAME` of the client.
    pub pod: String,
    /// Its address, if an event shows it.
    pub client: Option<IpAddr>,
    /// The packets that seem to get lost.
    pub kind: Kind,
    /// The address that it calls.
    pub called: SocketAddr,
    /// The address behind a Service if that is known, else the same.
    pub server: SocketAddr,
    /// True if the server is known to be a part of the cluster.
    pub is_in_cluster: bool,
    /// The other nodes that the calls are known to pass or reach.
    pub other_nodes: Vec<String>,
    /// True for a connect that waits, has no known place yet, and will send its SYN again. That may take half a minute.
    pub awaits_syn: bool,
}

impl Call {
    /// The kinds of packets that are traced for it. A client whose connection hangs soon opens a new one.
    pub fn kinds(&self) -> &'static [Kind] {
        match self.kind {
            Kind::Connects => &[Kind::Connects],
            Kind::Lookups => &[Kind::Lookups],
            Kind::Segments => &[Kind::Segments, Kind::Connects],
        }
    }

    /// What its own node traces.
    pub fn targets(&self) -> impl Iterator<Item = Target> {
        let servers = [
            Some(self.called),
            (self.server != self.called).then_some(self.server),
        ];
        self.kinds().iter().flat_map(move |kind| {
            servers.into_iter().flatten().map(|server| Target {
                kind: *kind,
                client: self.client,
                pod: Some(self.pod.clone()),
                server,
            })
        })
    }

    /// The watches of its own node that were made for it.
    pub(super) fn watches<'a>(&self, trace: &'a Trace) -> impl Iterator<Item = &'a Watch> + Clone {
        trace.watches.iter().filter(|Watch { target, .. }| {
            self.kinds().contains(&target.kind)
                && [self.called, self.server].contains(&target.server)
                && (target.pod.as_ref() == Some(&self.pod)
                    || self.client.is_some() && target.client == self.client)
        })
    }
}

/// One node's part of a trace.
#[derive(Clone, Copy, Debug)]
pub struct Part<'a> {
    /// The node's name.
    pub node: &'a str,
    /// Has the node's addresses.
    pub snapshot: &'a Snapshot,
    /// What it has seen.
    pub trace: &'a Trace,
}

impl<'a> Part<'a> {
    /// All that a node has kept.
    pub fn all(node: &'a str, snapshot: &'a Snapshot) -> impl Iterator<Item = Self> {
        snapshot.node_facts.traces.iter().map(move |trace| Self {
            node,
            snapshot,
            trace,
        })
    }

    /// True if the node itself is known not to have this address.
    pub(super) fn lacks(self, address: IpAddr) -> bool {
        let (own, others) = (
            &self.snapshot.node_facts.host_addresses,
            &self.snapshot.addresses.node,
        );
        // Link-local addresses are not listed.
        let is_listed = !matches!(address, IpAddr::V6(of) if of.is_unicast_link_local());
        is_listed && !own.is_empty() && !own.contains(&address) && !others.contains(&address)
    }
}
