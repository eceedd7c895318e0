//! The chart's dashboard, and the queries that Grafana would send for it.

use serde_json::Value;

use crate::kubernetes;

/// A query of a panel, as Grafana sends it.
#[derive(Debug)]
pub struct Query {
    /// The panel's title.
    pub panel: String,
    /// The expression, without variables.
    pub expr: String,
    /// False if it covers a time range.
    pub instant: bool,
}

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

/// Those of all panels, from the top, and those of closed rows last.
pub fn queries(dashboard: &Value, variables: &[(String, String)]) -> Vec<Query> {
    let mut queries = Vec::new();
    for panel in [false, true]
        .map(|closed| panels(dashboard, closed))
        .concat()
    {
        let title = panel["title"].as_str().expect("a title");
        let targets = panel["targets"].as_array().expect("targets");
        assert!(!targets.is_empty(), "{title} asks for nothing");
        for target in targets {
            assert_eq!(target["datasource"]["uid"], "${datasource}", "{title}");
            queries.push(Query {
                panel: title.to_owned(),
                expr: substituted(target["expr"].as_str().expect("an expression"), variables),
                instant: target["instant"] == true,
            });
        }
    }
    assert!(queries.len() > 30, "{} queries", queries.len());
    queries
}
