//! The table of the chart's values, from `values.yaml`. A key with a comment above it is one row, with all keys below it.

use serde_json::Value;

use crate::{files, markdown::table};

fn rows(yaml: &str) -> Vec<[String; 3]> {
    let defaults: Value = serde_saphyr::from_str(yaml).unwrap();
    let depth_of = |line: &str| (line.len() - line.trim_start().len()) / 2;
    let (mut rows, mut path, mut comment) = (Vec::new(), Vec::new(), Vec::new());
    let mut lines = yaml.lines().peekable();
    while let Some(line) = lines.next() {
        if let Some(text) = line.trim().strip_prefix('#') {
            comment.push(text);
            continue;
        }
        let mut comment = std::mem::take(&mut comment);
        let Some((key, value)) = line.trim().split_once(':') else {
            continue;
        };
        path.truncate(depth_of(line));
        path.push(key);
        let name = path.join(".");
        if comment.is_empty() {
            assert!(value.is_empty(), "{name} needs a comment in values.yaml");
            continue;
        }
        while let Some(inner) = lines.next_if(|next| depth_of(next) > depth_of(line)) {
            comment.extend(inner.trim().strip_prefix('#'));
        }
        let default = path.iter().fold(&defaults, |value, key| &value[*key]);
        // Spaces let a long default wrap.
        let default = default
            .to_string()
            .replace("\":", "\": ")
            .replace(",\"", ", \"");
        rows.push([
            format!("`{name}`"),
            format!("`{default}`"),
            comment.concat().replace('*', "\\*"),
        ]);
    }
    rows
}

#[test]
fn reference_of_chart_values() {
    let yaml = files::read("deploy/helm/tracer/values.yaml");
    let text = table(["value", "default", "meaning"], rows(&yaml));
    files::expect_block("docs/reference/chart.md", "values.yaml", &text);
}

#[test]
#[should_panic(expected = "image.tag needs a comment")]
fn a_value_without_a_comment_is_refused() {
    rows("image:\n  # The name.\n  name: a\n  tag: b\n");
}
