//! Finds the pods of a workload of any type: by its selector, else by the owners of the pods.

use std::collections::{HashMap, HashSet};

use crate::{
    api::{
        Api, ApiError, Resource,
        objects::{Metadata, Object, Owner, Pod},
    },
    subject::Kind,
};

/// Most objects between a workload and its pods.
const MOST_LEVELS: usize = 3;

pub async fn pods(
    api: &Api,
    kind: &Kind,
    namespace: &str,
    name: &str,
) -> Result<Vec<Pod>, ApiError> {
    let workload: Owner = api.get(&kind.resource.one(Some(namespace), name)).await?;
    let selector = workload.selector();
    let path = Resource::PODS.all(Some(namespace));
    let mut pods: Vec<Pod> = api.list(&path, &[("labelSelector", &selector)]).await?;
    if selector.is_empty() {
        let between = owners(api, namespace, &pods, &workload.metadata.uid).await;
        pods.retain(|pod| {
            is_owned(
                &pod.metadata,
                &workload.metadata.uid,
                &between.objects,
                MOST_LEVELS,
            )
        });
        if let (true, Some(error)) = (pods.is_empty(), between.error) {
            return Err(error);
        }
    }
    Ok(pods)
}

#[derive(Default)]
struct Owners {
    /// By their uid.
    objects: HashMap<String, Metadata>,
    /// Why some are missing.
    error: Option<ApiError>,
}

/// The owners of these pods and their owners, up to the workload with this uid. It needs one list for each type.
async fn owners(api: &Api, namespace: &str, pods: &[Pod], workload: &str) -> Owners {
    let (mut owners, mut listed) = (Owners::default(), HashSet::new());
    for _ in 0..MOST_LEVELS {
        let known = pods
            .iter()
            .map(|pod| &pod.metadata)
            .chain(owners.objects.values());
        let references = known.flat_map(|of| &of.owner_references);
        let types: Vec<(String, String)> = references
            .filter(|of| of.uid != workload && of.kind != "Node")
            .map(|of| (of.api_version.clone(), of.kind.clone()))
            .filter(|both| listed.insert(both.clone()))
            .collect();
        for (api_version, kind) in types {
            let Some(kind) = Kind::of_owner(api, &api_version, &kind).await else {
                continue;
            };
            match api
                .list::<Object>(&kind.resource.all(Some(namespace)), &[])
                .await
            {
                Ok(all) => owners.objects.extend(
                    all.into_iter()
                        .map(|of| (of.metadata.uid.clone(), of.metadata)),
                ),
                Err(error) => owners.error = Some(error),
            }
        }
    }
    owners
}

fn is_owned(
    object: &Metadata,
    workload: &str,
    owners: &HashMap<String, Metadata>,
    levels: usize,
) -> bool {
    object.owner_references.iter().any(|owner| {
        let next = owners.get(&owner.uid).filter(|_| levels > 0);
        owner.uid == workload
            || next.is_some_and(|next| is_owned(next, workload, owners, levels - 1))
    })
}
