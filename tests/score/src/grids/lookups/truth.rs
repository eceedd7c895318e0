//! The right answer for a cell, with the real names and addresses. It is saved, so that a recording can be graded again.

use anyhow::Result;
use cluster::scene::Pod;
use serde::{Deserialize, Serialize};

use super::{
    cell::{Fault, Group, Server},
    names::{self, SEARCH},
    pods::{self, Pods, SERVER},
    upstream::Upstreams,
};

/// A fault of one client pod, replica, upstream or zone hits the first entry of the corresponding list.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Truth {
    /// `None` in a healthy cell.
    pub fault: Option<Fault>,
    pub namespace: String,
    /// If the fault is limited to some zones or search domains, this lists them. All of their queries are hit.
    pub hit_domains: Vec<String>,
    pub domains: Vec<String>,
    /// The query type or the transport that the fault hits, for the groups `QueryType` and `Transport`.
    pub value: String,
    pub ceiling: usize,
    pub clients: Vec<String>,
    /// The name and the address of each replica.
    pub replicas: Vec<[String; 2]>,
    /// The name of the servers' Deployment and Service, and the Service's address.
    pub service: [String; 2],
    pub upstreams: Vec<String>,
    /// The configuration of the first replica, during the fault.
    pub configuration: String,
    /// What the clients' logs show.
    pub effect: String,
    /// Why the cell does not count.
    pub not_run: Option<String>,
}

impl Truth {
    pub fn of(upstreams: &Upstreams, pods: &Pods) -> Result<Self> {
        let cell = &upstreams.cell;
        let zones = names::zones(cell);
        let owned = |all: &[&str]| all.iter().map(|of| (*of).to_owned()).collect::<Vec<_>>();
        let group = cell.fault().map(|fault| fault.group);
        let replica = |pod: &Pod| Ok([pod.name.clone(), pods::ipv4(pod)?.to_string()]);
        Ok(Self {
            fault: cell.fault(),
            namespace: pods.scene.namespace.clone(),
            hit_domains: owned(match group {
                Some(Group::Zone) => &zones[..1],
                Some(Group::SearchDomain) => &SEARCH[1..],
                Some(Group::Upstream) if cell.server == Server::Dnsmasq => &zones[..2],
                _ => &[],
            }),
            domains: [owned(&zones), owned(&SEARCH)].concat(),
            value: match group {
                Some(Group::QueryType) => cell.query_type(),
                Some(Group::Transport) if cell.hits_tcp() => "TCP",
                Some(Group::Transport) => "UDP",
                _ => "",
            }
            .to_owned(),
            ceiling: if cell.has_ceiling() {
                cell.details.ceiling
            } else {
                0
            },
            clients: pods.clients.iter().map(|pod| pod.name.clone()).collect(),
            replicas: pods.servers.iter().map(replica).collect::<Result<_>>()?,
            service: [SERVER.to_owned(), pods.service.clone()],
            upstreams: upstreams
                .addresses
                .iter()
                .map(ToString::to_string)
                .collect(),
            ..Self::default()
        })
    }
}
