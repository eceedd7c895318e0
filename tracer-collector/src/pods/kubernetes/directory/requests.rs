//! The requests for the objects that have an address. Each reads one object, or a few, from the API server's cache.

mod annotated;
pub(super) mod named;
mod policies;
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
use k8s_openapi::api::{core::v1::Pod as PodResource, discovery::v1::EndpointSlice};
use kube::{
    Api, Client,
    api::{GetParams, ListParams, ObjectList},
    core::ApiResource,
};
use serde::de::DeserializeOwned;
use tracer_model::text::printable;

use super::{
    budget::{UNKNOWN_SIZE, random},
    lease::{Holder, Lease},
    objects::{self, PodObject},
    occupant::Occupant,
    recent::Recent,
};
use crate::pods::{
    kubernetes::{
        access::Access,
        nodes::{Nodes, PodRange},
    },
    record::Declarer,
};

/// How long an answer is valid: `STABLE` for Services and nodes, `CHANGING` for pods and endpoints, which change more often.
const STABLE: Duration = Duration::from_mins(1);
const CHANGING: Duration = Duration::from_secs(30);
/// How long the answer is valid that no object has an address.
const NOBODY: Duration = Duration::from_mins(2);
/// Pause before another request for something that the server denies.
const DENIED: Duration = Duration::from_mins(10);
/// Time between two searches for a pod by its address, in a cluster of 100 nodes. For such a search, the server checks every
/// pod of the cluster. The time grows with the square of the cluster's size, because both the pods and the agents that ask
/// grow with that size.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// An agent's first search waits for a random time. If that is shorter than this, the search is sent at once.
const SEARCH_HEAD_START: Duration = Duration::from_secs(10);

/// Some Services have an endpoint on each node, and all agents may ask for them at once. With more nodes than this, the
/// slices are counted before they are read.
const MANY_NODES: usize = 1000;
/// The most slices that are read in such a cluster. Each has up to 100 endpoints.
const MOST_SLICES: usize = 10;

/// Ports of nodes that belong to Services, unless the API server is configured otherwise.
pub(super) const NODE_PORTS: RangeInclusive<u16> = 30_000..=32_767;

/// What a question found out.
pub(super) struct Found {
    /// `None` if that is not known.
    pub leases: Option<Vec<Lease>>,
    pub valid_for: Duration,
    /// True if the address is in the range of Services, but no Service has it.
    pub is_unallocated: bool,
    /// The pod that has the address.
    pub occupant: Occupant,
}

impl Found {
    pub const fn new(leases: Option<Vec<Lease>>, valid_for: Duration) -> Self {
        Self {
            leases,
            valid_for,
            is_unallocated: false,
            occupant: Occupant::Unknown,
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
    Workloads(Declarer),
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
            Self::Workloads(kind) => kind.plural(),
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
    /// The number of requests sent for the current question.
    pub sent: u32,
}

/// What is known of the cluster's Services.
#[derive(Default)]
struct Services {
    /// True if the server has refused a field selector.
    cannot_select: bool,
    /// Lists of Services by field selector, each with the time until which it is valid.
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

    /// Begins a question that has been waiting from the moment `since`.
    pub fn begin(&mut self, since: Instant) {
        self.sent = 0;
        self.recent.begin(since, Instant::now());
    }

    /// The age of the oldest object that the current question has reused from an earlier one.
    pub fn age(&self) -> Duration {
        self.recent.age()
    }

    /// Frees the objects of earlier questions.
    pub fn forget(&mut self) {
        self.recent = Recent::new(Instant::now());
    }

    /// Drops the client after a failed question, because the server's address or the credentials may have changed.
    pub fn give_up(&mut self) {
        self.client = None;
    }

    /// Finds the object that has the address.
    pub async fn find(&mut self, address: IpAddr) -> Result<Found> {
        if let Some(service) = self.recent.service_with_slices(address) {
            let (found, has_slices) = self.with_endpoints(service, address.is_ipv4()).await?;
            // Without slices, the Service may have been deleted.
            if has_slices {
                return Ok(found);
            }
        }
        if let Some(service) = self.service(address).await? {
            let (found, has_slices) = self.with_endpoints(service, address.is_ipv4()).await?;
            // A Service without ready endpoints is read again within seconds.
            if has_slices
                && found
                    .leases
                    .iter()
                    .flatten()
                    .any(|entry| entry.holder.lacks_endpoints())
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
        let is_of_pods = self.nodes.of_pod(address).is_some();
        Ok(Found {
            is_unallocated: false,
            occupant: Occupant::of(&pods.items, is_of_pods),
            valid_for: match leases.last() {
                // The next pod may get the address at any time.
                None if is_of_pods => CHANGING,
                None => NOBODY,
                Some(lease) if matches!(lease.holder, Holder::Node(_)) => STABLE,
                Some(_) => CHANGING,
            },
            // If Services may not be read, an address without a pod may still be a Service's.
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
            && let Some(slices) = self.slices(namespace, name).await?
        {
            has_slices = !slices.items.is_empty();
            // Many endpoints are expensive to transfer, so the answer stays valid for longer.
            valid_for = CHANGING * slices.items.len().max(1) as u32;
            let now = SystemTime::now();
            let found = objects::endpoints(&slices.items, is_ipv4, service.since, now);
            *endpoints = Some(found);
        }
        let leases = Some(vec![service]);
        Ok((Found::new(leases, valid_for), has_slices))
    }

    /// The slices of a Service. `None` if they may not be read, or are too many.
    async fn slices(
        &mut self,
        namespace: &str,
        name: &str,
    ) -> Result<Option<ObjectList<EndpointSlice>>> {
        let api: Api<EndpointSlice> = Api::namespaced(self.client().await?, namespace);
        let selection = ListParams::default()
            .labels(&format!("kubernetes.io/service-name={name}"))
            .match_any();
        if self.nodes.count() > Some(MANY_NODES) && !self.is_denied(Kind::EndpointSlices) {
            self.sent += 1;
            let names = api.list_metadata(&selection).await;
            let names = self.allowed(Kind::EndpointSlices, names)?;
            if names.is_none_or(|list| list.items.len() > MOST_SLICES) {
                return Ok(None);
            }
        }
        Ok(self.list(Kind::EndpointSlices, &api, &selection).await?)
    }

    /// The pods with this address. `None` if pods may not be read, or if it is too early for another search.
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

    /// True if the server may be asked again to search all pods of the cluster.
    fn may_search(&mut self) -> bool {
        let hundreds = self.nodes.count().unwrap_or(UNKNOWN_SIZE) as f64 / 100.0;
        if hundreds <= 1.0 {
            return true;
        }
        let interval = SEARCH_INTERVAL.mul_f64(hundreds * hundreds);
        let now = Instant::now();
        // The first search waits for a random time, so that not all agents search at once in an incident.
        let wait = interval.mul_f64(random()).saturating_sub(SEARCH_HEAD_START);
        let next = *self.next_search.get_or_insert(now + wait);
        if now < next {
            return false;
        }
        self.next_search = Some(now + interval.mul_f64(0.5 + random()));
        true
    }

    async fn client(&mut self) -> Result<Client> {
        if self.client.is_none() {
            self.client = Some(self.access.client_without_retries().await?);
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
                    let effect = if matches!(kind, Kind::Workloads(_)) {
                        "annotations for expected failures do not apply"
                    } else {
                        "the other ends of failures appear without some of their names"
                    };
                    tracing::warn!(
                        "{effect}: cannot read {}: {}",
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

/// List parameters with this field selector, for an answer from the server's cache.
fn select(fields: &str) -> ListParams {
    ListParams::default().fields(fields).match_any()
}
