//! Aligns the columns of plain tables.

use std::fmt::Write as _;

/// Maximum width of a column: the longest name in Kubernetes. Names may come from anybody, and the width in a format
/// string must be below 65,536.
const WIDEST: usize = 253;

/// Writes lines with columns as wide as their longest cell. The columns at `left` are aligned left, the others right. Every
/// cell is ASCII, so that its bytes are columns of the terminal.
pub fn table(
    out: &mut String,
    head: Vec<String>,
    rows: impl Iterator<Item = Vec<String>>,
    left: &[usize],
) {
    let lines: Vec<Vec<String>> = std::iter::once(head).chain(rows).collect();
    let columns = lines.iter().map(Vec::len).max().unwrap_or(0);
    let widest = |i: usize| lines.iter().map(|line| line[i].len()).max().unwrap_or(0);
    let width = |i: usize| widest(i).min(WIDEST);
    let widths: Vec<usize> = (0..columns).map(width).collect();
    for line in &lines {
        let mut text = String::new();
        for (i, (cell, width)) in line.iter().zip(&widths).enumerate() {
            let written = if left.contains(&i) {
                write!(text, "{cell:<width$}  ")
            } else {
                write!(text, "{cell:>width$}  ")
            };
            written.expect("a String takes every text");
        }
        out.push_str(text.trim_end());
        out.push('\n');
    }
}
