//! Draws the page of one row: its complete findings, its figures, and below them its last failures.

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::text::{Line, Span};
use tracer_diagnosis::{
    Verdict,
    render::text::unwrapped,
    verdict::finding::Finding,
    words::{count, counted, span},
};
use tracer_model::{event::Kind, text::printable};

use super::{cells::tone, events, figures};
use crate::live::state::Top;
use crate::numbers::percent;
use crate::overview::{Entry, List, Logged, Overview, Share, State};
use crate::screen::theme::{Theme, Tone};
use crate::screen::widgets::{put, rule, wrap};

/// The width of the labels in a finding, such as `why`, with their indentation.
const LABEL: usize = 10;
/// Longer lines are hard to read.
const WIDEST: usize = 160;

/// Draws the page.
pub(super) fn draw(frame: &mut Frame, area: Rect, state: &Top, theme: Theme) {
    let Some((opened, overview)) = state.opened.as_ref().zip(state.overview()) else {
        return;
    };
    let events = state.visible_events();
    let lines = match state.find(opened) {
        Some(entry) => match &overview.verdict {
            Some(verdict) => text(state, verdict, entry, &events, area, theme),
            None => of_metrics(state, overview, entry, area, theme),
        },
        None if opened.list == List::Findings => vec![Line::raw("  this finding has ended")],
        None => vec![Line::raw(
            "  it has no figures any more: it is gone, or the agent restarted",
        )],
    };
    // The events get a fifth of the page, and what the text does not need.
    let has_events = overview.metrics.is_none();
    let below = if has_events {
        (area.height / 5).max(2)
    } else {
        0
    };
    let height = usize::from(area.height.saturating_sub(1 + below)).min(lines.len());
    let hidden = lines.len() - height;
    state.hidden_lines.set(hidden);
    let first = state.scrolled.min(hidden);
    let kind = match opened.list {
        List::Findings => "finding for",
        list => list.singular(),
    };
    let mut title = vec![Span::styled(
        format!("{kind} {}", opened.name),
        theme.style(Tone::Title),
    )];
    if first < hidden {
        let more = counted((hidden - first) as u64, "more line", "more lines");
        title.push(Span::styled(
            format!(", {more} (Down)"),
            theme.style(Tone::Warn),
        ));
    }
    let [above, below] =
        Layout::vertical([Constraint::Length(1 + height as u16), Constraint::Fill(1)]).areas(area);
    let shown = lines.into_iter().skip(first);
    let title = rule(title, area.width, theme);
    put(frame, above, [title].into_iter().chain(shown).collect());
    if has_events {
        last_failures(frame, below, &events, theme);
    }
}

/// The reason, all figures and the details of a row from metrics.
fn of_metrics<'a>(
    state: &Top,
    overview: &Overview,
    entry: &Entry,
    area: Rect,
    theme: Theme,
) -> Vec<Line<'a>> {
    let width = usize::from(area.width).min(WIDEST);
    let mut lines = Vec::new();
    let mut say = |text: &str, tone: Tone| lines.extend(labelled(" ", text, tone, width, theme));
    if !entry.cause.is_empty() {
        say(&entry.cause, tone(entry.state));
    }
    let titles = overview
        .metrics
        .iter()
        .flat_map(|of| of.columns(state.list));
    let figures = titles.zip(&entry.cells);
    let figures = figures.map(|(title, cell)| format!("{title} {cell}"));
    say(&figures.collect::<Vec<_>>().join(", "), Tone::Plain);
    for line in &entry.details {
        say(line, Tone::Plain);
    }
    if state.awaits_pods() {
        say("its pods come with the next figures", Tone::Faint);
    }
    for note in &overview.notes {
        say(note, Tone::Warn);
    }
    lines
}

fn text<'a>(
    state: &Top,
    verdict: &Verdict,
    entry: &Entry,
    events: &[&Logged],
    area: Rect,
    theme: Theme,
) -> Vec<Line<'a>> {
    let width = usize::from(area.width).min(WIDEST);
    let mut lines = Vec::new();
    let mut say = |text: &str, tone: Tone| lines.extend(labelled(" ", text, tone, width, theme));
    if state.list != List::Findings {
        say(&summary(entry, verdict.window_seconds), Tone::Plain);
    }
    if let Some(why) = &entry.silence {
        say(&format!("No answer: {why}"), Tone::Warn);
    }
    // On one node, a question about the pod itself also reports a few failures.
    let of_pod = state.open_pod().zip(state.node()).map(|(pod, node)| {
        tracer_diagnosis::judge(&node.snapshot, state.events().failures(), Some(pod))
    });
    let verdict = of_pod.as_ref().unwrap_or(verdict);
    let findings: Vec<&Finding> = match &of_pod {
        Some(verdict) => verdict.findings.iter().collect(),
        None => entry
            .findings
            .iter()
            .map(|at| &verdict.findings[*at])
            .collect(),
    };
    if let Some(all_clear) = of_pod.as_ref().and_then(|of| of.all_clear.first()) {
        say(all_clear, Tone::Plain);
    } else if findings.is_empty() && state.list == List::Pods && entry.state != State::Healthy {
        let command = format!("`kubectl tracer why {}`", entry.name);
        say(
            &format!("No finding. {command} also explains a few failures."),
            Tone::Plain,
        );
    } else if findings.is_empty() {
        say("No finding.", Tone::Plain);
    }
    for finding in &findings {
        lines.extend((!lines.is_empty()).then(Line::default));
        lines.extend(block(verdict, finding, width, theme));
    }
    for unknown in verdict.blind_spots.iter().filter(|_| !findings.is_empty()) {
        lines.extend(labelled("  unknown ", unknown, Tone::Plain, width, theme));
    }
    if let Some(pod) = state.open_pod() {
        let failures: Vec<_> = events.iter().map(|of| &of.failure).collect();
        lines.push(Line::default());
        lines.extend(figures::lines(pod, state, &failures, theme, area));
    }
    lines
}

/// The figures of the row as a sentence.
fn summary(entry: &Entry, window: f64) -> String {
    let part = |of: Share| format!("{} of {}", count(of.failed), count(of.all));
    let rates = entry.rates;
    let mut parts = vec![format!(
        "Failed in {window:.0} s: {} lookups, {} connects",
        part(rates.lookups),
        part(rates.connects)
    )];
    if entry.tcp != rates.connects {
        parts.push(format!("{} TCP calls", part(entry.tcp)));
    }
    if rates.names.failed > 0 {
        parts.push(format!("{} names got no address", part(rates.names)));
    }
    let table = entry.table_ratio().map(|full| percent(Some(full)));
    parts.extend(table.map(|full| format!("neighbour table {full} % full")));
    parts.extend(entry.is_deleted.then(|| "deleted".to_owned()));
    let age = entry.old.map(|age| span(age.as_secs_f64()));
    parts.extend(age.map(|age| format!("the figures are {age} old")));
    parts.join("; ")
}

/// A finding as `tracer why --output wide` prints it, wrapped for this screen.
fn block<'a>(verdict: &Verdict, finding: &Finding, width: usize, theme: Theme) -> Vec<Line<'a>> {
    let text = unwrapped(verdict, finding);
    let mut all = text.lines().filter(|line| !line.is_empty());
    let headline = all.next().unwrap_or_default().trim_start();
    let mut lines = labelled(" ", headline, tone(State::of(finding)), width, theme);
    for line in all {
        let (label, text) = line.split_at_checked(LABEL).unwrap_or(("", line));
        lines.extend(labelled(label, text, Tone::Plain, width, theme));
    }
    lines
}

/// A text after its label, with as many lines as it needs.
fn labelled<'a>(label: &str, text: &str, tone: Tone, width: usize, theme: Theme) -> Vec<Line<'a>> {
    let lines = wrap(&printable(text), width.saturating_sub(label.len()));
    let line = |(place, text): (usize, String)| {
        let lead = format!("{:1$}", if place == 0 { label } else { "" }, label.len());
        Line::from(vec![
            Span::styled(lead, theme.style(Tone::Title)),
            Span::styled(text, theme.style(tone)),
        ])
    };
    lines.into_iter().enumerate().map(line).collect()
}

fn last_failures(frame: &mut Frame, area: Rect, events: &[&Logged], theme: Theme) {
    let what = if events.iter().any(|of| of.failure.kind == Kind::DnsSlow) {
        "last failures and slow lookups"
    } else {
        "last failures"
    };
    let title = vec![
        Span::styled(what, theme.style(Tone::Title)),
        Span::raw(format!(", {} held", count(events.len() as u64))),
    ];
    let mut lines = vec![rule(title, area.width, theme)];
    if events.is_empty() {
        lines.push(Line::styled("  none", theme.style(Tone::Faint)));
    }
    let with_pod = events
        .iter()
        .any(|of| of.failure.pod != events[0].failure.pod);
    let shown = events.iter().take(usize::from(area.height));
    lines.extend(shown.map(|of| events::line(&of.failure, area.width, with_pod, theme)));
    put(frame, area, lines);
}
