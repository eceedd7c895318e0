//! The calls for people: a line of figures for each row, and below it what else is known.

use std::{fmt::Write as _, time::SystemTime};

use tracer_model::text::{self, printable, width, wrap};

use super::view::{Direction, End, Ending, Name, Row, Transport, Unit, View};
use crate::render::{
    lookup::{details, outcome},
    past,
};
use crate::words::{clock, count, counted, list};

/// Most rows and names, unless the text is wide.
const ROWS: usize = 25;
/// Most facts of an ending, and most addresses of a kind, likewise.
const FACTS: usize = 5;
const ADDRESSES: usize = 2;
/// The columns after the peer, each with its width. A narrow terminal gets the last two in words instead.
const COLUMNS: [(&str, usize); 9] = [
    ("PROTO", 6),
    ("OPEN", 5),
    ("ANSWERED", 9),
    ("WAITING", 8),
    ("FAILED", 7),
    ("GIVEN-UP", 9),
    ("TIME", 7),
    ("SENT", 8),
    ("RECEIVED", 9),
];
/// The width of the direction, and the least one of the peer.
const DIRECTION: usize = 4;
const LEAST_PEER: usize = 26;

/// The usual text.
pub fn text(view: &View) -> String {
    Table::new(false, *view.time).write(view)
}

/// The text with all rows and details.
pub fn wide(view: &View) -> String {
    Table::new(true, *view.time).write(view)
}

struct Table {
    out: String,
    now: SystemTime,
    is_wide: bool,
    columns: &'static [(&'static str, usize)],
}

/// At most six characters.
fn figure(number: u64) -> String {
    match number {
        ..100_000 => count(number),
        100_000..100_000_000 => format!("{}k", number / 1000),
        _ => format!("{}M", number / 1_000_000),
    }
}

/// A lower limit, likewise.
fn at_least(number: u64) -> String {
    match number {
        ..10_000 => format!("{}+", count(number)),
        10_000..10_000_000 => format!("{}k+", number / 1000),
        _ => format!("{}M+", number / 1_000_000),
    }
}

fn bytes(number: u64) -> String {
    let mut value = number as f64;
    for unit in ["B", "kB", "MB", "GB", "TB"] {
        match value {
            ..9.95 if unit != "B" => return format!("{value:.1} {unit}"),
            ..999.5 => return format!("{value:.0} {unit}"),
            _ => value /= 1000.0,
        }
    }
    format!("{value:.0} PB")
}

fn sum(columns: &[(&str, usize)]) -> usize {
    columns.iter().map(|(_, width)| width).sum()
}

impl Table {
    fn new(is_wide: bool, now: SystemTime) -> Self {
        let has_bytes = DIRECTION + LEAST_PEER + sum(&COLUMNS) <= width();
        Self {
            out: String::new(),
            now,
            is_wide,
            columns: &COLUMNS[..COLUMNS.len() - if has_bytes { 0 } else { 2 }],
        }
    }

    fn most(&self, usual: usize) -> usize {
        if self.is_wide { usize::MAX } else { usual }
    }

    fn write(mut self, view: &View) -> String {
        self.head(view);
        if view.rows.is_empty() && view.names.is_empty() {
            wrap(&mut self.out, "\n", "", &nothing(view));
        }
        if !view.rows.is_empty() {
            self.out.push('\n');
            self.line("", "PEER", &COLUMNS.map(|(name, _)| name.to_owned()));
        }
        let (shown, rest) = view.rows.split_at(view.rows.len().min(self.most(ROWS)));
        for row in shown {
            self.row(row);
        }
        let failing = rest.iter().filter(|row| row.failed > 0).count() + view.failing_rows_omitted;
        let what = format!("rows, {} of them with failures,", count(failing as u64));
        self.left_out(rest.len() + view.rows_omitted, &what);
        self.names(view);
        self.out
    }

    fn left_out(&mut self, number: usize, what: &str) {
        let wide = if self.is_wide {
            ""
        } else {
            ", or use --output wide"
        };
        if number > 0 {
            let line = format!(
                "{} more {what} are left out: select with --to{wide}",
                count(number as u64)
            );
            wrap(&mut self.out, "\n", "", &line);
        }
    }

    fn head(&mut self, view: &View) {
        let pods = match (view.pods, view.deleted_pods) {
            (0, _) | (1, 0) => String::new(),
            (pods, 0) => format!("{pods} pods, "),
            (pods, deleted) => format!(
                "{} ({deleted} deleted), ",
                counted(pods as u64, "pod", "pods")
            ),
        };
        let shown = view.rows.len().min(self.most(ROWS));
        let cut = match view.rows.len() + view.rows_omitted {
            all if all > shown => format!(", {shown} of {} rows", count(all as u64)),
            _ => String::new(),
        };
        let line = format!(
            "{}: {pods}the {:.0} s until {}, {}{cut}",
            view.subject,
            view.window_seconds,
            clock(view.time, view.time),
            if view.is_complete {
                "complete"
            } else {
                "incomplete"
            },
        );
        wrap(&mut self.out, "", "  ", &line);
        for gap in &view.missing {
            wrap(&mut self.out, "  missing ", "          ", gap);
        }
        if let Some(to) = &view.to {
            let matched =
                (!to.matched.is_empty()).then(|| format!(" matches {}", list(to.matched.iter())));
            let line = format!(
                "{}{}: {} of {}",
                to.asked,
                matched.unwrap_or_default(),
                count((view.rows.len() + view.rows_omitted) as u64),
                counted(to.all_rows as u64, "row", "rows")
            );
            wrap(&mut self.out, "  --to    ", "          ", &line);
        }
    }

    /// A peer that is too long gets a line of its own.
    fn line(&mut self, direction: &str, peer: &str, cells: &[String]) {
        let room = width().saturating_sub(DIRECTION + sum(self.columns));
        let peer = printable(peer);
        let first = format!("{direction:DIRECTION$}");
        let mut line = if peer.chars().count() > room {
            wrap(&mut self.out, &first, &" ".repeat(DIRECTION), &peer);
            " ".repeat(DIRECTION + room)
        } else {
            format!("{first}{peer:room$}")
        };
        for (cell, (_, width)) in cells.iter().zip(self.columns) {
            let width = width - 1;
            write!(line, " {cell:>width$}").expect("a String takes every text");
        }
        self.out += &line;
        self.out.push('\n');
    }

    fn detail(&mut self, label: &str, text: &str) {
        if !text.is_empty() {
            wrap(
                &mut self.out,
                &format!("      {label:10}"),
                &" ".repeat(16),
                text,
            );
        }
    }

    fn row(&mut self, row: &Row) {
        let cell = |number: Option<u64>, shown: fn(u64) -> String| {
            number.map_or_else(|| "-".into(), shown)
        };
        let protocol = match (row.transport, &row.protocols[..]) {
            (Transport::Udp, _) => "udp",
            (Transport::Dns, _) => "dns",
            (_, ["postgresql"]) => "pgsql",
            (_, [only]) => only,
            _ => "tcp",
        };
        // The kernel's tick is 1 ms or more.
        let time = row.answer_seconds.map(|time| {
            if time < 0.001 {
                "<1ms".into()
            } else {
                text::seconds(time)
            }
        });
        let format: fn(u64) -> String = if row.sampled { at_least } else { figure };
        let cells = [
            protocol.to_owned(),
            cell(row.open, figure),
            cell(row.answered, format),
            cell(row.waiting, figure),
            format(row.failed.saturating_sub(row.given_up)),
            cell(row.seen.map(|_| row.given_up), figure),
            time.unwrap_or_else(|| "-".into()),
            cell(row.bytes_sent, bytes),
            cell(row.bytes_received, bytes),
        ];
        let direction = if row.direction == Direction::Out {
            "out"
        } else {
            "in"
        };
        self.line(direction, &row.peer, &cells);
        self.details(row);
    }

    fn addresses(&self, ends: &[End]) -> String {
        let known = ends.iter().filter(|end| !end.address.is_unspecified());
        let mut all: Vec<String> = known.map(End::described).collect();
        let more = all.split_off(all.len().min(self.most(ADDRESSES))).len();
        all.extend((more > 0).then(|| format!("{more} more")));
        all.join(", ")
    }

    fn details(&mut self, row: &Row) {
        let is_full = self.is_wide || row.has_trouble();
        // The line of figures has a plain address already.
        let adds_names = |ends: &[End]| ends.iter().any(|end| !row.peer.contains(&end.described()));
        let is_shared = row.called.iter().any(|end| end.holders.len() > 1);
        if is_full && adds_names(&row.clients) {
            self.detail("from", &self.addresses(&row.clients));
        }
        if (is_full || is_shared) && adds_names(&row.called) {
            self.detail("called", &self.addresses(&row.called));
        }
        self.detail("sent to", &self.addresses(&row.receivers));
        self.detail("unit", &unit(row));
        let mut traffic = Vec::new();
        if let Some((sent, received)) = row.datagrams_sent.zip(row.datagrams_received) {
            traffic.push(format!(
                "{} sent, {} received",
                counted(sent, "datagram", "datagrams"),
                count(received)
            ));
        }
        if let Some((sent, received)) = row
            .bytes_sent
            .zip(row.bytes_received)
            .filter(|_| self.columns.len() < COLUMNS.len())
        {
            traffic.push(format!(
                "{} sent, {} received",
                bytes(sent),
                bytes(received)
            ));
        }
        traffic.extend((row.protocols.len() > 1).then(|| list(row.protocols.iter())));
        traffic.extend(
            row.via_proxy
                .then(|| "through a proxy in the client's pod".to_owned()),
        );
        self.detail("traffic", &traffic.join("; "));
        for error in row.errors.iter().take(self.most(FACTS)) {
            self.detail(
                "error",
                &format!("{}: {}", counted(error.count, "time", "times"), error.error),
            );
        }
        for ending in row.endings.iter().filter(|of| !of.is_normal) {
            let label = match ending.ending {
                "dropped" => "packets",
                "failed_lookup" | "slow_lookup" | "no_address" => "lookups",
                // These connections have another ending too.
                "peer_reset" | "peer_silent" | "unread" | "slow_connect" => "also",
                "waiting" | "connecting" => "now",
                _ => "ended",
            };
            self.detail(label, &self.ending(ending));
        }
        self.detail("ended", &normal_endings(row));
        let corrected = row.corrected.iter();
        let corrected: Vec<String> = corrected
            .map(|(name, n)| format!("{} ({name})", count(*n)))
            .collect();
        self.detail("corrected", &corrected.join(", "));
        if row.expected > 0 {
            self.detail(
                "expected",
                &format!("{} failed, as declared", count(row.expected)),
            );
        }
        if row.failed > 0 && (row.past.is_some() || row.transport == Transport::Tcp) {
            let before = row.past.map(|known| past::failures(&known, self.now));
            self.detail("before", before.as_deref().unwrap_or(past::UNKNOWN));
        }
        if let Some(slower) = row.past.and_then(|known| past::slowdown(&known, self.now)) {
            self.detail("slower", &slower);
        }
        for line in row.conntrack.iter().filter(|_| is_full) {
            self.detail("conntrack", line);
        }
        if self.is_wide && !row.pods.is_empty() {
            self.detail(
                "pods",
                &format!(
                    "{}, counted on {}",
                    list(row.pods.iter()),
                    list(row.nodes.iter())
                ),
            );
        }
    }

    /// `12 closed by the server before an answer. All: after a wait of 6.0 s, 0 B back`.
    fn ending(&self, ending: &Ending) -> String {
        let facts = ending.facts().take(self.most(FACTS));
        let facts = facts.collect::<Vec<_>>().join("; ");
        let line = format!("{} {}", count(ending.count), ending.text);
        match ending.events as u64 {
            _ if facts.is_empty() => line,
            events if events < ending.count => {
                format!("{line}. The {} with details: {facts}", count(events))
            }
            _ if ending.count == 1 => format!("{line}: {facts}"),
            _ => format!("{line}. All: {facts}"),
        }
    }

    /// The usual text has them only if a query failed, or if there is a note.
    fn steps(&mut self, row: &Name) {
        let Some(lookup) = &row.lookup else { return };
        if !self.is_wide {
            if row.failed > 0 || !lookup.notes.is_empty() {
                self.detail("lookup", &lookup.text);
            }
            return;
        }
        if let Some(ndots) = lookup
            .ndots
            .filter(|_| lookup.steps.iter().any(|step| step.search_domain.is_some()))
        {
            self.detail(
                "search",
                &format!("{}; ndots {ndots}", lookup.search.join(" ")),
            );
        }
        for step in &lookup.steps {
            let edns = step
                .edns
                .filter(|_| step.result == "address" && !step.over_tcp);
            let edns = edns.map_or("", |edns| if edns { ", EDNS" } else { ", no EDNS" });
            let more = if step.sampled { "+" } else { "" };
            let line = format!(
                "{}: {} ({}{edns}; {}{more} times)",
                step.name,
                outcome(step),
                details(step),
                count(step.count)
            );
            self.detail("step", &line);
        }
        for note in &lookup.notes {
            self.detail("note", note);
        }
    }

    fn names(&mut self, view: &View) {
        let (shown, rest) = view.names.split_at(view.names.len().min(self.most(ROWS)));
        if shown.is_empty() {
            return;
        }
        let name = |of: &Name| {
            printable(of.name.as_deref().unwrap_or("(other or hidden names)")).into_owned()
        };
        let room = shown
            .iter()
            .map(|of| name(of).len())
            .fold(12, usize::max)
            .min(width() / 2);
        writeln!(self.out, "\n{:room$} LOOKUPS FAILED   TIME  RESULT", "NAME")
            .expect("a String takes every text");
        for row in shown {
            let mut name = name(row);
            if name.len() > room {
                wrap(&mut self.out, "", "", &std::mem::take(&mut name));
            }
            let more = if row.sampled { "+" } else { "" };
            let mut first = format!(
                "{name:room$} {:>7} {:>6} {:>6}  ",
                row.lookups
                    .map_or_else(|| "-".into(), |lookups| figure(lookups) + more),
                figure(row.failed),
                row.seconds.map_or_else(|| "-".into(), text::seconds)
            );
            let result = result(row);
            let longest = result.split(' ').map(str::len).max().unwrap_or(0);
            let indent = " ".repeat(first.len().min(width().saturating_sub(longest)));
            if first.len() + result.find(' ').unwrap_or(result.len()) > width() {
                self.out.extend([first.trim_end(), "\n"]);
                first.clone_from(&indent);
            }
            wrap(&mut self.out, &first, &indent, &result);
            self.steps(row);
        }
        if shown.iter().any(|row| row.sampled) {
            wrap(
                &mut self.out,
                "",
                "",
                "+ at least: lookups that succeed are sampled",
            );
        }
        self.left_out(rest.len() + view.names_omitted, "names");
    }
}

/// The unit of a DNS server's row. The protocol shows that of the others.
fn unit(row: &Row) -> String {
    match row.unit {
        Unit::Requests | Unit::Datagrams => String::new(),
        Unit::Queries => "queries; a lookup may take several".to_owned(),
        Unit::Lookups => {
            let queries = (row.queries)
                .map(|all| format!(", which took {}", counted(all, "query", "queries")));
            let more = if row.sampled {
                "; + means at least"
            } else {
                ""
            };
            format!("lookups{}{more}", queries.unwrap_or_default())
        }
    }
}

/// `3 servfail, 203.0.113.9 at svc/kube-dns:53`.
fn result(row: &Name) -> String {
    let steps = || {
        (row.lookup.iter().flat_map(|of| &of.steps)).filter(|step| step.until_seconds_ago.is_none())
    };
    let last = steps()
        .find(|step| step.result == "address")
        .or(steps().next_back().filter(|_| row.failed == 0));
    let results = row
        .results
        .iter()
        .map(|(result, number)| match (row.results.len(), last) {
            (1, None) => result.clone(),
            _ => format!("{} {result}", count(*number)),
        });
    let results: Vec<String> = results.chain(last.map(outcome)).collect();
    format!("{}, at {}", results.join(", "), row.server)
}

/// `32 closed after an answer; the client was first on 30 of 32`.
fn normal_endings(row: &Row) -> String {
    let normal = row.endings.iter().filter(|of| of.is_normal);
    let normal: Vec<String> = normal
        .map(|of| format!("{} {}", count(of.count), of.text))
        .collect();
    let first = match (row.ended_by_client, row.ended_by_server) {
        _ if normal.is_empty() => return String::new(),
        (_, 0) => "the client always closed first".to_owned(),
        (0, _) => "the server always closed first".to_owned(),
        (client, server) => format!(
            "the server closed first on {} of all {}",
            count(server),
            count(client.saturating_add(server))
        ),
    };
    format!("{}; {first}", normal.join(", "))
}

/// What it means that there is no row.
fn nothing(view: &View) -> String {
    match &view.to {
        Some(to) if to.is_name => format!(
            "No call went to a Service named {}, and tracer has seen no lookup of that name. The pod may have looked it up \
             before the agent started: use --to with the address or the port.",
            to.asked
        ),
        Some(to) => format!("No call with {} was seen in this time.", to.asked),
        None => "No connection, lookup or datagram was seen in this time. Connections that have been idle for \
                 over a minute are not listed."
            .to_owned(),
    }
}
