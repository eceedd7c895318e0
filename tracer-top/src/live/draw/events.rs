//! Draws the events, newest first.

use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};
use tracer_diagnosis::{
    evidence::Failure,
    words::{count, rfc3339},
};
use tracer_model::text::printable;

use super::names;
use crate::live::state::Top;
use crate::screen::theme::{Theme, Tone};
use crate::screen::widgets::{clock, put, rule, shorten_end};

/// Draws the title and as many events as fit.
pub(super) fn draw(frame: &mut Frame, area: Rect, state: &Top, theme: Theme) {
    let events = state.visible_events();
    let still = if state.held_events.is_some() {
        ", standing still (g: newest)"
    } else {
        ""
    };
    let of = state.opened.as_ref();
    let of = of.map_or_else(String::new, |row| format!(" of {}", row.name));
    let mut title = vec![
        Span::styled(format!("events{of}"), theme.style(Tone::Title)),
        Span::raw(format!(
            ", {} held, newest first{still}",
            count(events.len() as u64)
        )),
    ];
    if !state.event_filter.is_empty() {
        let filter = format!(", filter {:?}", state.event_filter);
        title.push(Span::styled(filter, theme.style(Tone::Warn)));
    }
    if state.scrolled > 0 {
        title.push(Span::raw(format!(", from {}", state.scrolled + 1)));
    }
    if let Some(why) = &state.events_silent {
        let why = format!(", none come: {}", printable(why));
        title.push(Span::styled(why, theme.style(Tone::Warn)));
    }
    let mut lines = vec![rule(title, area.width, theme)];
    if events.is_empty() {
        let why = if state.event_filter.is_empty() {
            "  nothing has failed recently"
        } else {
            "  no event matches the filter"
        };
        lines.push(Line::styled(why, theme.style(Tone::Faint)));
    }
    let height = usize::from(area.height).saturating_sub(1);
    let shown = events.iter().skip(state.scrolled).take(height);
    lines.extend(shown.map(|event| line(&event.failure, area.width, true, theme)));
    put(frame, area, lines);
}

/// One line: time, pod and description.
pub(super) fn line<'a>(event: &Failure, width: u16, with_pod: bool, theme: Theme) -> Line<'a> {
    let width = usize::from(width);
    let mut spans = vec![Span::styled(
        format!(" {} ", clock(&rfc3339(event.time))),
        theme.style(Tone::Faint),
    )];
    let mut used = 10;
    if with_pod {
        let room = (width / 4).clamp(16, 40);
        let pod = printable(&event.pod).into_owned();
        spans.push(Span::styled(
            format!("{:<room$} ", names::pod(&pod, room, theme)),
            theme.style(Tone::Title),
        ));
        used += room + 1;
    }
    // An observation has one event for many of the same kind.
    let sentence = match event.count {
        ..=1 => event.sentence.to_string(),
        times => format!("{}x {}", count(times), event.sentence),
    };
    let sentence = shorten_end(&sentence, width.saturating_sub(used), theme);
    spans.push(Span::styled(sentence, theme.style(Tone::Plain)));
    Line::from(spans)
}
