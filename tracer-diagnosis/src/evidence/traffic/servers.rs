//! The pods that serve a subject, and those that they call in turn.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use tracer_model::flow::{Flow, Side, Traffic};

use super::{Connections, peers::Name};
use crate::thresholds::{CALLS_PER_ANSWER, FOLLOWED_PODS, FOLLOWED_SERVERS, MAIN_PEERS, ratio};

/// A pod that the subject's calls depend on.
#[derive(Clone, Debug)]
pub struct Server<'a> {
    /// That pod.
    pub pod: &'a str,
    /// The ports at which it is called.
    pub ports: BTreeSet<u16>,
    /// The pods at which the calls begin. Empty for the pod of a Service that is asked for.
    pub clients: BTreeSet<&'a str>,
    /// The servers between them and this one.
    pub through: Vec<&'a str>,
    /// The calls to it. If its node does not show them, those to its Service.
    pub traffic: Traffic,
}

impl<'a> Connections<'a> {
    /// Each pod once, the closest to the subject first.
    pub fn servers(&self) -> Vec<Server<'a>> {
        let (mut all, subject) = (Vec::new(), self.subject());
        let (mut level, mut known) = if self.scope.service().is_some() {
            let pods = subject.into_iter().map(|pod| self.backend(pod));
            (pods.collect(), BTreeSet::new())
        } else {
            (self.called_by(&subject), subject)
        };
        for _ in 0..FOLLOWED_SERVERS {
            level.retain(|of| known.insert(of.pod));
            level.truncate(FOLLOWED_PODS);
            let next = level.iter().flat_map(|of| self.behind(of)).collect();
            all.extend(std::mem::replace(&mut level, next));
        }
        all
    }

    /// The addresses whose names a verdict needs, the most important first. Each has the end that the pod with the flow is.
    pub fn unnamed(&self) -> Vec<(Side, IpAddr)> {
        let subject = self.subject();
        let main =
            |pods: &BTreeSet<&str>, side| self.peers(pods, side).into_iter().take(MAIN_PEERS);
        let mut peers: Vec<_> = main(&subject, Side::Server).collect();
        if self.scope.service().is_none() {
            peers.splice(..0, main(&subject, Side::Client));
            for server in self
                .servers()
                .iter()
                .filter(|of| of.through.len() + 1 < FOLLOWED_SERVERS)
            {
                let called = main(&[server.pod].into(), Side::Client);
                peers.extend(called.filter(|of| self.is_needed(server, &of.traffic)));
            }
        } else {
            // The errors that its pods get may explain those that they give.
            let called = main(&subject, Side::Client);
            peers.extend(called.filter(|of| !of.traffic.errors.is_empty()));
        }
        let unnamed = peers
            .iter()
            .filter(|of| matches!(of.name, Name::Address(_)));
        let strays = self.strays.iter().map(|of| of.receiver.address.ip());
        let strays = strays
            .filter(|at| self.pod_at(*at).is_none())
            .take(MAIN_PEERS);
        unnamed
            .map(|of| (of.flows[0].side, of.flows[0].address))
            .chain(strays.map(|at| (Side::Client, at)))
            .collect()
    }

    /// A pod of the Service that is asked for.
    fn backend(&self, pod: &'a str) -> Server<'a> {
        let services = self.directory.services.iter();
        let declared = services.filter_map(|of| Some(of.backends.first()?.port()));
        let mut ports: BTreeSet<u16> = declared.collect();
        if ports.is_empty() {
            ports.extend(self.of_pod(pod, Side::Server).map(|of| of.port));
        }
        Server {
            pod,
            ports,
            clients: BTreeSet::new(),
            through: Vec::new(),
            traffic: self.served(pod),
        }
    }

    /// True if a server makes these calls so often that its answers may depend on them, or if both have errors.
    fn is_needed(&self, server: &Server, calls: &Traffic) -> bool {
        let own = self.served(server.pod);
        ratio(calls.calls(), own.calls()) >= CALLS_PER_ANSWER
            || !calls.errors.is_empty() && !own.errors.is_empty()
    }

    fn behind(&self, server: &Server<'a>) -> Vec<Server<'a>> {
        let mut next = self.called_by(&[server.pod].into());
        next.retain(|of| self.is_needed(server, &of.traffic));
        for of in &mut next {
            of.clients.clone_from(&server.clients);
            of.through = [&server.through[..], &[server.pod]].concat();
        }
        next
    }

    /// The first pod of each peer, then the second, and so on. Thus a large Service does not displace the others.
    fn called_by(&self, clients: &BTreeSet<&'a str>) -> Vec<Server<'a>> {
        let arrived = self.arrivals(clients);
        let mut called: BTreeMap<&str, (_, BTreeSet<u16>, Vec<&Flow>)> = BTreeMap::new();
        let peers = self.peers(clients, Side::Client);
        for (rank, peer) in peers.iter().take(MAIN_PEERS).enumerate() {
            let flows = peer
                .flows
                .iter()
                .filter(|of| !of.via_proxy)
                .take(FOLLOWED_PODS);
            let ends = flows.flat_map(|flow| {
                let mut pods = self.pods_behind(flow);
                // A server may not show a connection that it has not accepted.
                if flow.traffic.waiting == 0
                    && pods.iter().any(|(pod, _)| arrived.contains_key(pod))
                {
                    pods.retain(|(pod, _)| arrived.contains_key(pod) || !self.is_watched(pod));
                }
                pods.into_iter().map(move |end| (end, *flow))
            });
            for (place, ((pod, port), flow)) in ends.enumerate() {
                let (_, ports, flows) =
                    called
                        .entry(pod)
                        .or_insert(((place, rank), [].into(), Vec::new()));
                ports.insert(port);
                flows.push(flow);
            }
        }
        for (pod, own) in arrived {
            let (_, ports, flows) =
                called
                    .entry(pod)
                    .or_insert(((0, MAIN_PEERS), [].into(), Vec::new()));
            ports.extend(own.iter().map(|of| of.port));
            if flows.iter().all(|of| of.traffic.waiting == 0) {
                *flows = own;
            }
        }
        let mut called = Vec::from_iter(called);
        called.sort_by_key(|(_, (order, ..))| *order);
        let servers = called.into_iter().map(|(pod, (_, ports, flows))| Server {
            pod,
            ports,
            clients: flows.iter().filter_map(|of| self.client(of)).collect(),
            through: Vec::new(),
            traffic: flows.iter().map(|of| &of.traffic).sum(),
        });
        servers.collect()
    }

    /// The flows in which servers have seen these clients, by server.
    fn arrivals(&self, clients: &BTreeSet<&'a str>) -> BTreeMap<&'a str, Vec<&'a Flow>> {
        let mut arrived: BTreeMap<&str, Vec<&Flow>> = BTreeMap::new();
        for flow in clients
            .iter()
            .filter_map(|pod| self.by_client.get(pod))
            .flatten()
        {
            arrived.entry(&flow.pod).or_default().push(flow);
        }
        arrived
    }

    fn client(&self, flow: &'a Flow) -> Option<&'a str> {
        match flow.side {
            Side::Client => Some(&flow.pod),
            Side::Server => self.pods.get(&flow.address).copied(),
        }
    }

    /// The pods that a client's flow may have reached, each with its port.
    pub fn pods_behind(&self, flow: &Flow) -> Vec<(&'a str, u16)> {
        let service = flow.called().and_then(|to| self.service(to));
        match service.filter(|of| of.address == flow.called()) {
            Some(service) => self.backends(service),
            None => Vec::from_iter(self.pods.get(&flow.address).map(|pod| (*pod, flow.port))),
        }
    }
}
