//! Lists, with selectors and pages.

use std::borrow::Cow;

use serde_json::{Value, json};

use crate::{large, request::Seen, state::State};

pub fn is_in(object: &Value, namespace: Option<&str>) -> bool {
    namespace.is_none_or(|namespace| object["metadata"]["namespace"] == namespace)
}

/// Only the terms with `=` or `!=` count. `field` returns the object's value for a key.
fn fits<'a>(selector: &str, field: impl Fn(&str) -> &'a Value) -> bool {
    let mut terms = selector.split(',').filter_map(|term| term.split_once('='));
    terms.all(|(key, value)| match key.strip_suffix('!') {
        Some(key) => field(key) != value,
        None => field(key) == value,
    })
}

/// One page of a list, as JSON.
pub fn page(state: &mut State, plural: &str, namespace: Option<&str>, seen: &Seen) -> String {
    let mut metadata = json!({"resourceVersion": state.store.version().to_string()});
    let [labels, fields]: [String; 2] =
        ["labelSelector", "fieldSelector"].map(|name| seen.value(name).unwrap_or_default());
    let is_selected = |object: &&Value| {
        is_in(object, namespace)
            && fits(&labels, |key| &object["metadata"]["labels"][key])
            && fits(&fields, |path| {
                path.split('.')
                    .fold(*object, |parent, field| &parent[field])
            })
    };
    let selected: Vec<&Value> = state.store.all(plural).iter().filter(is_selected).collect();
    let crowd = if plural == "nodes" { state.crowd } else { 0 };
    let total = selected.len() + crowd;

    let start: usize = seen.value("continue").unwrap_or_default();
    // A real server answers a request with a version from its cache, and then ignores the limit.
    let is_cached = seen.value::<u64>("resourceVersion").is_some();
    let limit: Option<usize> = seen.value("limit").filter(|_| !is_cached);
    let end = limit.map_or(total, |limit| total.min(start + limit));
    if end < total {
        metadata["continue"] = end.to_string().into();
        metadata["remainingItemCount"] = (total - end).into();
    }
    let item = |index: usize| match selected.get(index) {
        Some(object) => Cow::Borrowed(*object),
        None => Cow::Owned(large::node(index - selected.len() + 1)),
    };
    // Not `json!`, which would copy the items.
    let items: Vec<Cow<'_, Value>> = (start..end).map(item).collect();
    let items = serde_json::to_string(&items).expect("they are JSON");
    format!(r#"{{"kind":"List","apiVersion":"v1","metadata":{metadata},"items":{items}}}"#)
}
