//! What the manifest of a DaemonSet says.

use serde_json::Value;

/// `add` or `drop` of a security context.
pub fn capabilities(context: &Value, which: &str) -> Vec<String> {
    let listed = context["capabilities"][which].as_array();
    let name = |value: &Value| value.as_str().expect("it is a string").to_owned();
    listed.into_iter().flatten().map(name).collect()
}
