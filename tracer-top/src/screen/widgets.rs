//! Parts of the picture that the live views draw.

use ratatui::Frame;
use ratatui::layout::{Constraint, Flex, Layout, Rect};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Clear, Paragraph};

use super::theme::{Theme, Tone};
use super::view::Controls;

/// Width and height of the smallest screen that a view is drawn on.
pub const SMALLEST: (u16, u16) = (40, 10);

/// On a screen that is too small for a view, draws what size it needs, and returns true.
pub fn is_too_small(frame: &mut Frame) -> bool {
    let area = frame.area();
    let (width, height) = SMALLEST;
    let too_small = area.width < width || area.height < height;
    if too_small {
        frame.render_widget(Line::raw(format!("needs {width}x{height}")), area);
    }
    too_small
}

/// Draws each line in a row of the area.
pub fn put(frame: &mut Frame, area: Rect, lines: Vec<Line>) {
    for (row, line) in area.rows().zip(lines) {
        frame.render_widget(line, row);
    }
}

/// A horizontal line with a title in it.
pub fn rule(title: Vec<Span<'_>>, width: u16, theme: Theme) -> Line<'_> {
    let dash = theme.sign("─", "-");
    let faint = theme.style(Tone::Faint);
    let mut spans = vec![Span::styled(format!("{dash} "), faint)];
    spans.extend(title);
    let used: usize = spans.iter().map(Span::width).sum();
    let left = usize::from(width).saturating_sub(used + 1);
    spans.push(Span::styled(format!(" {}", dash.repeat(left)), faint));
    Line::from(spans)
}

/// Shortens a text to `width` cells by leaving out its middle, because the names of pods differ at their ends.
pub fn shorten(text: &str, width: usize, theme: Theme) -> String {
    let length = text.chars().count();
    if length <= width {
        return text.to_owned();
    }
    let dots = theme.sign("…", "~");
    let Some(kept) = width.checked_sub(1) else {
        return String::new();
    };
    let (head, tail) = (kept - kept / 2, kept / 2);
    let first: String = text.chars().take(head).collect();
    let last: String = text.chars().skip(length - tail).collect();
    format!("{first}{dots}{last}")
}

/// Shortens a text to `width` cells by leaving out its end.
pub fn shorten_end(text: &str, width: usize, theme: Theme) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    let kept: String = text.chars().take(width.saturating_sub(1)).collect();
    kept + theme.sign("…", "~")
}

/// Wraps ASCII text at spaces. A word that is longer than a line is split.
pub fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.len() + 1 + word.len() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => {
                let parts = word.as_bytes().chunks(width.max(1));
                lines.extend(parts.map(|part| String::from_utf8_lossy(part).into_owned()));
            }
        }
    }
    lines
}

/// `13:29:07` of an RFC 3339 time.
pub fn clock(time: &str) -> &str {
    time.get(11..19).unwrap_or(time)
}

/// The bottom line: the filter while it is typed, else the message, else as many keys as fit.
pub fn footer<'a>(
    controls: &Controls,
    filter: &str,
    keys: &[(&str, &str)],
    width: u16,
    theme: Theme,
) -> Line<'a> {
    if controls.editing {
        return Line::from(vec![
            Span::styled(" filter: ", theme.style(Tone::Title)),
            Span::raw(filter.to_owned()),
            Span::styled(theme.sign("▏", "_"), theme.style(Tone::Plain)),
            Span::styled("  Enter keeps it, Esc clears it", theme.style(Tone::Faint)),
        ]);
    }
    if let Some(message) = &controls.message {
        return Line::styled(format!(" {message}"), theme.style(Tone::Title));
    }
    let mut spans = Vec::new();
    let mut used = 0;
    for (key, does) in keys {
        used += key.len() + does.len() + 3;
        if used > usize::from(width) {
            break;
        }
        spans.push(Span::styled(format!(" {key}"), theme.style(Tone::Title)));
        spans.push(Span::styled(format!(" {does} "), theme.style(Tone::Plain)));
    }
    Line::from(spans)
}

/// Draws the list of keys in a box in the middle of the area.
pub fn help(
    frame: &mut Frame,
    area: Rect,
    width: u16,
    keys: &[(&'static str, &'static str)],
    theme: Theme,
) {
    let width = width.min(area.width);
    let height = (keys.len() as u16 + 2).min(area.height);
    let [row] = Layout::vertical([Constraint::Length(height)])
        .flex(Flex::Center)
        .areas(area);
    let [place] = Layout::horizontal([Constraint::Length(width)])
        .flex(Flex::Center)
        .areas(row);
    let line = |(key, does): &(&'static str, &'static str)| {
        Line::from(vec![
            Span::styled(format!(" {key:<17}"), theme.style(Tone::Title)),
            Span::raw(*does),
        ])
    };
    let lines: Vec<Line> = keys.iter().map(line).collect();
    let mut block = Block::bordered().title(" keys: any key closes this ");
    if !theme.unicode {
        block = block.border_set(ASCII);
    }
    frame.render_widget(Clear, place);
    frame.render_widget(Paragraph::new(lines).block(block), place);
}

const ASCII: ratatui::symbols::border::Set = ratatui::symbols::border::Set {
    top_left: "+",
    top_right: "+",
    bottom_left: "+",
    bottom_right: "+",
    vertical_left: "|",
    vertical_right: "|",
    horizontal_top: "-",
    horizontal_bottom: "-",
};
