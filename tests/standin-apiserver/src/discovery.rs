//! The API's list of its groups and types.

use serde_json::{Value, json};

/// Each type with its group and version, its kind and its short name.
const TYPES: [(&str, &str, &str); 7] = [
    ("v1", "Pod", "po"),
    ("apps/v1", "ReplicaSet", "rs"),
    ("apps/v1", "StatefulSet", "sts"),
    ("batch/v1", "Job", "job"),
    ("argoproj.io/v1", "Rollout", "ro"),
    ("db.test/v1", "Database", "db"),
    ("policy/v1", "PodDisruptionBudget", "pdb"),
];

/// `None` if the path is not one of discovery.
pub fn answer(path: &str) -> Option<Value> {
    if path.contains("/v1/") {
        return None;
    }
    if path.ends_with("/api") {
        return Some(json!({"kind": "APIVersions", "versions": ["v1"]}));
    }
    if path.ends_with("/apis") {
        let group = |(both, ..): &(&str, _, _)| {
            let (name, version) = both.split_once('/')?;
            let version = json!({"groupVersion": both, "version": version});
            Some(json!({"name": name, "versions": [version], "preferredVersion": version}))
        };
        let mut groups: Vec<Value> = TYPES.iter().filter_map(group).collect();
        groups.dedup();
        return Some(json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}));
    }
    let group = path.split_once("/apis/").or(path.split_once("/api/"))?.1;
    let resource = |(_, kind, short): &(_, &str, &str)| {
        let name = kind.to_lowercase();
        json!({
            "name": format!("{name}s"), "singularName": name, "kind": kind, "shortNames": [short], "namespaced": true,
            "verbs": ["get", "list"],
        })
    };
    let resources: Vec<Value> = TYPES
        .iter()
        .filter(|entry| entry.0 == group)
        .map(resource)
        .collect();
    (!resources.is_empty()).then(|| {
        json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": group, "resources": resources})
    })
}
