//! Finds the NetworkPolicies that do not allow some traffic, and the other kinds of policies that the cluster has.

use std::{net::IpAddr, sync::Arc, time::SystemTime};

use anyhow::Result;
use k8s_openapi::api::{
    core::v1::{Namespace, Pod as PodResource},
    networking::v1::NetworkPolicy,
};
use kube::{Api, api::ListParams, core::ApiResource};

use super::{Kind, NODE_PORTS, Requests};
use crate::pods::kubernetes::{
    directory::{
        changes,
        objects::{self, PodObject},
        policy::{self, Connection, Direction, Labels, Peer},
        traffic::{Blocked, Traffic},
        unseen::{by_range, may_be_pods},
    },
    names::is_plain,
};

/// API groups with policies that may decide before NetworkPolicies, or beside them.
const POLICY_GROUPS: [&str; 7] = [
    "policy.networking.k8s.io",
    "cilium.io",
    "crd.projectcalico.org",
    "k8s.ovn.org",
    "networking.k8s.aws",
    "networking.gke.io",
    "crd.antrea.io",
];
/// Most versions of a group that are read.
const MOST_VERSIONS: usize = 5;
/// The most kinds of such policies that are reported.
const MOST_KINDS: usize = 8;

impl Requests {
    /// The other kinds of policies that the API server has, such as `ciliumnetworkpolicies.cilium.io`. Every client may list
    /// these kinds.
    pub async fn find_policy_kinds(&mut self) -> Result<Vec<String>> {
        let client = self.client().await?;
        self.sent += 1;
        let groups = match client.list_api_groups().await {
            Err(kube::Error::Api(status)) if status.is_forbidden() || status.code == 404 => {
                return Ok(Vec::new());
            }
            answer => answer?.groups,
        };
        let mut kinds = Vec::new();
        for name in POLICY_GROUPS {
            let versions = groups.iter().filter(|group| group.name == name);
            // Each version may have other kinds: GKE has its FQDN policies only in an alpha version.
            for version in versions
                .flat_map(|group| &group.versions)
                .take(MOST_VERSIONS)
            {
                self.sent += 1;
                let listed = client.list_api_group_resources(&version.group_version);
                let resources = listed.await?.resources.into_iter().map(|entry| entry.name);
                let policies = resources.filter(|plural| {
                    (plural.ends_with("networkpolicies") || plural == "egressfirewalls")
                        && !plural.starts_with("staged")
                        && is_plain(plural, 63)
                });
                for kind in policies.map(|resource| format!("{resource}.{name}")) {
                    if !kinds.contains(&kind) {
                        kinds.push(kind);
                    }
                }
            }
        }
        kinds.truncate(MOST_KINDS);
        Ok(kinds)
    }

    /// True if a Service has this address and port. `None`: not known.
    async fn is_service(&mut self, address: IpAddr, port: u16) -> Result<Option<bool>> {
        if self.nodes.with_address(address).is_some() {
            return Ok(Some(NODE_PORTS.contains(&port)));
        }
        if self.nodes.of_pod(address).is_some() || self.recent.pod_at(address).is_some() {
            return Ok(Some(false));
        }
        // kube-proxy also rejects packets to the second address of a Service, and to that of its load balancer.
        let has_service = self.service(address).await?.is_some()
            || (self.by_other_address(address).await?).is_some_and(|found| !found.is_unallocated);
        Ok((has_service || self.knows_services()).then_some(has_service))
    }

    /// The peer at this address as policies see it. For a pod, also returns since when it has the address. `own` is the
    /// address of the pod at the other end.
    async fn peer(
        &mut self,
        address: IpAddr,
        own: Option<IpAddr>,
    ) -> Result<(Peer, Option<SystemTime>)> {
        if self.nodes.with_address(address).is_some() {
            return Ok((Peer::Node, None));
        }
        // The server finds pods by their first address only.
        let Some(own) = own.filter(|own| own.is_ipv4() == address.is_ipv4()) else {
            return Ok((Peer::Unknown, None));
        };
        let mut pod = self.recent.pod_at(address);
        if pod.is_none() {
            let Some(pods) = self.pods(address).await? else {
                return Ok((Peer::Unknown, None));
            };
            pod = pods.items.into_iter().find(|pod| !objects::is_over(pod));
        }
        let Some(pod) = pod else {
            let is_unseen = self.nodes.of_pod(address).is_some() || may_be_pods(address, own);
            let peer = if is_unseen {
                Peer::Unknown
            } else {
                Peer::Other
            };
            return Ok((peer, None));
        };
        let Some(peer) = objects::selectable(&pod) else {
            return Ok((Peer::Node, None));
        };
        let lease = objects::pods(&[pod], SystemTime::now()).pop();
        Ok((Peer::Pod(peer), lease.map(|lease| lease.since)))
    }

    /// Finds the policies that select the pod and do not allow this traffic.
    pub async fn find_blocking(&mut self, traffic: &Traffic) -> Result<Blocked> {
        let now = SystemTime::now();
        let nothing = Blocked {
            policies: Vec::new(),
            since: now,
            changes: Vec::new(),
        };
        let Some((namespace, name)) = traffic.pod.split_once('/') else {
            return Ok(nothing);
        };
        // See below: policies cannot be compared with a packet to a Service.
        let may_be_service = traffic.direction == Direction::Egress && !traffic.is_dns_cache;
        if may_be_service && self.recent.service(traffic.peer).is_some() {
            return Ok(nothing);
        }
        let policies = self.policies(namespace).await?;
        if !policy::any_concerns(&policies, traffic.direction) {
            return Ok(nothing);
        }
        let Some(object) = self.pod(namespace, name).await? else {
            return Ok(nothing);
        };
        let Some(pod) = objects::selectable(&object) else {
            return Ok(nothing);
        };
        if !policy::any_selects(&policies, &pod, traffic.direction) {
            return Ok(nothing);
        }
        // Packets to a Service are translated before policies see them, unless the Service has no endpoints: then kube-proxy
        // rejects them. Policies are about addresses and ports of pods, so they cannot be compared with such a packet.
        let is_service = if may_be_service {
            self.is_service(traffic.peer, traffic.port).await?
        } else {
            Some(false)
        };
        if is_service == Some(true) {
            return Ok(nothing);
        }
        let (peer, peer_since) = if traffic.is_dns_cache {
            (Peer::Other, None)
        } else {
            self.peer(traffic.peer, objects::address(&object)).await?
        };
        let peer = match (peer, traffic.direction, objects::address(&object)) {
            (Peer::Unknown, Direction::Ingress, Some(own)) => {
                by_range(traffic.peer, own, |address| self.nodes.of_pod(address))
            }
            (peer, ..) => peer,
        };
        // A host calls its pods from a bridge's address, for example to probe them. Policies do not apply to those calls.
        let is_elsewhere = || {
            let node = self.nodes.of_pod(traffic.peer);
            node.is_some_and(|node| objects::node(&object) != Some(node.as_str()))
        };
        if traffic.direction == Direction::Ingress
            && matches!(peer, Peer::Unknown)
            && !is_elsewhere()
        {
            return Ok(nothing);
        }
        if is_service.is_none() && !matches!(peer, Peer::Pod(_)) {
            return Ok(nothing);
        }
        let mut peer_namespace = None;
        if let Peer::Pod(pod) = &peer
            && policy::select_namespaces(&policies)
        {
            peer_namespace = self.labels(&pod.namespace).await?;
        }
        let connection = Connection {
            direction: traffic.direction,
            pod: &pod,
            peer: &peer,
            peer_address: traffic.peer,
            protocol: traffic.protocol,
            port: traffic.port,
            peer_namespace: peer_namespace.as_ref(),
            are_blocks_external: traffic.are_blocks_external,
        };
        let changed = policies
            .iter()
            .map(|item| objects::changed(&item.metadata, now));
        let names = policy::blocking(&policies, &connection);
        let blocking = policies.iter().filter(|item| {
            item.metadata
                .name
                .as_ref()
                .is_some_and(|name| names.contains(name))
        });
        Ok(Blocked {
            changes: blocking.flat_map(changes::of_policy).collect(),
            policies: names
                .iter()
                .map(|name| format!("{namespace}/{name}"))
                .collect(),
            since: changed.chain(peer_since).max().unwrap_or(now),
        })
    }

    /// The policies of a namespace.
    async fn policies(&mut self, namespace: &str) -> Result<Arc<[NetworkPolicy]>> {
        if let Some(policies) = self.recent.policies(namespace) {
            return Ok(policies);
        }
        let api: Api<NetworkPolicy> = Api::namespaced(self.client().await?, namespace);
        let all = ListParams::default().match_any();
        let policies = self.list(Kind::Policies, &api, &all).await?;
        let policies: Arc<[_]> = policies.map_or_else(Vec::new, |all| all.items).into();
        self.recent.keep_policies(namespace, policies.clone());
        Ok(policies)
    }

    async fn pod(&mut self, namespace: &str, name: &str) -> Result<Option<PodObject>> {
        if let Some(pod) = self.recent.pod(namespace, name) {
            return Ok(Some(pod));
        }
        let resource = ApiResource::erase::<PodResource>(&());
        let api = Api::namespaced_with(self.client().await?, namespace, &resource);
        let pod = self.get(Kind::Pods, &api, name).await?;
        Ok(pod.inspect(|pod| self.recent.keep_pod(pod)))
    }

    /// The labels of a namespace.
    async fn labels(&mut self, namespace: &str) -> Result<Option<Labels>> {
        if let Some(labels) = self.recent.labels(namespace) {
            return Ok(Some(labels));
        }
        let api: Api<Namespace> = Api::all(self.client().await?);
        let object = self.get(Kind::Namespaces, &api, namespace).await?;
        let labels = object.and_then(|found| found.metadata.labels);
        Ok(labels.inspect(|labels| self.recent.keep_labels(namespace, labels.clone())))
    }
}
