//! The table of alerts, from the rules and their runbooks.

use serde_json::Value;

use crate::{
    files,
    markdown::{first_paragraph, table},
    validate::list,
};

#[test]
fn reference_of_alerts() {
    let file = files::read("deploy/helm/tracer/files/rules/alerts.yaml");
    let file: Value = serde_saphyr::from_str(&file).unwrap();
    let rules = list(&file["groups"])
        .iter()
        .flat_map(|group| list(&group["rules"]));
    let mut rules: Vec<_> = rules
        .filter_map(|rule| Some((rule["alert"].as_str()?, rule)))
        .collect();
    rules.sort_by_key(|(name, _)| *name);
    let rows = rules.chunk_by(|a, b| a.0 == b.0).map(|rules| {
        let name = rules[0].0;
        let column = |pointer: &str| {
            let cells = rules
                .iter()
                .map(|(_, rule)| rule.pointer(pointer).and_then(Value::as_str));
            cells
                .map(|cell| cell.unwrap_or("-"))
                .collect::<Vec<_>>()
                .join("<br>")
        };
        let runbook = files::read(&format!("docs/runbooks/{name}.md"));
        [
            format!("[{name}](../runbooks/{name}.md)"),
            column("/labels/severity"),
            column("/labels/scope"),
            column("/for"),
            first_paragraph(runbook.split_once("## What it means").unwrap().1),
        ]
    });
    let text = table(["alert", "`severity`", "`scope`", "`for`", "meaning"], rows);
    files::expect_block(
        "docs/reference/alerts.md",
        "alerts.yaml and the runbooks",
        &text,
    );
}
