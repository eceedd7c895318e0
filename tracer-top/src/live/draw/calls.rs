//! Draws the calls of one row.

use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};
use tracer_diagnosis::words::counted;
use tracer_model::text::printable;

use crate::live::state::Top;
use crate::screen::theme::{Theme, Tone};
use crate::screen::widgets::{put, rule, wrap};

/// Draws the page.
pub(super) fn draw(frame: &mut Frame, area: Rect, state: &Top, theme: Theme) {
    let text = state
        .calls
        .text
        .get()
        .map_or("asking the nodes", String::as_str);
    // The table fits already, but an error may not.
    let fitted = |line: String| match line.chars().count() {
        length if length > area.width.into() => wrap(&line, area.width.into()),
        _ => vec![line],
    };
    let lines: Vec<String> = text
        .lines()
        .flat_map(|line| fitted(printable(line).into_owned()))
        .collect();
    let hidden = lines
        .len()
        .saturating_sub(area.height.saturating_sub(1).into());
    state.hidden_lines.set(hidden);
    let first = state.scrolled.min(hidden);
    let name = state.opened.as_ref().map_or("", |row| &row.name);
    let mut title = vec![Span::styled(
        format!("calls of {name}"),
        theme.style(Tone::Title),
    )];
    if first < hidden {
        let more = counted((hidden - first) as u64, "more line", "more lines");
        title.push(Span::styled(
            format!(", {more} (Down)"),
            theme.style(Tone::Warn),
        ));
    }
    let shown = lines.into_iter().skip(first).map(Line::raw);
    put(
        frame,
        area,
        [rule(title, area.width, theme)]
            .into_iter()
            .chain(shown)
            .collect(),
    );
}
