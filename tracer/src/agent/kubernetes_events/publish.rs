//! The requests for one event.

use anyhow::Result;
use k8s_openapi::{
    api::core::v1::{Event, ObjectReference, Pod},
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::{SignedDuration, Timestamp},
};
use kube::{
    Api, Client, Error,
    api::{GetParams, Patch, PatchParams, PostParams},
    core::{ApiResource, NotUsed, Object, Status},
};
use serde::Deserialize;
use serde_json::json;
use tracer_diagnosis::notice::PodNotice;

use super::{
    object::{annotations, event, message},
    open::{Written, names},
};

/// A younger event is not renewed. The next try comes a whole pause later, and the event must not look stale by then.
const JUST_NOW: SignedDuration = SignedDuration::from_mins(2);

/// The part of a pod that is read. The rest is skipped.
type PodObject = Object<PodSpec, NotUsed>;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PodSpec {
    node_name: Option<String>,
}

/// Creates the event for a finding on a pod, or counts one more if there is one. Returns its name, or `None` if the
/// pod is gone.
pub async fn publish(client: &Client, node: &str, finding: &PodNotice) -> Result<Option<String>> {
    let (namespace, name) = names(finding);
    let pods: Api<PodObject> =
        Api::namespaced_with(client.clone(), namespace, &ApiResource::erase::<Pod>(&()));
    let pod = match pods.get_with(name, &GetParams::any()).await {
        Ok(pod) => pod,
        Err(Error::Api(status)) if status.is_not_found() => return Ok(None),
        Err(why) => return Err(why.into()),
    };
    // A new pod of the same name may be elsewhere.
    if pod.spec.node_name.as_deref() != Some(node) {
        tracing::debug!("no event for {namespace}/{name}: it is on another node");
        return Ok(None);
    }
    let mut annotations = pod.metadata.annotations.unwrap_or_default();
    let pod = ObjectReference {
        api_version: Some("v1".to_owned()),
        kind: Some("Pod".to_owned()),
        namespace: Some(namespace.to_owned()),
        name: Some(name.to_owned()),
        // `kubectl describe` looks for the events of a static pod under this annotation (pkg/describe/describe.go).
        uid: annotations
            .remove("kubernetes.io/config.mirror")
            .or(pod.metadata.uid),
        ..ObjectReference::default()
    };
    let event = event(finding, node, pod, Time(Timestamp::now()));
    let events: Api<Event> = Api::namespaced(client.clone(), namespace);
    let name = event.metadata.name.clone();
    match events.create(&PostParams::default(), &event).await {
        Ok(_) => Ok(name),
        Err(Error::Api(status)) if status.is_already_exists() => {
            renew(&events, event).await.map(|()| name)
        }
        Err(Error::Api(status)) if is_ending(&status) => Ok(None),
        Err(why) => Err(why.into()),
    }
}

/// Counts one more, with the text of now. Does nothing if another agent has just done so: the one before a restart.
async fn renew(events: &Api<Event>, event: Event) -> Result<()> {
    let name = event.metadata.name.as_deref().unwrap_or_default();
    let patch = async |patch| {
        events
            .patch(name, &PatchParams::default(), &Patch::Merge(patch))
            .await
    };
    // An empty patch returns the event. So the agent does not need the right to read events.
    let before = patch(json!({})).await?;
    let last = before.last_timestamp.map(|Time(last)| last);
    let age = last.map_or(SignedDuration::MAX, |last| {
        Timestamp::now().duration_since(last)
    });
    // An event that is over, or that an older agent wrote, is replaced at once.
    let is_current = before.type_ == event.type_ && before.metadata.annotations.is_some();
    if is_current && age >= SignedDuration::ZERO && age < JUST_NOW {
        return Ok(());
    }
    patch(json!({
        "count": before.count.unwrap_or_default().saturating_add(1),
        "lastTimestamp": event.last_timestamp,
        "message": event.message,
        "type": event.type_,
        "metadata": {"annotations": event.metadata.annotations},
    }))
    .await?;
    Ok(())
}

/// The type becomes `Normal`, so that tools which forward warnings do not report the fault again.
pub async fn mark_as_over(client: &Client, event: &Written) -> Result<()> {
    let mut content = event.content.clone();
    content.notice.is_over = true;
    let patch = Patch::Merge(json!({
        "lastTimestamp": Time(Timestamp::now()),
        "message": message(&content),
        "type": "Normal",
        "metadata": {"annotations": annotations(&content)},
    }));
    let events: Api<Event> = Api::namespaced(client.clone(), names(&content).0);
    events
        .patch(&event.name, &PatchParams::default(), &patch)
        .await?;
    Ok(())
}

/// True if the namespace is being deleted.
fn is_ending(status: &Status) -> bool {
    let mut causes = status.details.iter().flat_map(|details| &details.causes);
    causes.any(|cause| cause.reason == "NamespaceTerminating")
}
