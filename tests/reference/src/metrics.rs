//! The tables of metrics, from a scrape.

use std::collections::{BTreeMap, BTreeSet};

use crate::{files, markdown::table};

/// The blocks of the page. A metric belongs to the first block that lists a part of its name.
const GROUPS: [(&str, &[&str]); 9] = [
    ("findings", &["_finding"]),
    ("ratios", &["_ratio"]),
    ("DNS", &["_dns_"]),
    ("neighbour tables", &["_neighbour_"]),
    ("conntrack", &["_conntrack_"]),
    ("drops", &["_drops_"]),
    (
        "TCP",
        &[
            "_connect",
            "_dead_endpoint_",
            "_retransmits_",
            "_pod_resets_",
            "_protocol_errors_",
        ],
    ),
    (
        "peers",
        &[
            "_peer_",
            "_link_",
            "_service_",
            "_address_",
            "_shared_kernel",
        ],
    ),
    ("the agent", &[""]),
];

fn group(name: &str) -> &'static str {
    let found = GROUPS
        .iter()
        .find(|(_, words)| words.iter().any(|word| name.contains(word)));
    found.expect("the last group takes any name").0
}

/// The page must list exactly tracer's metrics in these scrapes, which are in the text format.
pub fn expect(scrapes: &str) {
    let mut metrics = BTreeMap::new();
    for family in scrapes
        .split("# HELP ")
        .filter(|text| text.starts_with("tracer_"))
    {
        let mut lines = family.lines();
        let (name, help) = lines
            .next()
            .and_then(|line| line.split_once(' '))
            .expect("a help text");
        let (_, kind) = lines
            .next()
            .and_then(|line| line.rsplit_once(' '))
            .expect("a type");
        for (_, labels) in lines.filter_map(|line| line.split_once('{')) {
            let labels = labels
                .split("\",")
                .filter_map(|label| Some(label.split_once('=')?.0));
            let labels: BTreeSet<_> = labels
                .filter(|label| !["node", "le"].contains(label))
                .collect();
            let labels = Vec::from_iter(labels).join(", ");
            let row = [
                format!("`{name}`"),
                kind.to_owned(),
                labels,
                help.to_owned(),
            ];
            let before = metrics.entry(name).or_insert_with(|| row.clone());
            assert_eq!(*before, row, "series of one metric differ");
        }
    }
    for (block, _) in GROUPS {
        let rows = metrics.iter().filter(|(name, _)| group(name) == block);
        let text = table(
            ["metric", "type", "labels", "meaning"],
            rows.map(|(_, row)| row.clone()),
        );
        files::expect_block(
            "docs/reference/metrics.md",
            &format!("the metrics of {block}"),
            &text,
        );
    }
}
