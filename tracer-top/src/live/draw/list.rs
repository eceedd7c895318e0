//! Draws a list with as many columns as fit.

use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};
use tracer_diagnosis::words::{count, counted, span};
use tracer_model::text::printable;

use super::cells::{self, Spec, tone};
use super::names;
use crate::column::Column;
use crate::live::field::Field;
use crate::live::state::{Origin, Top};
use crate::live::trends::CELLS;
use crate::numbers::figure;
use crate::overview::{Entry, List, Overview, State};
use crate::screen::theme::{Theme, Tone};
use crate::screen::widgets::{put, rule, shorten_end};

/// Rows that have been failing for less than this many seconds are highlighted.
const NEW: u64 = 60;
/// Width of the mark before the name.
const MARK: usize = 2;
/// A row without a name is useless.
const LEAST_NAME: usize = 16;

/// The widths of the name and of the other columns.
struct Layout {
    name: usize,
    columns: Vec<Spec>,
}

/// Draws title, header and rows. The cursor is always visible.
pub(super) fn draw(frame: &mut Frame, area: Rect, state: &Top, theme: Theme) {
    let Some(overview) = state.overview() else {
        return;
    };
    let (rows, width) = (state.visible_rows(), usize::from(area.width));
    let layout = layout(state, &rows, width);
    let mut lines = vec![
        rule(title(state, overview, &rows, theme), area.width, theme),
        head(&layout, state, theme),
    ];
    if rows.is_empty() {
        let why = no_rows(state, overview);
        lines.push(Line::styled(why, theme.style(Tone::Plain)));
    }
    let cursor = state.cursor(&rows);
    let mut height = usize::from(area.height).saturating_sub(lines.len());
    // Findings get a second line for their headlines, as far as there is space. The last line has that of any other row.
    let is_of_findings = state.list == List::Findings;
    let has_last_line = height > 4 && (!is_of_findings || 2 * rows.len() > height);
    height -= usize::from(has_last_line);
    let headlines = if is_of_findings {
        height.saturating_sub(rows.len())
    } else {
        0
    };
    let first = cursor
        .saturating_sub(height / 2)
        .min(rows.len().saturating_sub(height));
    let all = overview.list(state.list).iter();
    let all_failed = all.fold(0, |sum: u64, of| sum.saturating_add(of.calls().failed));
    let explained = |entry: &Entry, indent: usize| {
        let text = shorten_end(&headline(overview, entry), width - indent, theme);
        Line::styled(" ".repeat(indent) + &text, theme.style(Tone::Plain))
    };
    for (place, entry) in rows.iter().enumerate().skip(first).take(height) {
        let theme = Theme {
            old: theme.old || entry.old.is_some(),
            ..theme
        };
        let mut spans = vec![mark(overview, entry, theme)];
        spans.extend(name(entry, state.list, layout.name, theme));
        for spec in &layout.columns {
            spans.push(Span::raw(" "));
            spans.extend(cells::cell(entry, spec, all_failed, theme));
        }
        let line = Line::from(spans);
        lines.push(if place == cursor {
            Theme::cursor_row(line, width, theme.style(tone(entry.state)))
        } else {
            line
        });
        lines.extend((place < headlines).then(|| explained(entry, 2 * MARK)));
    }
    if let Some(entry) = rows
        .get(cursor)
        .filter(|_| has_last_line && cursor >= headlines)
    {
        lines.resize(usize::from(area.height) - 1, Line::default());
        lines.push(explained(entry, 1));
    }
    put(frame, area, lines);
}

/// Why a row is marked, in one sentence.
pub(super) fn headline(overview: &Overview, entry: &Entry) -> String {
    let text = match (overview.worst(entry), &entry.silence) {
        (Some(finding), _) if finding.is_over => format!("{} (over)", finding.headline),
        (Some(finding), _) => finding.headline.clone(),
        (None, Some(why)) => format!("No answer: {why}"),
        (None, None) if overview.metrics.is_some() => entry.cause.clone(),
        (None, None) => String::new(),
    };
    printable(&text).into_owned()
}

fn layout(state: &Top, rows: &[&Entry], screen: usize) -> Layout {
    let longest = |length: fn(&Entry) -> usize| rows.iter().map(|of| length(of)).max().unwrap_or(0);
    let whole_name = longest(|of| of.name.len() + tag(of).len()).max(LEAST_NAME);
    let (whole_cause, whole_node) = (longest(|of| of.cause.len()), longest(|of| of.node.len()));
    // Per cent of the screen. The rates and the neighbour table matter more than the end of a name or a cause.
    let (part, cause_part) = match state.list {
        List::Findings => (30, 30),
        List::Nodes => (20, 20),
        List::Workloads | List::Pods => (30, 25),
    };
    let mut name = whole_name.min(screen * part / 100).max(LEAST_NAME);
    let mut all = match state.overview().and_then(|of| of.metrics.as_ref()) {
        Some(metrics) => cells::of_metrics(metrics.columns(state.list), rows),
        None => cells::columns(state.list, state.is_of_one_node()),
    };
    all.retain(|of| of.field != Field::Trend || state.origin != Origin::Recording);
    for spec in &mut all {
        match spec.field {
            Field::Cause => spec.width = whole_cause.min(screen * cause_part / 100).max(spec.width),
            Field::Node => spec.width = whole_node.min(screen * 3 / 20).max(spec.width),
            Field::Trend => spec.width = (screen / 13).clamp(spec.width, CELLS),
            Field::Table => spec.width = longest(|of| cells::neighbours(of).len()).max(spec.width),
            Field::Gathered => spec.width = (screen / 8).max(spec.width),
            _ => {}
        }
        if spec.field == state.sort().0 {
            spec.rank = 0;
        }
    }
    let mut left = screen.saturating_sub(MARK + name);
    let mut by_rank: Vec<&Spec> = all.iter().collect();
    by_rank.sort_by_key(|of| of.rank);
    let mut fitting = Vec::new();
    for spec in by_rank {
        let Some(rest) = left.checked_sub(spec.width + 1) else {
            break;
        };
        left = rest;
        fitting.push(spec.field);
    }
    all.retain(|of| fitting.contains(&of.field));
    let mut widen = |width: &mut usize, whole: usize| {
        let more = whole.saturating_sub(*width).min(left);
        (*width, left) = (*width + more, left - more);
    };
    widen(&mut name, whole_name);
    for spec in &mut all {
        match spec.field {
            Field::Cause => widen(&mut spec.width, whole_cause),
            Field::Node => widen(&mut spec.width, whole_node),
            _ => {}
        }
    }
    Layout { name, columns: all }
}

fn no_rows(state: &Top, overview: &Overview) -> &'static str {
    match state.list {
        List::Findings if overview.list(List::Findings).is_empty() => {
            "  no finding; the keys 2, 3 and 4 show the nodes, workloads and pods"
        }
        List::Pods if state.awaits_pods() => "  asking for its pods",
        List::Pods if overview.metrics.is_some() && overview.list(List::Pods).is_empty() => {
            "  no pod fails"
        }
        list if overview.list(list).is_empty() => "  no pod has had traffic yet",
        _ if !state.row_filter.is_empty() => "  no row matches the filter (Esc clears it)",
        _ if state.hide_healthy => "  every row is healthy (h shows them)",
        _ => "  none of its pods has figures",
    }
}

fn title<'a>(state: &Top, overview: &Overview, rows: &[&Entry], theme: Theme) -> Vec<Span<'a>> {
    let all = overview.list(state.list);
    let number = |is_so: fn(&Entry) -> bool| all.iter().filter(|of| is_so(of)).count() as u64;
    let (deleted, omitted) = match state.list {
        List::Findings => {
            let verdict = overview.verdict.as_ref();
            (0, verdict.map_or(0, |of| of.findings_omitted as u64))
        }
        List::Nodes => (0, 0),
        List::Workloads => (number(|of| of.is_deleted), 0),
        List::Pods => (number(|of| of.is_deleted), overview.pods_omitted),
    };
    let kind = state.list.singular();
    let amount = |rows: u64| counted(rows, kind, &format!("{kind}s"));
    let is_whole = rows.len() == all.len() && state.within.is_none();
    let amount = match &state.within {
        Some(row) if row.list == List::Findings => {
            format!("{} of the finding", amount(rows.len() as u64))
        }
        Some(row) => format!("{} of {}", amount(rows.len() as u64), row.name),
        None if is_whole => amount(all.len() as u64 - deleted + omitted),
        None => format!(
            "{} of {}",
            count(rows.len() as u64),
            amount(all.len() as u64)
        ),
    };
    let mut spans = vec![Span::styled(amount, theme.style(Tone::Title))];
    let mut add = |is_shown: bool, text: String, tone: Tone| {
        spans.extend(is_shown.then(|| Span::styled(format!(", {text}"), theme.style(tone))));
    };
    // Deleted pods are counted apart, as in the head.
    let existing = rows
        .iter()
        .filter(|of| !of.is_deleted || state.list == List::Findings);
    let in_state = |state: State| existing.clone().filter(|of| of.state == state).count() as u64;
    let (failing, troubled) = (in_state(State::Failing), in_state(State::Troubled));
    let tone = if failing > 0 { Tone::Bad } else { Tone::Good };
    add(
        state.list != List::Findings,
        format!("{} failing", count(failing)),
        tone,
    );
    add(
        troubled > 0,
        format!("{} to check", count(troubled)),
        Tone::Warn,
    );
    add(
        is_whole && deleted > 0,
        format!("{} deleted", count(deleted)),
        Tone::Plain,
    );
    add(
        omitted > 0,
        format!("{} not listed", count(omitted)),
        Tone::Plain,
    );
    if let Some(node) = state.node().filter(|_| is_whole && !state.hide_healthy) {
        let rate = format!("{} lookups/s", figure(node.total.lookups));
        add(state.list == List::Pods, rate, Tone::Plain);
    }
    let (sort, is_reversed) = state.sort();
    let orders = state.orders();
    let order = match orders.iter().find(|(field, _)| *field == sort) {
        Some((Field::Worst, _)) | None => "worst first".to_owned(),
        Some((_, name)) => format!("by {name}"),
    };
    add(
        true,
        order + if is_reversed { " reversed" } else { "" },
        Tone::Plain,
    );
    let filter = format!("filter {:?}", state.row_filter);
    add(!state.row_filter.is_empty(), filter, Tone::Warn);
    add(
        state.hide_healthy,
        "healthy ones hidden".to_owned(),
        Tone::Warn,
    );
    spans
}

fn head<'a>(layout: &Layout, state: &Top, theme: Theme) -> Line<'a> {
    let sort = state.sort().0;
    let by_name = matches!(
        sort,
        Field::Name | Field::Figure(Column::Pod | Column::Namespace)
    );
    let title = match state.list {
        List::Findings => "AFFECTED".to_owned(),
        list => list.singular().to_uppercase(),
    };
    let mut spans = vec![
        Span::raw(" ".repeat(MARK)),
        Span::styled(
            format!("{title:<0$}", layout.name),
            theme.column_title(by_name),
        ),
    ];
    for spec in &layout.columns {
        let style = theme.column_title(spec.field == sort);
        spans.extend([
            Span::raw(" "),
            Span::styled(spec.aligned(spec.title), style),
        ]);
    }
    Line::from(spans)
}

fn mark<'a>(overview: &Overview, entry: &Entry, theme: Theme) -> Span<'a> {
    let age = entry
        .since
        .map(|since| overview.time.duration_since(since).unwrap_or_default());
    let sign = match entry.state {
        State::Failing if age.is_some_and(|age| age.as_secs() < NEW) => theme.sign("★ ", "* "),
        State::Failing => theme.sign("● ", "! "),
        State::Troubled => theme.sign("○ ", "~ "),
        State::Healthy => "  ",
    };
    Span::styled(sign, theme.style(tone(entry.state)))
}

/// What follows the name.
fn tag(entry: &Entry) -> String {
    match (entry.old, entry.others) {
        (Some(age), _) => format!(" ({} old)", span(age.as_secs_f64())),
        (None, others @ 1..) => format!(" +{others}"),
        (None, 0) if entry.is_deleted => " (deleted)".to_owned(),
        (None, 0) => String::new(),
    }
}

fn name<'a>(entry: &Entry, list: List, width: usize, theme: Theme) -> [Span<'a>; 2] {
    let tag = shorten_end(&tag(entry), width - LEAST_NAME / 3, theme);
    let shorten = if list == List::Nodes {
        names::node
    } else {
        names::pod
    };
    let name = shorten(&entry.name, width - tag.chars().count(), theme);
    let rest = width.saturating_sub(name.chars().count());
    let tone = match entry.state {
        State::Healthy if entry.is_deleted => Tone::Faint,
        state => tone(state),
    };
    [
        Span::styled(name, theme.style(tone)),
        Span::styled(format!("{tag:<rest$}"), theme.style(Tone::Plain)),
    ]
}
