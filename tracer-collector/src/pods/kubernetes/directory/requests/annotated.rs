//! Reads the annotation for expected failures from a workload or a namespace.

use anyhow::Result;
use kube::{
    Api,
    api::{DynamicObject, GetParams, GroupVersionKind},
    core::ApiResource,
};

use super::{Kind, Requests};
use crate::pods::{
    kubernetes::annotation,
    record::{Annotated, Declarer},
};

impl Requests {
    /// Reads only the object's metadata. An object that does not exist declares nothing.
    pub async fn find_annotated(
        &mut self,
        declarer: Declarer,
        namespace: &str,
        name: &str,
    ) -> Result<Annotated> {
        let (kind, group) = match declarer {
            Declarer::Namespace => (Kind::Namespaces, ""),
            Declarer::Job | Declarer::CronJob => (Kind::Workloads(declarer), "batch"),
            _ => (Kind::Workloads(declarer), "apps"),
        };
        let denied = Annotated {
            is_denied: true,
            ..Annotated::default()
        };
        if self.is_denied(kind) {
            return Ok(denied);
        }
        let version = GroupVersionKind::gvk(group, "v1", declarer.name());
        let resource = ApiResource::from_gvk_with_plural(&version, kind.name());
        let client = self.client().await?;
        let api: Api<DynamicObject> = if declarer == Declarer::Namespace {
            Api::all_with(client, &resource)
        } else {
            Api::namespaced_with(client, namespace, &resource)
        };
        self.sent += 1;
        Ok(match api.get_metadata_with(name, &GetParams::any()).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Annotated::default(),
            answer => (self.allowed(kind, answer)?)
                .map_or(denied, |found| annotation::read(&found.metadata, namespace)),
        })
    }
}
