//! The table of pods as plain text.

use std::fmt::Display;

use tracer_model::{
    event::{FailureKind, Field, PressureState},
    snapshot::{Figures, Hook, Snapshot, Table},
    text::{printable, seconds, until_full},
};
use tracer_top::{
    grid::table,
    numbers::{figure, percent},
    table::Row,
};

use crate::config::Column;

/// The state of the node in a few lines, then a row for each pod.
pub(super) fn text(snapshot: &Snapshot, total: &Row, rows: &[Row]) -> String {
    let mut out = head(snapshot, total);
    if rows.is_empty() {
        out.push_str("no pod has had traffic yet\n");
    } else {
        pods(&mut out, rows);
    }
    out
}

fn head(snapshot: &Snapshot, total: &Row) -> String {
    let mut lines = vec![format!(
        "node {}  tracer {}  counting since {}  FAILED% over {}  P50, P99 since then  this node only",
        snapshot.node,
        snapshot.version,
        snapshot.since,
        seconds(snapshot.window_seconds),
    )];
    let tables = snapshot.tables.iter();
    let shared = if snapshot.shared_kernel {
        " (shared by all nodes on this kernel)"
    } else {
        ""
    };
    lines.extend(tables.map(|table| neighbour_table(table, &snapshot.total) + shared));
    lines.push(format!(
        "all pods: {} lookups/s, {}{} timeouts/s, {} refused creations/s; \
         in all {} lookups failed, {} creations refused",
        figure(total.lookups),
        total.failed_ratio.map_or_else(String::new, |share| format!(
            "{}% failed, ",
            percent(Some(share))
        )),
        figure(total.timeouts),
        figure(total.overflows),
        total.failures_total,
        total.overflows_total,
    ));
    if total.unresolved_ratio > Some(0.0) {
        let share = percent(total.unresolved_ratio);
        lines.push(format!("no address: {share}% of the names"));
    }
    if total.has_slow_lookups() {
        let share = percent(total.slow_ratio);
        lines.push(format!("slow: {share}% of the answered lookups"));
    }
    let hooks = snapshot.hooks.iter();
    lines.extend(hooks.filter(|h| !h.is_attached()).map(not_attached));
    let lost = pairs(snapshot.hooks.iter().map(|h| (&h.name, h.lost)));
    lines.extend(lost.map(|lost| format!("event details lost in a full ring: {lost}")));
    let pending = pairs(snapshot.unattributed_pending.iter().map(|(k, v)| (k, *v)));
    lines.extend(pending.map(|pending| format!("counters not yet attributed to a pod: {pending}")));
    let mute = snapshot
        .sources
        .iter()
        .filter(|s| !s.reason.is_empty() && !s.idle);
    lines.extend(mute.map(|s| format!("pod source {} does not answer: {}", s.name, s.reason)));
    lines.iter().fold(String::new(), |mut out, line| {
        out.push_str(&printable(line));
        out.push('\n');
        out
    })
}

/// How full a table is, when it will be full, and how many new entries the kernel has refused because it was.
fn neighbour_table(table: &Table, node: &Figures) -> String {
    let limit = table.limits[2];
    let (entries, share) = match table.entries {
        Some(entries) if limit > 0 => {
            let share = 100.0 * entries as f64 / limit as f64;
            (entries.to_string(), format!(" ({share:.0}%)"))
        }
        Some(entries) => (entries.to_string(), String::new()),
        None => ("?".into(), String::new()),
    };
    let forecast = table.time_until_full_seconds;
    let pressure = match &table.pressure {
        Field::Known(PressureState::Normal) => String::new(),
        state => state
            .text()
            .map_or_else(String::new, |state| format!(", {state}")),
    };
    let until = forecast.map_or_else(String::new, |left| {
        format!(", {}", until_full(left, seconds))
    });
    let full = table.family.known().copied().map(FailureKind::TableFull);
    let mut episodes = node.episodes.iter();
    let refusing = episodes.find(|e| full.is_some_and(|full| e.is_of(full)) && e.recent_failed > 0);
    let since_boot = table.table_fulls;
    let refused = match refusing {
        Some(e) => format!(
            "{} new entries refused since {} ({since_boot} since boot)",
            e.failed, e.since
        ),
        None => format!("{since_boot} new entries refused since boot"),
    };
    format!(
        "{} neighbours: {entries}/{limit}{share}{pressure}{until}, {refused}",
        table.family
    )
}

fn not_attached(hook: &Hook) -> String {
    let colon = if hook.reason.is_empty() { "" } else { ": " };
    format!("hook {} {}{colon}{}", hook.name, hook.state, hook.reason)
}

/// Lists the counts above 0 as `name count, name count`; `None` if there are none.
fn pairs(counts: impl Iterator<Item = (impl Display, u64)>) -> Option<String> {
    let text: Vec<String> = counts
        .filter(|(_, count)| *count > 0)
        .map(|(name, count)| format!("{name} {count}"))
        .collect();
    (!text.is_empty()).then(|| text.join(", "))
}

/// Positions of the columns of names. The others are figures.
const NAMES: [usize; 3] = [0, 1, 7];

fn pods(out: &mut String, rows: &[Row]) {
    let columns = &Column::ALL[1..];
    let head = columns.iter().map(|(_, name)| name.to_uppercase());
    let rows = rows.iter().map(|row| {
        let cells = columns.iter().map(|(column, _)| cell(row, *column));
        cells.collect()
    });
    table(out, head.collect(), rows, &NAMES);
}

fn cell(row: &Row, column: Column) -> String {
    let time = |t: Option<f64>| t.map_or_else(|| "-".into(), seconds);
    match column {
        Column::Worst => String::new(),
        Column::Namespace => printable(&row.namespace).into_owned(),
        Column::Pod => printable(&row.pod).into_owned(),
        Column::Lookups => figure(row.lookups),
        Column::Failed => percent(row.failed_ratio),
        Column::Timeouts => figure(row.timeouts),
        Column::P50 => time(row.p50),
        Column::P99 => time(row.p99),
        Column::Cause => printable(row.cause.as_deref().unwrap_or("-")).into_owned(),
        Column::Entries => row.entries.to_string(),
        Column::Creates => figure(row.creates),
        Column::Overflows => figure(row.overflows),
        Column::FailuresTotal => row.failures_total.to_string(),
        Column::OverflowsTotal => row.overflows_total.to_string(),
        Column::Drops => figure(row.drops),
        Column::ConnectFailed => percent(row.connect_failed_ratio),
        Column::Retransmits => figure(row.retransmits),
        Column::Since => row
            .since
            .map_or_else(|| "-".into(), |since| since.to_string()),
        Column::Unresolved => percent(row.unresolved_ratio),
        Column::Slow => percent(row.slow_ratio),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracer_model::snapshot::{Episode, Source};

    fn row(pod: &str) -> Row {
        Row {
            namespace: "shop".into(),
            pod: pod.into(),
            lookups: 120.4,
            failed_ratio: Some(0.25),
            timeouts: 30.0,
            p50: Some(0.000_7),
            p99: Some(0.25),
            cause: Some("neighbour_table_full".into()),
            overflows_total: 170,
            since: Some("2026-01-01T00:00:09Z".into()),
            slow_ratio: Some(0.04),
            ..Row::default()
        }
    }

    #[test]
    fn complete_table_is_rendered() {
        let table = |family: &str, entries| Table {
            family: family.into(),
            entries,
            limits: [128, 512, 1024],
            table_fulls: 170,
            ..Table::default()
        };
        let hook = |name: &str, state: &str, reason: &str, lost| Hook {
            name: name.into(),
            state: state.into(),
            reason: reason.into(),
            lost,
            ..Hook::default()
        };
        let snapshot = Snapshot {
            node: "n1".into(),
            version: "0.1.0".into(),
            since: "2026-01-01T00:00:00Z".into(),
            window_seconds: 60.0,
            tables: vec![table("ipv4", Some(512)), table("ipv6", None)],
            hooks: vec![
                hook("neigh", "attached", "", 0),
                hook("dns", "attached", "", 12),
                hook("drops", "unavailable", "no BTF", 0),
            ],
            sources: vec![Source {
                name: "file".into(),
                reason: "no such file".into(),
                ..Source::default()
            }],
            unattributed_pending: [("dns".to_owned(), 3), ("neigh".to_owned(), 0)].into(),
            ..Snapshot::default()
        };
        let rows = [row("cart"), Row::default()];
        let expected = "\
node n1  tracer 0.1.0  counting since 2026-01-01T00:00:00Z  FAILED% over 60.0s  P50, P99 since then  this node only
ipv4 neighbours: 512/1024 (50%), 170 new entries refused since boot
ipv6 neighbours: ?/1024, 170 new entries refused since boot
all pods: 120 lookups/s, 25.0% failed, 30.0 timeouts/s, 0 refused creations/s; \
in all 0 lookups failed, 170 creations refused
slow: 4.0% of the answered lookups
hook drops unavailable: no BTF
event details lost in a full ring: dns 12
counters not yet attributed to a pod: dns 3
pod source file does not answer: no such file
NAMESPACE  POD   LOOKUPS/S  FAILED%  TIMEOUTS/S     P50    P99  MAIN-CAUSE            \
            NEIGH-ENTRIES  NEIGH-CREATES/S  OVERFLOWS/S  FAILURES  OVERFLOWS  DROPS/S  CONNECT-FAILED%  RETRANSMITS/S                 SINCE  SLOW%  NAME%
shop       cart        120     25.0        30.0  0.70ms  250ms  neighbour_table_full\
            \x20             0                0            0         0        170        0                -              0  2026-01-01T00:00:09Z    4.0      -
                         0        -           0       -      -  -\
            \x20                                0                0            0         0          0        0                -              0                     -      -      -
";
        assert_eq!(text(&snapshot, &rows[0], &rows), expected);
    }

    #[test]
    fn full_neighbour_table_is_shown_as_full_now() {
        let table = Table {
            family: "ipv4".into(),
            entries: Some(1024),
            limits: [128, 512, 1024],
            pressure: "critical".into(),
            time_until_full_seconds: Some(0.0),
            table_fulls: 17_142_030,
            ..Table::default()
        };
        let refused = Episode {
            signal: "neighbour".into(),
            cause: "ipv4_table_full".into(),
            since: "2026-01-01T00:00:09Z".into(),
            failed: 656,
            recent_failed: 504,
            ..Episode::default()
        };
        let node = Figures {
            episodes: vec![refused],
            ..Figures::default()
        };
        assert_eq!(
            neighbour_table(&table, &node),
            "ipv4 neighbours: 1024/1024 (100%), critical, full now, 656 new entries refused since \
             2026-01-01T00:00:09Z (17142030 since boot)"
        );
        assert_eq!(
            neighbour_table(&table, &Figures::default()),
            "ipv4 neighbours: 1024/1024 (100%), critical, full now, 17142030 new entries refused \
             since boot"
        );
    }

    #[test]
    fn control_characters_in_names_are_escaped() {
        let snapshot = Snapshot {
            node: "\u{1b}[2Jn".into(),
            ..Snapshot::default()
        };
        let text = text(
            &snapshot,
            &row("x"),
            &[row("\u{1b}[31m\n\u{9b}é"), row("y")],
        );
        let plain = |c: char| c == '\n' || c == ' ' || c.is_ascii_graphic();
        assert!(text.chars().all(plain), "{text}");
        assert!(super::text(&snapshot, &row("x"), &[]).ends_with("no pod has had traffic yet\n"));
    }
}
