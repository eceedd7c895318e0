//! The Kubernetes API, as the administrator. Requests go through one `kubectl proxy`, because each start of kubectl
//! takes a tenth of a second of processor time.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde_json::Value;

use super::http;

pub struct Api {
    /// Where the proxy listens.
    pub socket: PathBuf,
}

impl Api {
    pub fn text(&self, path: &str) -> Result<String> {
        self.ask(&format!("GET {path}"), None)
    }

    pub fn get(&self, path: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.text(path)?)?)
    }

    /// The items of a list.
    pub fn list(&self, path: &str) -> Result<Vec<Value>> {
        let items = self.get(path)?["items"].take();
        serde_json::from_value(items).with_context(|| format!("{path} is no list"))
    }

    /// Creates or changes an object, and returns it as stored. `namespace` is empty for cluster-scoped kinds.
    pub fn apply(&self, namespace: &str, object: &Value) -> Result<Value> {
        let path = path_of(namespace, object);
        let request = format!("PATCH {path}?fieldManager=xtask&force=true");
        let body = ("application/apply-patch+yaml", &*object.to_string());
        Ok(serde_json::from_str(&self.ask(&request, Some(body))?)?)
    }

    /// Changes the fields that the patch has. `null` removes a field.
    pub fn patch(&self, path: &str, changes: &Value) -> Result<()> {
        let body = ("application/merge-patch+json", &*changes.to_string());
        self.ask(&format!("PATCH {path}"), Some(body)).map(drop)
    }

    /// Does not wait until the object is gone.
    pub fn delete(&self, path: &str) -> Result<()> {
        self.ask(&format!("DELETE {path}"), None).map(drop)
    }

    fn ask(&self, request: &str, body: Option<(&str, &str)>) -> Result<String> {
        http::ask(http::connect(&self.socket)?, request, body)
    }
}

/// The text of a string, and "" for any other value.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The elements of an array, and none for any other value.
pub fn elements(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// True if a pod or a node has the condition `Ready`.
pub fn is_ready(object: &Value) -> bool {
    let mut conditions = elements(&object["status"]["conditions"]).iter();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

fn path_of(namespace: &str, object: &Value) -> String {
    let group = match text(&object["apiVersion"]) {
        "v1" => "/api/v1".to_owned(),
        version => format!("/apis/{version}"),
    };
    let kind = text(&object["kind"]).to_lowercase();
    let plural = match kind.strip_suffix('y') {
        Some(stem) => format!("{stem}ies"),
        None if kind.ends_with("ss") => format!("{kind}es"),
        None if kind.ends_with('s') => kind,
        None => format!("{kind}s"),
    };
    let name = text(&object["metadata"]["name"]);
    match namespace {
        "" => format!("{group}/{plural}/{name}"),
        _ => format!("{group}/namespaces/{namespace}/{plural}/{name}"),
    }
}
