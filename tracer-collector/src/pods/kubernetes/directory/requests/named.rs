//! Finds a Service by its name, for a lookup that got no address.

use std::{collections::BTreeSet, net::IpAddr, time::SystemTime};

use anyhow::Result;
use k8s_openapi::api::{core::v1::Service, discovery::v1::Endpoint};
use kube::{Api, api::ListParams};
use tracer_model::text::printable;

use super::{Kind, Requests, select};
use crate::pods::kubernetes::{
    directory::{objects::changed, selection::Selection},
    names::is_plain,
};

/// Most Services of a namespace among which a similar name is searched.
const MOST_COMPARED: u32 = 500;
/// The pods of a larger Service are not read.
const MOST_PODS: usize = 100;
/// A name with at least this similarity (0 to 1) may be the one that was meant.
const SIMILAR: f64 = 0.75;

/// The Services that a name may stand for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Named {
    /// The Service with that name in that namespace.
    pub service: Option<NamedService>,
    /// If there is no such Service: the namespaces in which a Service has that name.
    pub elsewhere: Vec<String>,
    /// If there is no such Service: the most similar name in that namespace.
    pub similar: Option<String>,
    /// If there is no such Service: true if the namespace has other Services, or if its name is close to one in `elsewhere`.
    pub is_namespace: bool,
}

/// What the cluster's DNS should answer for a Service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedService {
    /// Its addresses in the cluster.
    pub addresses: Vec<IpAddr>,
    /// Its target, if its type is `ExternalName`.
    pub alias: Option<String>,
    /// For a headless Service: the host names of its ready pods.
    pub ready_hosts: Option<BTreeSet<String>>,
    /// For a headless Service: the names of its ready pods that have no host name in its endpoints.
    pub nameless_pods: BTreeSet<String>,
    /// None of these fields has changed since this time.
    pub since: SystemTime,
    /// True if it has `publishNotReadyAddresses`.
    pub publishes_unready: bool,
    /// For a headless Service: its pods.
    pub pods: Option<Selection>,
}

impl Requests {
    /// `None` if the objects may not be read.
    pub async fn find_named(&mut self, namespace: &str, name: &str) -> Result<Option<Named>> {
        let (client, now) = (self.client().await?, SystemTime::now());
        let all: Api<Service> = Api::all(client);
        let selection = select(&format!("metadata.name={name}"));
        let Some(services) = self.list(Kind::Services, &all, &selection).await? else {
            return Ok(None);
        };
        let services = services
            .items
            .iter()
            .filter(|candidate| candidate.metadata.name.as_deref() == Some(name));
        let mut own = services.clone();
        let Some(own) =
            own.find(|candidate| candidate.metadata.namespace.as_deref() == Some(namespace))
        else {
            let elsewhere = services.filter_map(|candidate| candidate.metadata.namespace.clone());
            let mut elsewhere: Vec<String> =
                elsewhere.filter(|found| is_plain(found, 63)).collect();
            elsewhere.sort_by_key(|found| strsim::damerau_levenshtein(found, namespace));
            let neighbours = self.names_in(namespace).await?;
            let is_near = |other: &String| {
                strsim::normalized_damerau_levenshtein(other, namespace) >= SIMILAR
            };
            let similar = most_similar(name, neighbours.iter().map(String::as_str));
            return Ok(Some(Named {
                service: None,
                is_namespace: !neighbours.is_empty() || elsewhere.iter().any(is_near),
                similar: similar.map(str::to_owned),
                elsewhere,
            }));
        };
        let spec = own.spec.clone().unwrap_or_default();
        let addresses = spec.cluster_ips.iter().flatten().chain(&spec.cluster_ip);
        let mut service = NamedService {
            addresses: addresses
                .filter_map(|address| address.parse().ok())
                .collect(),
            alias: (spec.type_.as_deref() == Some("ExternalName"))
                .then(|| printable(spec.external_name.as_deref().unwrap_or_default()).into_owned()),
            ready_hosts: None,
            nameless_pods: BTreeSet::new(),
            publishes_unready: spec.publish_not_ready_addresses == Some(true),
            pods: None,
            since: changed(&own.metadata, now),
        };
        if spec.cluster_ip.as_deref() == Some("None") {
            let Some(slices) = self.slices(namespace, name).await? else {
                return Ok(None);
            };
            // An endpoint with unknown readiness counts as ready.
            let ready = || {
                let endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
                endpoints.filter(|endpoint| {
                    endpoint.conditions.as_ref().and_then(|state| state.ready) != Some(false)
                })
            };
            let nameless = ready().filter(|endpoint| endpoint.hostname.is_none());
            service.nameless_pods = nameless
                .filter_map(|endpoint| endpoint.target_ref.as_ref()?.name.clone())
                .collect();
            service.ready_hosts = Some(ready().map(host_name).collect());
            let changes = slices.iter().map(|slice| changed(&slice.metadata, now));
            service.since = changes.fold(service.since, SystemTime::max);
            let size: usize = slices.iter().map(|slice| slice.endpoints.len()).sum();
            if let Some(selector) = spec
                .selector
                .filter(|labels| !labels.is_empty() && size <= MOST_PODS)
            {
                let pods = self.selected(namespace, &selector).await?;
                service.pods = pods.map(|pods| Selection {
                    pods,
                    nearest: None,
                });
            }
        }
        Ok(Some(Named {
            service: Some(service),
            ..Named::default()
        }))
    }

    /// The names of the Services in a namespace.
    async fn names_in(&mut self, namespace: &str) -> Result<Vec<String>> {
        let api: Api<Service> = Api::namespaced(self.client().await?, namespace);
        self.sent += 1;
        let others = api
            .list_metadata(&ListParams::default().limit(MOST_COMPARED))
            .await;
        let others = self.allowed(Kind::Services, others)?;
        let names = others
            .iter()
            .flatten()
            .filter_map(|service| service.metadata.name.as_deref());
        Ok(names
            .filter(|name| is_plain(name, 63))
            .map(str::to_owned)
            .collect())
    }
}

/// The label that CoreDNS gives an endpoint by default: its host name, or else its address with dashes.
fn host_name(endpoint: &Endpoint) -> String {
    let dashed = || {
        let label = endpoint.addresses.first()?.replace(['.', ':'], "-");
        Some(if label.ends_with('-') {
            label + "0"
        } else {
            label
        })
    };
    endpoint
        .hostname
        .clone()
        .or_else(dashed)
        .unwrap_or_default()
}

/// The name in `others` that differs only by a typing error, or by one word more or less, such as the name of a Helm
/// release.
fn most_similar<'a>(name: &str, others: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let is_within = |part: &str, whole: &str| format!("-{whole}-").contains(&format!("-{part}-"));
    let rate = |other: &'a str| {
        let similarity = strsim::normalized_damerau_levenshtein(name, other);
        (similarity >= SIMILAR || is_within(name, other) || is_within(other, name))
            .then_some((similarity, other))
    };
    let best = others.filter_map(rate).max_by(|a, b| a.0.total_cmp(&b.0));
    best.map(|(_, other)| other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_near_name_is_suggested() {
        let others = ["orders", "shop-redis", "shop-redis-headless", "db"];
        for (name, similar) in [
            ("oders", Some("orders")),
            ("redis", Some("shop-redis")),
            ("orders-service", Some("orders")),
            ("mq", None),
            ("payments", None),
        ] {
            assert_eq!(most_similar(name, others.into_iter()), similar, "{name}");
        }
    }
}
