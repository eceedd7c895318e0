//! Names the addresses that a subject talks to, with the user's rights. An address that cannot be looked up stays an address.

use std::{collections::HashSet, net::IpAddr, time::Duration};

use futures_util::{StreamExt as _, stream};
use tokio::{sync::OnceCell, time::timeout};
use tracer_model::{
    directory::{Directory, Host, ServicePort},
    flow::Side,
};

use crate::{
    api::{
        Api, ApiError, Resource,
        objects::{Pod, Service},
    },
    directory,
    question::{Question, unique},
};

/// Most addresses that are looked up for one question.
const MOST_ADDRESSES: usize = 24;
/// Most addresses at a time.
const CONCURRENCY: usize = 8;
/// For one address. After one timeout, no further round begins.
const TIMEOUT: Duration = Duration::from_secs(3);

pub struct Names<'a> {
    api: &'a Api,
    /// That of the subject. Most peers are in it, and many users may read no other.
    namespace: &'a str,
    tried: HashSet<IpAddr>,
    is_slow: bool,
    /// The UDP ports of the Services that were found. A verdict checks only those of its subject, so they are kept apart.
    pub udp_services: Vec<ServicePort>,
    near_services: OnceCell<Vec<Service>>,
    all_services: OnceCell<Vec<Service>>,
}

impl<'a> Names<'a> {
    pub fn new(api: &'a Api, question: &'a Question) -> Self {
        let pod = question
            .pods
            .iter()
            .find_map(|of| of.pod.as_ref()?.split_once('/'));
        Self {
            api,
            namespace: pod.map_or(api.namespace(), |(namespace, _)| namespace),
            tried: HashSet::new(),
            is_slow: false,
            udp_services: Vec::new(),
            near_services: OnceCell::new(),
            all_services: OnceCell::new(),
        }
    }

    /// Adds what has these addresses. Each comes with the end that the pod which talks to it is. False if all were tried before.
    pub async fn add(&mut self, mut wanted: Vec<(Side, IpAddr)>, known: &mut Directory) -> bool {
        wanted.retain(|(_, at)| {
            !self.is_slow && self.tried.len() < MOST_ADDRESSES && self.tried.insert(*at)
        });
        let lookups =
            stream::iter(&wanted).map(|(side, at)| timeout(TIMEOUT, self.find(*side, *at)));
        let results: Vec<_> = lookups.buffered(CONCURRENCY).collect().await;
        self.is_slow |= results.iter().any(Result::is_err);
        for found in results.into_iter().flatten().flatten() {
            // Pods can be selected only by their first address, so nothing is known of the other family.
            let first = known.hosts.iter().find_map(|of| of.addresses.first());
            let is_selectable = |at: &IpAddr| first.is_some_and(|of| of.is_ipv4() == at.is_ipv4());
            known
                .without_pod
                .extend(found.without_pod.into_iter().filter(is_selectable));
            known.services.extend(found.services);
            self.udp_services.extend(found.udp_services);
            known.hosts = unique(known.hosts.drain(..).chain(found.hosts));
        }
        !wanted.is_empty()
    }

    async fn find(&self, side: Side, address: IpAddr) -> Option<Directory> {
        for namespace in [Some(self.namespace), None] {
            if side == Side::Client
                && let Some(found) = self.service(namespace, address).await
            {
                return Some(found);
            }
            let mut found = Directory::default();
            match self.host(namespace, address).await {
                Ok(Some(host)) => found.hosts.push(host),
                Ok(None) if namespace.is_none() && side == Side::Server => {
                    found.without_pod.push(address);
                }
                _ => continue,
            }
            return Some(found);
        }
        None
    }

    async fn service(&self, namespace: Option<&str>, address: IpAddr) -> Option<Directory> {
        let path = Resource::SERVICES.all(namespace);
        let list = async || self.api.first_page(&path, &[]).await.unwrap_or_default();
        let selected;
        let services = if namespace.is_some() {
            self.near_services.get_or_init(list).await
        } else {
            let query = [
                ("fieldSelector", &*format!("spec.clusterIP={address}")),
                ("resourceVersion", "0"),
            ];
            selected = self.api.first_page(&path, &query).await;
            match &selected {
                // Before Kubernetes 1.31, this field cannot be selected.
                Err(ApiError::Failed(_)) => self.all_services.get_or_init(list).await,
                selected => selected.as_ref().ok()?,
            }
        };
        let service = services
            .iter()
            .find(|of| of.spec.addresses().contains(&address))?;
        Some(directory::of_service(self.api, service).await)
    }

    async fn host(
        &self,
        namespace: Option<&str>,
        address: IpAddr,
    ) -> Result<Option<Host>, ApiError> {
        // `resourceVersion=0` lets the API server answer from its cache.
        let query = [
            ("fieldSelector", &*format!("status.podIP={address}")),
            ("resourceVersion", "0"),
        ];
        let pods: Vec<Pod> = self
            .api
            .first_page(&Resource::PODS.all(namespace), &query)
            .await?;
        // A pod that has ended still shows its address, which another may have now.
        let pod = pods.iter().min_by_key(|of| of.status.has_ended());
        Ok(pod.and_then(|pod| {
            Some(Host {
                pod: (!pod.spec.host_network).then(|| pod.metadata.full_name()),
                node: pod.spec.node_name.clone()?,
                addresses: vec![address],
            })
        }))
    }
}
