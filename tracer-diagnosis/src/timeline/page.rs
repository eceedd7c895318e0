//! What `tracer why` prints about the past: a title, sentences and tables of two columns. [`super::markdown`] writes the
//! same as Markdown.

use tracer_model::text::{printable, wrap};

/// The whole answer.
#[derive(Debug, Default)]
pub struct Page {
    /// Which node or pod, and which time.
    pub title: String,
    /// Sentences below the title.
    pub notes: Vec<String>,
    /// Empty ones are not shown.
    pub tables: Vec<Table>,
}

/// Rows with a heading.
#[derive(Debug, Default)]
pub struct Table {
    /// Above the rows; may be empty.
    pub heading: &'static str,
    /// Names of the columns, only shown in Markdown.
    pub columns: [&'static str; 2],
    /// The rows.
    pub rows: Vec<Row>,
}

/// One row.
#[derive(Debug, Default)]
pub struct Row {
    /// The date, if it is another than in the row above.
    pub date: Option<String>,
    /// Short: a time or a name.
    pub left: String,
    /// A sentence or figures.
    pub right: String,
    /// True if it belongs to the row above.
    pub is_detail: bool,
}

impl Page {
    /// For a terminal.
    pub fn text(&self) -> String {
        let mut out = String::new();
        wrap(&mut out, "", "  ", &self.title);
        for note in &self.notes {
            wrap(&mut out, "  ", "    ", note);
        }
        for table in self.tables.iter().filter(|table| !table.rows.is_empty()) {
            if !table.heading.is_empty() {
                wrap(&mut out, "", "", &format!("{}:", table.heading));
            }
            let lefts = table.rows.iter().map(|row| printable(&row.left).len());
            let width = lefts.max().unwrap_or_default();
            for row in &table.rows {
                if let Some(date) = &row.date {
                    wrap(&mut out, "", "", date);
                }
                let indent = if row.is_detail { "  " } else { "" };
                let left = format!("  {indent}{:width$}  ", printable(&row.left));
                wrap(&mut out, &left, &" ".repeat(left.len()), &row.right);
            }
        }
        out
    }
}
