//! The requests for the objects that have an address. Each reads one object, or a few, from the API server's cache.

pub(super) mod named;
mod services;

use std::{
    collections::HashMap,
    fmt::Debug,
    net::IpAddr,
    ops::RangeInclusive,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use anyhow::Result;
use k8s_openapi::api::{
    core::v1::{Namespace, Pod as PodResource},
    discovery::v1::EndpointSlice,
    networking::v1::NetworkPolicy,
};
use kube::{
    Api, Client,
    api::{GetParams, ListParams, ObjectList},
    core::ApiResource,
};
use serde::de::DeserializeOwned;

use super::{
    budget::{UNKNOWN_SIZE, random},
    lease::{Holder, Lease},
    objects::{self, PodObject},
    policy::{self, Connection, Direction, Labels, Peer},
    recent::Recent,
    traffic::{Blocked, Traffic},
    unseen::may_be_pods,
};
use crate::{
    output::printable,
    pods::kubernetes::{
        access::Access,
        nodes::{Nodes, PodRange},
    },
};

/// How long the names of Services and nodes are valid, and those of pods and endpoints, which change more often.
const STABLE: Duration = Duration::from_mins(1);
const CHANGING: Duration = Duration::from_secs(30);
/// How long an address counts as one that nobody has.
const NOBODY: Duration = Duration::from_mins(2);
/// Pause before another request for something that the server denies.
const DENIED: Duration = Duration::from_mins(10);
/// The server looks at every pod of the cluster to find one by its address. Time between two such requests in a cluster of
/// 100 nodes. It grows with the square of the cluster's size, because so do the pods and the agents that ask.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// Ports of nodes that belong to Services, unless the API server is configured otherwise.
pub(super) const NODE_PORTS: RangeInclusive<u16> = 30_000..=32_767;

/// What a question found out.
pub(super) struct Found {
    /// `None` if that is not known.
    pub leases: Option<Vec<Lease>>,
    pub valid_for: Duration,
    /// True for an address in the range of Services that none has.
    pub is_unallocated: bool,
}

impl Found {
    pub const fn new(leases: Option<Vec<Lease>>, valid_for: Duration) -> Self {
        Self {
            leases,
            valid_for,
            is_unallocated: false,
        }
    }
}

/// The objects that are asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    Policies,
    Namespaces,
    Services,
    ServiceRanges,
    EndpointSlices,
    Pods,
}

impl Kind {
    const fn name(self) -> &'static str {
        match self {
            Self::Policies => "networkpolicies",
            Self::Namespaces => "namespaces",
            Self::Services => "services",
            Self::ServiceRanges => "servicecidrs",
            Self::EndpointSlices => "endpointslices",
            Self::Pods => "pods",
        }
    }
}

/// The client of the API server, and what it has learned about the server.
pub(super) struct Requests {
    access: Access,
    nodes: Arc<Nodes>,
    client: Option<Client>,
    services: Services,
    /// What the server denies, and since when.
    denied: HashMap<Kind, Instant>,
    next_search: Option<Instant>,
    recent: Recent,
    /// Requests for the current question.
    pub sent: u32,
}

/// What is known of the cluster's Services.
#[derive(Default)]
struct Services {
    /// True if the server has refused a field selector.
    cannot_select: bool,
    /// By their selector, each valid until then.
    lists: HashMap<&'static str, (Instant, Arc<[Lease]>)>,
    ranges: Option<(Instant, Vec<PodRange>)>,
}

impl Requests {
    pub fn new(access: Access, nodes: Arc<Nodes>) -> Self {
        Self {
            access,
            nodes,
            client: None,
            services: Services::default(),
            denied: HashMap::new(),
            next_search: None,
            recent: Recent::new(Instant::now()),
            sent: 0,
        }
    }

    /// Begins a question that has been open since then.
    pub fn begin(&mut self, since: Instant) {
        self.sent = 0;
        self.recent.begin(since, Instant::now());
    }

    /// The age of the oldest object that the current question has taken over from an earlier one.
    pub fn age(&self) -> Duration {
        self.recent.age()
    }

    /// Frees the objects of earlier questions.
    pub fn forget(&mut self) {
        self.recent = Recent::new(Instant::now());
    }

    /// After a question that failed: the address of the server or the credentials may have changed.
    pub fn give_up(&mut self) {
        self.client = None;
    }

    /// Finds who has the address.
    pub async fn find(&mut self, address: IpAddr) -> Result<Found> {
        if let Some(service) = self.recent.service_with_slices(address) {
            let (found, has_slices) = self.with_endpoints(service, address.is_ipv4()).await?;
            // Otherwise the Service may have been deleted.
            if has_slices {
                return Ok(found);
            }
        }
        if let Some(service) = self.service(address).await? {
            let (found, has_slices) = self.with_endpoints(service, address.is_ipv4()).await?;
            // Such a Service is asked for again within seconds.
            if has_slices
                && found
                    .leases
                    .iter()
                    .flatten()
                    .any(|of| of.holder.lacks_endpoints())
            {
                self.recent.note_slices(address);
            }
            return Ok(found);
        }
        let pods = self.pods(address).await?;
        if pods.as_ref().is_none_or(|pods| pods.items.is_empty())
            && self.nodes.of_pod(address).is_none()
            && let Some(found) = self.by_other_address(address).await?
        {
            return Ok(found);
        }
        let Some(pods) = pods else {
            return Ok(Found::new(None, CHANGING));
        };
        let leases = objects::pods(&pods.items, SystemTime::now());
        Ok(Found {
            is_unallocated: false,
            valid_for: match leases.last() {
                None => NOBODY,
                Some(lease) if matches!(lease.holder, Holder::Node(_)) => STABLE,
                Some(_) => CHANGING,
            },
            // It may be the address of a Service.
            leases: (!leases.is_empty() || !self.is_denied(Kind::Services)).then_some(leases),
        })
    }

    /// Adds the endpoints to a Service. Also returns whether it has any slices.
    async fn with_endpoints(&mut self, mut service: Lease, is_ipv4: bool) -> Result<(Found, bool)> {
        let mut valid_for = STABLE;
        let mut has_slices = false;
        if let Holder::Service {
            name, endpoints, ..
        } = &mut service.holder
            && let Some((namespace, name)) = name.split_once('/')
        {
            let api: Api<EndpointSlice> = Api::namespaced(self.client().await?, namespace);
            let selection = ListParams::default()
                .labels(&format!("kubernetes.io/service-name={name}"))
                .match_any();
            if let Some(slices) = self.list(Kind::EndpointSlices, &api, &selection).await? {
                has_slices = !slices.items.is_empty();
                // Many endpoints are much to transfer.
                valid_for = CHANGING * slices.items.len().max(1) as u32;
                let now = SystemTime::now();
                let found = objects::endpoints(&slices.items, is_ipv4, service.since, now);
                *endpoints = Some(found);
            }
        }
        let leases = Some(vec![service]);
        Ok((Found::new(leases, valid_for), has_slices))
    }

    /// The pods with this address. `None` if they may not be asked for, or not now.
    async fn pods(&mut self, address: IpAddr) -> Result<Option<ObjectList<PodObject>>> {
        let selection = match self.nodes.of_pod(address) {
            // The server has an index by node.
            Some(node) => format!("spec.nodeName={node},status.podIP={address}"),
            None if self.may_search() => format!("status.podIP={address}"),
            None => return Ok(None),
        };
        let api = self.all::<PodObject, PodResource>().await?;
        let mut pods = self.list(Kind::Pods, &api, &select(&selection)).await?;
        if let Some(pods) = &mut pods {
            pods.items
                .retain(|pod| objects::address(pod) == Some(address));
            for pod in &pods.items {
                self.recent.keep_pod(pod);
            }
        }
        Ok(pods)
    }

    /// True if the server may look at all pods again.
    fn may_search(&mut self) -> bool {
        let hundreds = self.nodes.count().unwrap_or(UNKNOWN_SIZE) as f64 / 100.0;
        if hundreds <= 1.0 {
            return true;
        }
        let interval = SEARCH_INTERVAL.mul_f64(hundreds * hundreds);
        let now = Instant::now();
        // In an incident, agents do not begin all at once.
        let next = *(self.next_search).get_or_insert_with(|| now + interval.mul_f64(random()));
        if now < next {
            return false;
        }
        self.next_search = Some(now + interval.mul_f64(0.5 + random()));
        true
    }

    /// True if a Service has this address and port. `None`: not known.
    async fn is_service(&mut self, address: IpAddr, port: u16) -> Result<Option<bool>> {
        if self.nodes.with_address(address).is_some() {
            return Ok(Some(NODE_PORTS.contains(&port)));
        }
        if self.nodes.of_pod(address).is_some() || self.recent.pod_at(address).is_some() {
            return Ok(Some(false));
        }
        let has_service = self.service(address).await?.is_some();
        Ok((has_service || self.knows_services()).then_some(has_service))
    }

    /// Who has this address as policies see it, and since when if that is a pod. `own` is the address of the pod at the
    /// other end.
    async fn peer(
        &mut self,
        address: IpAddr,
        own: Option<IpAddr>,
    ) -> Result<(Peer, Option<SystemTime>)> {
        if self.nodes.with_address(address).is_some() {
            return Ok((Peer::Other, None));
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
            return Ok((Peer::Other, None));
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
        };
        let Some((namespace, name)) = traffic.pod.split_once('/') else {
            return Ok(nothing);
        };
        // See below: policies cannot be compared with a packet to a Service.
        if traffic.direction == Direction::Egress && self.recent.service(traffic.peer).is_some() {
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
        let is_service = match traffic.direction {
            Direction::Egress => self.is_service(traffic.peer, traffic.port).await?,
            Direction::Ingress => Some(false),
        };
        if is_service == Some(true) {
            return Ok(nothing);
        }
        let (peer, peer_since) = self.peer(traffic.peer, objects::address(&object)).await?;
        // A host calls its pods from a bridge's address, for example to probe them, and policies do not apply to that.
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
        };
        let changed = policies
            .iter()
            .map(|of| objects::changed(&of.metadata, now));
        Ok(Blocked {
            policies: (policy::blocking(&policies, &connection).iter())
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
        let labels = object.and_then(|of| of.metadata.labels);
        Ok(labels.inspect(|labels| self.recent.keep_labels(namespace, labels.clone())))
    }

    async fn client(&mut self) -> Result<Client> {
        if self.client.is_none() {
            let config = self.access.load().await?;
            self.client = Some(Client::try_from(config)?);
        }
        Ok(self.client.clone().expect("it was made if there was none"))
    }

    async fn all<K, R>(&mut self) -> Result<Api<K>>
    where
        K: kube::Resource<DynamicType = ApiResource>,
        R: kube::Resource<DynamicType = ()>,
    {
        Ok(Api::all_with(
            self.client().await?,
            &ApiResource::erase::<R>(&()),
        ))
    }

    /// `None` if the server denies access, or does not have such objects.
    async fn list<K>(
        &mut self,
        kind: Kind,
        api: &Api<K>,
        selection: &ListParams,
    ) -> kube::Result<Option<ObjectList<K>>>
    where
        K: Clone + DeserializeOwned + Debug,
    {
        if self.is_denied(kind) {
            return Ok(None);
        }
        self.sent += 1;
        let answer = api.list(selection).await;
        self.allowed(kind, answer)
    }

    /// `None` if the server denies access, or has no object with this name.
    async fn get<K>(&mut self, kind: Kind, api: &Api<K>, name: &str) -> kube::Result<Option<K>>
    where
        K: Clone + DeserializeOwned + Debug,
    {
        if self.is_denied(kind) {
            return Ok(None);
        }
        self.sent += 1;
        match api.get_with(name, &GetParams::any()).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
            answer => self.allowed(kind, answer),
        }
    }

    fn is_denied(&self, kind: Kind) -> bool {
        let denied = self.denied.get(&kind);
        denied.is_some_and(|at| at.elapsed() < DENIED)
    }

    /// Notes what the server denies, and logs it once.
    fn allowed<T>(&mut self, kind: Kind, answer: kube::Result<T>) -> kube::Result<Option<T>> {
        match answer {
            Err(kube::Error::Api(status)) if status.is_forbidden() || status.code == 404 => {
                // Kubernetes has ServiceCIDRs since 1.33.
                if self.denied.insert(kind, Instant::now()).is_none() && kind != Kind::ServiceRanges
                {
                    tracing::warn!(
                        "the other ends of failures appear without some of their names: cannot read {}: {}",
                        kind.name(),
                        printable(&status.message)
                    );
                }
                Ok(None)
            }
            answer => answer.map(Some),
        }
    }
}

/// From the server's cache.
fn select(fields: &str) -> ListParams {
    ListParams::default().fields(fields).match_any()
}
