//! Finds a Service by one of its addresses or node ports, and the pods that it selects.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Result;
use k8s_openapi::api::core::v1::{Pod as PodResource, Service as ServiceResource};
use kube::{
    Api,
    api::{GroupVersionKind, ListParams},
    core::{ApiResource, NotUsed, Object},
};
use serde::Deserialize;

use super::{CHANGING, Found, Kind, Requests, select};
use crate::pods::kubernetes::{
    directory::{
        lease::{Holder, Lease},
        objects::{self, PodObject},
        policy::Labels,
        selection::{self, SelectedPod, Selection},
        spec::{ServiceObject, Spec},
    },
    nodes::PodRange,
};

/// The server selects Services only by their first address, and before Kubernetes 1.31 not at all. To find any other
/// address, all Services are listed, unless there are more than this.
const MOST_SERVICES: usize = 2000;
/// A list of Services is valid for this long per Service in it, so that a long list is read less often.
const LIST_AGE: Duration = Duration::from_millis(300);
/// The shortest validity of a list with a field selector, because any failed call to an outside address needs such a list.
const LEAST_AGE: Duration = Duration::from_secs(10);
/// How long the address ranges of Services are valid.
const RANGES_AGE: Duration = Duration::from_mins(10);
/// Most pods among which the nearest labels are searched.
const MOST_COMPARED: u32 = 200;

const ALL: &str = "";
const LOAD_BALANCERS: &str = "spec.type=LoadBalancer";
const NODE_PORTS: &str = "spec.type=NodePort";

/// Part of ServiceCIDRSpec v1.
#[derive(Clone, Debug, Deserialize)]
struct Ranges {
    cidrs: Option<Vec<String>>,
}

fn find(services: &[Lease], fits: impl Fn(&Spec) -> bool) -> Option<Lease> {
    let fits = |lease: &&Lease| matches!(&lease.holder, Holder::Service { spec, .. } if fits(spec));
    // Services may share the address of a load balancer.
    let mut found = services.iter().filter(fits);
    found.next().filter(|_| found.next().is_none()).cloned()
}

impl Requests {
    /// False if a Service may exist that these requests cannot find.
    pub(super) fn knows_services(&self) -> bool {
        // Each cluster has at least the Service of its API server.
        let is_listed = self
            .services
            .lists
            .get(ALL)
            .is_some_and(|(_, all)| !all.is_empty());
        is_listed || !self.services.cannot_select && !self.is_denied(Kind::Services)
    }

    /// The Service with this first address.
    pub(super) async fn service(&mut self, address: IpAddr) -> Result<Option<Lease>> {
        if !self.services.cannot_select {
            let api = self.all::<ServiceObject, ServiceResource>().await?;
            let selection = select(&format!("spec.clusterIP={address}"));
            match self.list(Kind::Services, &api, &selection).await {
                Ok(found) => {
                    let found: Vec<Lease> = found
                        .iter()
                        .flatten()
                        .filter_map(objects::service)
                        .collect();
                    let found = find(&found, |spec| spec.has(address));
                    self.recent.keep_service(address, found.clone());
                    return Ok(found);
                }
                Err(kube::Error::Api(status)) if status.code == 400 => {
                    self.services.cannot_select = true;
                }
                Err(why) => return Err(why.into()),
            }
        }
        Ok(find(&self.listed(ALL).await?, |spec| spec.has(address)))
    }

    /// Looks up an address that is neither a pod's nor a Service's first. Finds the Service that has it as its second
    /// address or at its load balancer, or else that the address is unused in the range of Services. `None` if the address
    /// has nothing to do with Services.
    pub(super) async fn by_other_address(&mut self, address: IpAddr) -> Result<Option<Found>> {
        if self.is_denied(Kind::Services) {
            return Ok(None);
        }
        let ranges = self.ranges().await?;
        let is_in_range = ranges.iter().any(|range| range.contains(address));
        // In a single-stack cluster, an address in the range can only be a Service's first address.
        let is_single = ranges
            .iter()
            .all(|range| range.is_ipv4() == address.is_ipv4());
        let mut is_complete = self.knows_services();
        if !(is_in_range && is_single) {
            let is_second = is_in_range || ranges.is_empty() && address.is_ipv6();
            let services = self
                .listed(if is_second { ALL } else { LOAD_BALANCERS })
                .await?;
            if let Some(service) = find(&services, |spec| spec.has(address)) {
                return Ok(Some(
                    self.with_endpoints(service, address.is_ipv4()).await?.0,
                ));
            }
            is_complete &= !services.is_empty();
        }
        Ok((is_in_range && is_complete).then(|| Found {
            is_unallocated: true,
            ..Found::new(Some(Vec::new()), CHANGING)
        }))
    }

    /// Finds the Service that has this port on every node.
    pub async fn find_node_port(&mut self, port: u16, is_ipv4: bool) -> Result<Found> {
        for selector in [NODE_PORTS, LOAD_BALANCERS] {
            let has_port =
                |spec: &Spec| spec.ports.iter().any(|entry| entry.node_port == Some(port));
            if let Some(service) = find(&self.listed(selector).await?, has_port) {
                return Ok(self.with_endpoints(service, is_ipv4).await?.0);
            }
        }
        Ok(Found::new(Some(Vec::new()), CHANGING))
    }

    /// Finds the Service with a load balancer at this address and TCP port.
    pub async fn find_balancer(&mut self, called: SocketAddr) -> Result<Found> {
        let has_port = |spec: &Spec| spec.port(called, "TCP", false).is_some();
        Ok(match find(&self.listed(LOAD_BALANCERS).await?, has_port) {
            Some(service) => self.with_endpoints(service, called.is_ipv4()).await?.0,
            None => Found::new(Some(Vec::new()), CHANGING),
        })
    }

    /// Finds the pods of a selector. `None` if they may not be read.
    pub async fn find_pods(
        &mut self,
        namespace: &str,
        selector: &Labels,
    ) -> Result<Option<Selection>> {
        let Some(pods) = self.selected(namespace, selector).await? else {
            return Ok(None);
        };
        let mut nearest = None;
        if pods.is_empty() {
            let api: Api<PodResource> = Api::namespaced(self.client().await?, namespace);
            self.sent += 1;
            let others = api
                .list_metadata(&ListParams::default().limit(MOST_COMPARED))
                .await;
            let others = self.allowed(Kind::Pods, others)?;
            let others = others.iter().flatten().map(|pod| &pod.metadata);
            nearest = selection::nearest(
                selector,
                others.filter(|pod| pod.deletion_timestamp.is_none()),
            );
        }
        Ok(Some(Selection { pods, nearest }))
    }

    /// The pods that a selector matches. `None` if they may not be read.
    pub(super) async fn selected(
        &mut self,
        namespace: &str,
        selector: &Labels,
    ) -> Result<Option<Vec<SelectedPod>>> {
        let resource = ApiResource::erase::<PodResource>(&());
        let api: Api<PodObject> = Api::namespaced_with(self.client().await?, namespace, &resource);
        let selected = ListParams::default()
            .labels(&selection::pairs(selector).join(","))
            .fields("status.phase!=Failed,status.phase!=Succeeded")
            .match_any();
        let pods = self.list(Kind::Pods, &api, &selected).await?;
        Ok(pods.map(|pods| pods.iter().filter_map(SelectedPod::of).collect()))
    }

    /// The Services that match this field selector. The last list is reused while it is valid.
    async fn listed(&mut self, selector: &'static str) -> Result<Arc<[Lease]>> {
        let selector = if self.services.cannot_select {
            ALL
        } else {
            selector
        };
        let last = self.services.lists.get(selector).cloned();
        if let Some((_, services)) = last.as_ref().filter(|(until, _)| Instant::now() < *until) {
            return Ok(services.clone());
        }
        let api = self.all::<ServiceObject, ServiceResource>().await?;
        let mut more = None;
        if selector == ALL {
            // The server ignores the limit if the answer comes from its cache.
            let first = self
                .list(Kind::Services, &api, &ListParams::default().limit(1))
                .await?;
            more = first.and_then(|first| first.metadata.remaining_item_count);
        }
        let (mut services, mut valid_for) = (Vec::new(), LIST_AGE * MOST_SERVICES as u32);
        if more.is_none_or(|more| more < MOST_SERVICES as i64) {
            let all = ListParams::default().match_any();
            let all = if selector == ALL {
                all
            } else {
                all.fields(selector)
            };
            services.extend(
                self.list(Kind::Services, &api, &all)
                    .await?
                    .iter()
                    .flatten()
                    .filter_map(objects::service),
            );
            valid_for = LIST_AGE * services.len() as u32;
        } else if last.is_none() {
            tracing::info!(
                "the cluster has more than {MOST_SERVICES} Services: those that the API server cannot find by address (second \
                 addresses, and all before Kubernetes 1.31) have no name"
            );
        }
        let services: Arc<[Lease]> = services.into();
        let until = Instant::now()
            + if selector == ALL {
                valid_for
            } else {
                valid_for.max(LEAST_AGE)
            };
        self.services
            .lists
            .insert(selector, (until, services.clone()));
        Ok(services)
    }

    /// The address ranges of Services. Empty if they are not known.
    async fn ranges(&mut self) -> Result<Vec<PodRange>> {
        if let Some((_, ranges)) = self
            .services
            .ranges
            .as_ref()
            .filter(|(at, _)| at.elapsed() < RANGES_AGE)
        {
            return Ok(ranges.clone());
        }
        let kind = GroupVersionKind::gvk("networking.k8s.io", "v1", "ServiceCIDR");
        let resource = ApiResource::from_gvk_with_plural(&kind, Kind::ServiceRanges.name());
        let api: Api<Object<Ranges, NotUsed>> = Api::all_with(self.client().await?, &resource);
        let found = self
            .list(
                Kind::ServiceRanges,
                &api,
                &ListParams::default().match_any(),
            )
            .await?;
        let texts = found
            .iter()
            .flatten()
            .flat_map(|object| object.spec.cidrs.iter().flatten());
        let ranges: Vec<PodRange> = texts.filter_map(|text| PodRange::parse(text)).collect();
        self.services.ranges = Some((Instant::now(), ranges.clone()));
        Ok(ranges)
    }
}
