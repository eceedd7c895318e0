//! The requests for the objects that have an address. Each reads one object, or a few, from the API server's cache.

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
use crate::pods::kubernetes::{
    access::Access,
    nodes::{Nodes, PodRange},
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
/// The first searches of this time are sent at once.
const SEARCH_HEAD_START: Duration = Duration::from_secs(10);

/// Some Services have an endpoint on each node, and all agents may ask for them at once. With more nodes than this, the slices
/// are counted before they are read.
const MANY_NODES: usize = 1000;
/// Most slices that are read then. Each has up to 100 endpoints.
const MOST_SLICES: usize = 10;

/// Ports of nodes that belong to Services, unless the API server is configured otherwise.
pub(super) const NODE_PORTS: RangeInclusive<u16> = 30_000..=32_767;

/// What a question found out.
pub(super) struct Found {
    /// `None` if that is not known.
    pub leases: Option<Vec<Lease>>,
    pub valid_for: Duration,
    /// True for an address in the range of Services that none has.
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
        let is_of_pods = self.nodes.of_pod(address).is_some();
        Ok(Found {
            is_unallocated: false,
            occupant: Occupant::of(&pods.items, is_of_pods),
            valid_for: match leases.last() {
                // The next pod may get it at any time.
                None if is_of_pods => CHANGING,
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
            && let Some(slices) = self.slices(namespace, name).await?
        {
            has_slices = !slices.items.is_empty();
            // Many endpoints are much to transfer.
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
            if names.is_none_or(|of| of.items.len() > MOST_SLICES) {
                return Ok(None);
            }
        }
        Ok(self.list(Kind::EndpointSlices, &api, &selection).await?)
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
        // In an incident, agents do not begin all at once. Chance decides which need not wait.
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
