//! The index of causes, from the text of `tracer explain`. A test of the judge checks that it has exactly the judge's ids.

use crate::{
    files,
    markdown::{first_paragraph, table},
};

#[test]
fn reference_of_causes() {
    let page = files::read("docs/causes.md");
    let rows = page.split("\n## ").skip(1).flat_map(|group| {
        let place = group.lines().next().unwrap();
        group.split("\n### ").skip(1).map(move |section| {
            let (id, text) = section.split_once('\n').unwrap();
            let text = first_paragraph(text);
            let sentence = text.split_inclusive(". ").next().unwrap();
            [
                format!("[`{id}`](../causes.md#{id})"),
                place.to_owned(),
                sentence.to_owned(),
            ]
        })
    });
    let text = table(["id", "group", "in short"], rows);
    files::expect_block("docs/reference/cause-ids.md", "docs/causes.md", &text);
}
