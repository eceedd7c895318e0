//! Reads which failures an object declares as expected, and which workload may declare more.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use tracer_model::facts::Declaration;

use super::names::is_plain;
use crate::{
    pods::record::{Annotated, Declarer},
    settings::parse_annotation,
};

/// `namespace` is the object's namespace, or its name if it is one.
pub(super) fn read(metadata: &ObjectMeta, namespace: &str) -> Annotated {
    let text = (metadata.annotations.as_ref()).and_then(|all| all.get(Declaration::KEY));
    let (entries, message) = parse_annotation(text.map_or("", String::as_str), namespace);
    Annotated {
        entries,
        message,
        controller: controller(metadata),
        is_denied: false,
    }
}

fn controller(metadata: &ObjectMeta) -> Option<(Declarer, String)> {
    let mut owners = metadata.owner_references.iter().flatten();
    let owner = owners.find(|owner| owner.controller == Some(true))?;
    let mut name = owner.name.as_str();
    let kind = match (owner.api_version.as_str(), owner.kind.as_str()) {
        // The name of a ReplicaSet shows its Deployment, which saves a request and a right.
        ("apps/v1", "ReplicaSet") => {
            let hash = metadata.labels.as_ref()?.get("pod-template-hash")?;
            name = name.strip_suffix(hash.as_str())?.strip_suffix('-')?;
            Declarer::Deployment
        }
        ("apps/v1", "StatefulSet") => Declarer::StatefulSet,
        ("apps/v1", "DaemonSet") => Declarer::DaemonSet,
        ("batch/v1", "Job") => Declarer::Job,
        ("batch/v1", "CronJob") => Declarer::CronJob,
        _ => return None,
    };
    // A pod's creator chooses this name, and it becomes a part of a URL.
    (is_plain(name, 253) && !name.starts_with('.')).then(|| (kind, name.to_owned()))
}
