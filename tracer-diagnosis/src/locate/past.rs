//! Finds the past of a symptom's calls. If the client is new on its node, the server's node may have it.

use std::net::IpAddr;

use tracer_model::{
    flow::{Flow, Side},
    past::{Past, Transport},
};

use crate::evidence::{Evidence, cluster::Node, index::MultiIndex, rows::worst};
use crate::symptoms::{Symptom, What};
use crate::thresholds::SAMPLE;

/// The flows at which servers see more failures than before, by the client's address.
pub struct Pasts<'a>(MultiIndex<IpAddr, &'a Flow>);

impl<'a> Pasts<'a> {
    pub fn of(nodes: &[Node<'a>]) -> Self {
        let flows = (nodes.iter()).flat_map(|node| node.evidence.counters.snapshot.flows.iter());
        let failing = flows
            .filter(|flow| flow.side == Side::Server && flow.fails_more() && !flow.is_inside_pod());
        Self(failing.map(|flow| (flow.address, flow)).collect())
    }

    /// The symptom needs its route.
    pub fn find(&self, evidence: &Evidence<'a>, symptom: &Symptom<'a>) -> Option<&'a Past> {
        let own = symptom.past.or_else(|| of_node(evidence, symptom));
        // The client's own past decides once it has any answer.
        let is_new = own.is_none_or(|past| past.all.counts.answered == 0);
        let at_server = || {
            let client = symptom.events.last()?.host()?;
            let servers = symptom.route.iter().flat_map(|route| &route.servers);
            let is_called = |flow: &&&Flow| {
                let mut servers = servers
                    .clone()
                    .map(|server| (server.end.name, server.address.port()));
                servers.any(|server| server == (Some(&*flow.pod), flow.port))
            };
            let flows = self.0.get(&client).filter(is_called);
            worst(flows.filter_map(|flow| flow.past.as_deref()))
        };
        let is_request = matches!(symptom.what, What::Established(_)) && symptom.is_own_call();
        (is_new && is_request).then(at_server).flatten().or(own)
    }
}

fn of_node<'a>(evidence: &Evidence<'a>, symptom: &Symptom<'a>) -> Option<&'a Past> {
    let (pod, called, rows) = (symptom.pod?, symptom.called?, &evidence.rows);
    let transport = match symptom.what {
        What::Established(_) if !symptom.is_own_call() => {
            let is_own = |flow: &&Flow| match symptom.is_server_end {
                _ if flow.side == Side::Client => false,
                true => flow.address == called.ip(),
                false => flow.port == called.port(),
            };
            let flows = rows.flows(pod).filter(is_own);
            return worst(flows.filter_map(|flow| flow.past.as_deref()));
        }
        _ if symptom.lookup_cause().is_some() => Transport::Dns,
        What::Established(_) => Transport::Tcp,
        _ if symptom.connect_result().is_some() => Transport::Tcp,
        What::Packets if symptom.packet()?.is_udp => Transport::Udp,
        _ => return None,
    };
    // If a BPF program translates a Service at the socket, the counters have the backend.
    let backends = (symptom.events.iter().rev().take(SAMPLE)).filter_map(|event| event.backend);
    let of = |address| rows.past((pod, transport, address));
    of(called).or_else(|| worst(symptom.server.into_iter().chain(backends).filter_map(of)))
}
