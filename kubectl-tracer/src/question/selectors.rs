//! Which Services select which workloads. A question can do without that, so a request that fails only leaves something out.

use futures_util::future::join_all;
use tracer_model::directory::Selection;

use super::{unique, workload};
use crate::{
    api::{
        Api, Resource,
        objects::{Pod, Service},
    },
    subject::Kind,
};

/// A Service includes the deleted pods of at most this many workloads.
const MOST_WORKLOADS: usize = 8;

/// The Services that select any of these pods.
pub async fn services(api: &Api, namespace: &str, pods: &[Pod]) -> Vec<Selection> {
    let path = Resource::SERVICES.all(Some(namespace));
    let services: Vec<Service> = api.list(&path, &[]).await.unwrap_or_default();
    let selection = |service: &Service| {
        let pod = pods.iter().find(|pod| service.spec.selects(pod))?;
        Some(Selection {
            service: service.metadata.full_name(),
            pod: pod.metadata.full_name(),
        })
    };
    services.iter().filter_map(selection).collect()
}

/// `KIND/NS/NAME` of the workloads of which the Service selects every pod. If it selects only some, such as a database's
/// primary, a pod's name does not show whether it was one of them.
pub async fn workloads(api: &Api, service: &Service) -> Vec<String> {
    let (namespace, selector) = (&service.metadata.namespace, service.spec.selector());
    if selector.is_empty() {
        return Vec::new();
    }
    let path = Resource::PODS.all(Some(namespace));
    let selected = api.first_page(&path, &[("labelSelector", &selector)]).await;
    let selected: Vec<Pod> = selected.unwrap_or_default();
    let whole = async |(kind, name): (&str, &str)| {
        let kind = match Kind::named(kind) {
            Some(kind) => kind,
            None => Kind::discover(api, kind).await?,
        };
        let pods = workload::pods(api, kind, namespace, name).await.ok()?;
        let is_whole = pods.iter().all(|pod| service.spec.selects(pod));
        is_whole.then(|| format!("{}/{namespace}/{name}", kind.name))
    };
    let owners = unique(selected.iter().filter_map(Pod::workload));
    let found = join_all(owners.into_iter().take(MOST_WORKLOADS).map(whole)).await;
    found.into_iter().flatten().collect()
}
