//! The chart's dashboard, and the queries that Grafana would send for it.

use serde_json::Value;

use crate::kubernetes;

/// Reads it.
pub fn read() -> Value {
    let text = kubernetes::read("deploy/helm/tracer/files/dashboard.json");
    serde_json::from_str(&text).expect("the dashboard is JSON")
}

/// What Grafana makes of `$NAME`, for these variables and its own ones.
pub fn substituted(text: &str, variables: &[(String, String)]) -> String {
    let mut all = text
        .replace("$__rate_interval", "10s")
        .replace("$__range", "1m");
    for (name, value) in variables {
        all = all.replace(&format!("${name}"), value);
    }
    assert!(
        !all.contains('$') || all.contains("\"$1\""),
        "unknown variable in {all}"
    );
    all
}

/// Panels of rows that are open, or closed.
pub fn panels(dashboard: &Value, closed: bool) -> Vec<&Value> {
    let all = dashboard["panels"].as_array().expect("panels").iter();
    let (rows, open): (Vec<_>, Vec<_>) = all.partition(|panel| panel["type"] == "row");
    if !closed {
        return open;
    }
    rows.into_iter()
        .flat_map(|row| row["panels"].as_array().expect("panels"))
        .collect()
}

/// The query of the first panel, without variables.
pub fn first_query(dashboard: &Value, variables: &[(String, String)]) -> String {
    let target = &panels(dashboard, false)[0]["targets"][0];
    substituted(target["expr"].as_str().expect("an expression"), variables)
}
