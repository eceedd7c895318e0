//! Objects, and lists of them.

use serde_json::{Value, json};

use super::State;

/// A pod with the label `app=NAME`, where the name lacks what follows its first `-`.
pub fn pod(name: &str, node: &str) -> Value {
    let (namespace, name) = name.split_once('/').unwrap();
    let app = name.split('-').next();
    json!({"metadata": {"namespace": namespace, "name": name, "labels": {"app": app}}, "spec": {"nodeName": node}})
}

/// The running agent of a node. Its pod has the node's name.
pub fn agent(node: &str, address: &str) -> Value {
    json!({
        "kind": "Pod", "apiVersion": "v1",
        "metadata": {"namespace": "tracer", "name": node, "labels": {"app.kubernetes.io/name": "tracer"}},
        "spec": {"nodeName": node, "containers": [{"name": "tracer", "image": "registry/tracer:1"}]},
        "status": {
            "hostIP": address, "podIP": address,
            "containerStatuses": [{"name": "tracer", "state": {"running": {"startedAt": "2026-01-01T00:00:00Z"}}}],
        },
    })
}

pub(super) fn is_in(object: &Value, namespace: Option<&str>) -> bool {
    namespace.is_none_or(|namespace| object["metadata"]["namespace"] == namespace)
}

/// Of a selector, only the terms with `=` count.
pub(super) fn list(
    state: &State,
    plural: &str,
    namespace: Option<&str>,
    query: &[(&str, String)],
) -> Value {
    let parameter = |name| {
        query
            .iter()
            .find(|(key, _)| *key == name)
            .map_or("", |(_, value)| value)
    };
    let terms = |name| {
        parameter(name)
            .split(',')
            .filter_map(|term| term.split_once('='))
    };
    let is_selected = |object: &&Value| {
        is_in(object, namespace)
            && terms("labelSelector").all(|(key, value)| object["metadata"]["labels"][key] == value)
            && terms("fieldSelector")
                .all(|(path, value)| path.split('.').fold(*object, |of, field| &of[field]) == value)
    };
    let (start, limit) = (
        parameter("continue").parse().unwrap_or(0),
        parameter("limit").parse().unwrap_or(usize::MAX),
    );
    let mut selected = state
        .objects
        .get(plural)
        .into_iter()
        .flatten()
        .filter(is_selected)
        .skip(start);
    let items: Vec<&Value> = selected.by_ref().take(limit).collect();
    let next = selected.next().map(|_| (start + limit).to_string());
    json!({"metadata": {"continue": next.unwrap_or_default()}, "items": items})
}
