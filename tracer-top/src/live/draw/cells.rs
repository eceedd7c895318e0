//! The columns of each list, and the text of their cells.

use ratatui::text::Span;
use tracer_diagnosis::words::{count, rfc3339};
use tracer_model::text::seconds;

use super::names;
use crate::column::Column;
use crate::live::field::Field;
use crate::numbers::{figure, percent};
use crate::overview::{Entry, List, State, lists::NEARLY_FULL};
use crate::screen::theme::{Theme, Tone};
use crate::screen::widgets::{clock, shorten, shorten_end};
use crate::table::Row;

/// A column after the name.
#[derive(Clone, Copy)]
pub(super) struct Spec {
    pub field: Field,
    pub title: &'static str,
    /// The least width.
    pub width: usize,
    /// A narrow screen gets the columns with the lowest ranks.
    pub rank: u8,
}

const fn spec(field: Field, title: &'static str, width: usize, rank: u8) -> Spec {
    Spec {
        field,
        title,
        width,
        rank,
    }
}

impl Spec {
    pub fn aligned(&self, text: &str) -> String {
        let width = self.width;
        match self.field {
            Field::Cause | Field::Node | Field::Trend | Field::Gathered => {
                format!("{text:<width$}")
            }
            _ => format!("{text:>width$}"),
        }
    }
}

/// The columns of a list, from left to right.
pub(super) fn columns(list: List, is_of_one_node: bool) -> Vec<Spec> {
    let of_pod = |column, title, width, rank| spec(Field::Figure(column), title, width, rank);
    // A finding is mostly about one kind of call, so its trend shows more than the three rates.
    let (trend, rates) = if list == List::Findings {
        (2, 12)
    } else {
        (6, 2)
    };
    let has_figures = list == List::Pods && is_of_one_node;
    let [lookups, names, connects] = if has_figures {
        [Column::Failed, Column::Unresolved, Column::ConnectFailed].map(Field::Figure)
    } else {
        [Field::Lookups, Field::Names, Field::Connects]
    };
    let mut all = vec![
        spec(Field::Share, "FAIL%", 5, 0),
        spec(Field::Trend, "TREND", 6, trend),
        spec(lookups, "DNS%", 5, rates),
        spec(names, "NAME%", 5, rates),
        spec(connects, "CONN%", 5, rates),
    ];
    if list == List::Nodes {
        all.push(spec(Field::Gathered, "FAILURES", 10, 7));
        all.push(spec(Field::Table, "NEIGHBOURS", 10, 3));
    }
    all.push(spec(Field::Cause, "CAUSE", 5, 1));
    if list != List::Nodes && !is_of_one_node {
        all.push(spec(Field::Node, "NODE", 4, 3));
    }
    if list != List::Pods {
        all.push(spec(Field::Pods, "PODS", 7, 4));
    }
    if has_figures {
        all.extend([
            of_pod(Column::Lookups, "LOOK/s", 6, 7),
            of_pod(Column::Timeouts, "TMO/s", 6, 10),
            of_pod(Column::Slow, "SLOW%", 5, 9),
            of_pod(Column::P50, "P50", 6, 12),
            of_pod(Column::P99, "P99", 6, 8),
            of_pod(Column::Entries, "NEIGH", 6, 5),
            of_pod(Column::Overflows, "OVFL/s", 6, 6),
            of_pod(Column::Drops, "DROP/s", 6, 13),
            of_pod(Column::Retransmits, "RETR/s", 6, 14),
            of_pod(Column::FailuresTotal, "DNS FAILED", 10, 15),
            of_pod(Column::OverflowsTotal, "OVERFLOWS", 9, 16),
        ]);
    } else {
        all.extend([
            spec(Field::Rate, "FAIL/s", 6, 4),
            spec(Field::Tcp, "TCP%", 5, 12),
            spec(Field::Calls, "CALLS", 9, 13),
        ]);
    }
    if list == List::Pods && !has_figures {
        all.push(spec(Field::Entries, "NEIGH", 6, 14));
    }
    all.push(spec(Field::Since, "SINCE", 8, 11));
    all
}

/// The columns of a list from metrics. The cause is last, because it is a sentence.
pub(super) fn of_metrics(titles: &[&'static str], rows: &[&Entry]) -> Vec<Spec> {
    let figure = |(at, title): (usize, &&'static str)| {
        let cells = rows.iter().filter_map(|of| of.cells.get(at));
        let width = cells.map(String::len).max().unwrap_or(0).min(12);
        spec(Field::Metric(at), title, width.max(title.len()), 2)
    };
    let figures = titles.iter().enumerate().map(figure);
    figures.chain([spec(Field::Cause, "CAUSE", 5, 1)]).collect()
}

pub(super) const fn tone(state: State) -> Tone {
    match state {
        State::Failing => Tone::Bad,
        State::Troubled => Tone::Warn,
        State::Healthy => Tone::Plain,
    }
}

/// One cell. `all_failed`: the failed calls of the whole list.
pub(super) fn cell<'a>(entry: &Entry, spec: &Spec, all_failed: u64, theme: Theme) -> Vec<Span<'a>> {
    let (own, width) = (tone(entry.state), spec.width);
    let share = |ratio: Option<f64>| {
        let has_failures = ratio.is_some_and(|ratio| ratio > 0.0);
        (percent(ratio), if has_failures { own } else { Tone::Plain })
    };
    let (text, tone) = match spec.field {
        Field::Share => share(entry.worst_ratio()),
        Field::Lookups => share(entry.rates.lookups.ratio()),
        Field::Names => share(entry.rates.names.ratio()),
        Field::Connects => share(entry.rates.connects.ratio()),
        Field::Tcp => share(entry.tcp.ratio()),
        // A few failures among many calls must not fill the cells.
        Field::Trend => (theme.spark(&entry.trend, width, 0.05), own),
        Field::Cause if entry.cause.is_empty() => ("-".into(), Tone::Faint),
        Field::Cause if entry.state == State::Healthy => (entry.cause.clone(), Tone::Faint),
        Field::Cause => (entry.cause.clone(), own),
        Field::Node => (names::node(&entry.node, width, theme), Tone::Plain),
        Field::Calls => (count(entry.calls().all), Tone::Plain),
        Field::Rate => (figure(entry.failure_rate), Tone::Plain),
        Field::Entries => (count(entry.neighbours.into()), Tone::Plain),
        Field::Gathered => {
            let part = entry.calls().failed as f64 / all_failed.max(1) as f64;
            return gauge(part, own, width, theme);
        }
        Field::Table if entry.table_ratio() >= Some(NEARLY_FULL) => (neighbours(entry), Tone::Bad),
        Field::Table => (neighbours(entry), Tone::Plain),
        Field::Pods => (
            format!("{}/{}", entry.pods.failed, entry.pods.all),
            Tone::Plain,
        ),
        Field::Since => match entry.since {
            Some(since) => (clock(&rfc3339(since)).to_owned(), own),
            None => ("-".into(), Tone::Plain),
        },
        Field::Figure(column) => match &entry.figures {
            Some(row) => of_row(row, column),
            None => ("-".into(), Tone::Plain),
        },
        Field::Metric(at) => (entry.cells.get(at).cloned().unwrap_or_default(), own),
        Field::Worst | Field::Name => (String::new(), Tone::Plain),
    };
    let text = match spec.field {
        Field::Cause => shorten_end(&text, width, theme),
        _ => shorten(&text, width, theme),
    };
    vec![Span::styled(spec.aligned(&text), theme.style(tone))]
}

/// The entries, the limit and the percentage of a node's fullest neighbour table.
pub(super) fn neighbours(entry: &Entry) -> String {
    let Some(table) = entry.table else {
        return "-".into();
    };
    let (entries, limit) = (count(table.entries), count(table.limit));
    format!("{entries}/{limit} {:>3.0}%", 100.0 * table.ratio())
}

/// A bar and its percentage.
fn gauge<'a>(part: f64, tone: Tone, width: usize, theme: Theme) -> Vec<Span<'a>> {
    let percent = format!("{:>4.0}%", (100.0 * part).min(999.0));
    // The bar shows no more than the figure does.
    let filled = if part < 0.005 { 0.0 } else { part };
    let mut spans = theme.bar(width - percent.len(), filled, &[], tone);
    spans.push(Span::styled(percent, theme.style(tone)));
    spans
}

/// Returns the text of a pod's figure and its tone.
fn of_row(row: &Row, column: Column) -> (String, Tone) {
    let time = |t: Option<f64>| t.map_or_else(|| "-".into(), seconds);
    let bad = |is_bad: bool| if is_bad { Tone::Bad } else { Tone::Plain };
    let share = |ratio: Option<f64>| (percent(ratio), bad(ratio.is_some_and(|r| r > 0.0)));
    match column {
        Column::Failed => share(row.failed_ratio),
        Column::ConnectFailed => share(row.connect_failed_ratio),
        // The name may be optional. FAIL% shows whether it does harm.
        Column::Unresolved => (percent(row.unresolved_ratio), Tone::Plain),
        Column::Lookups => (figure(row.lookups), Tone::Plain),
        Column::Timeouts => (figure(row.timeouts), bad(row.timeouts > 0.0)),
        Column::Slow if row.has_slow_lookups() => (percent(row.slow_ratio), Tone::Warn),
        Column::Slow => (percent(row.slow_ratio), Tone::Plain),
        Column::P50 => (time(row.p50), Tone::Plain),
        Column::P99 => (time(row.p99), bad(row.p99.is_some_and(|p| p >= 1.0))),
        Column::Entries => (row.entries.to_string(), Tone::Plain),
        Column::Creates => (figure(row.creates), Tone::Plain),
        Column::Overflows => (figure(row.overflows), bad(row.overflows > 0.0)),
        Column::Drops => (figure(row.drops), bad(row.drops > 0.0)),
        Column::Retransmits => (figure(row.retransmits), Tone::Plain),
        Column::FailuresTotal => (row.failures_total.to_string(), Tone::Plain),
        Column::OverflowsTotal => (row.overflows_total.to_string(), Tone::Plain),
        Column::Worst | Column::Namespace | Column::Pod | Column::Cause | Column::Since => {
            (String::new(), Tone::Plain)
        }
    }
}
