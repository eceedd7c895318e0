//! A [`Page`] as Markdown, to paste into a post-mortem.

use std::fmt::Write as _;

use tracer_model::text::printable;

use super::page::Page;

/// The title and the notes as paragraphs, then the tables.
pub fn text(page: &Page) -> String {
    let mut out = format!("**{}**\n", escaped(&page.title));
    for note in &page.notes {
        let _ = write!(out, "\n{}\n", escaped(note));
    }
    for table in page.tables.iter().filter(|table| !table.rows.is_empty()) {
        let [left, right] = table.columns;
        let _ = write!(out, "\n| {left} | {right} |\n|---|---|\n");
        for row in &table.rows {
            let date = row.date.as_ref().map(|date| format!("{date} "));
            let date = date.unwrap_or_default();
            let (left, right) = (escaped(&row.left), escaped(&row.right));
            let mark = if row.is_detail { "↳ " } else { "" };
            let _ = writeln!(out, "| {date}{left} | {mark}{right} |");
        }
    }
    out
}

/// Text that stays text: names of pods and networks can contain anything.
fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 8);
    for character in printable(text).chars() {
        match character {
            // Forges notify the person behind `@name`, and a backslash does not prevent it.
            '@' => out.push_str("&#64;"),
            '\\' | '`' | '*' | '_' | '[' | ']' | '<' | '>' | '|' | '~' | '$' | '#' | '&' => {
                out.push('\\');
                out.push(character);
            }
            _ => out.push(character),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::super::page::{Row, Table};
    use super::*;

    #[test]
    fn markdown_in_cells_is_escaped() {
        let page = Page {
            title: "node a_b".into(),
            notes: vec!["<b>".into()],
            tables: vec![Table {
                columns: ["time (UTC)", "what happened"],
                rows: vec![Row {
                    date: Some("2026-12-21".into()),
                    left: "13:29".into(),
                    right: "(netns)/a|b\n@all [x](y) `c`".into(),
                    is_detail: false,
                }],
                ..Table::default()
            }],
        };
        assert_eq!(
            text(&page),
            "**node a\\_b**\n\n\\<b\\>\n\n| time (UTC) | what happened |\n|---|---|\n\
             | 2026-12-21 13:29 | (netns)/a\\|b\\\\n&#64;all \\[x\\](y) \\`c\\` |\n"
        );
    }
}
