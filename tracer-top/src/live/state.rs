//! The state of the live view. Updates and keys change it. Drawing depends on nothing else.

use std::cell::Cell;
use std::collections::HashSet;
use std::mem;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use tokio::sync::watch;
use tracer_model::{snapshot::Pod, text::printable};

use super::field::Field;
use super::log::{Log, mark, shows};
use super::node::{Figures, Snapshots};
use super::trends::Trends;
use super::update::Update;
use crate::column::Column;
use crate::overview::{Entry, List, Logged, Overview, State, cluster::Evidence, workload};
use crate::screen::view::Controls;

/// Where the figures come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// The agent of one node.
    #[default]
    Agent,
    /// This process traces one node.
    InProcess,
    /// The agents of several nodes.
    Cluster,
    /// A file.
    Recording,
    /// The metrics of all nodes. The view has only the nodes, and the pods of the open one.
    Metrics,
}

/// The page on the screen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Page {
    #[default]
    List,
    /// The open row.
    Detail,
    /// The events of the open row, or all.
    Events,
    /// The calls of the open row.
    Calls,
}

/// A row that the user has opened.
#[derive(Clone, Debug)]
pub(super) struct Opened {
    pub list: List,
    pub key: String,
    pub name: String,
}

/// Figures, prepared for drawing.
#[derive(Debug)]
pub(super) struct Shown {
    pub overview: Overview,
    /// In the view of one node.
    pub node: Option<Figures>,
    /// In the view of a cluster.
    pub evidence: Option<Box<Evidence>>,
}

/// The plugin, with the flags that lead to its cluster. It runs in a process of its own, so that it cannot disturb the screen.
#[derive(Clone, Debug)]
pub struct Plugin {
    /// Its file.
    pub program: PathBuf,
    /// The environment variable with those flags, and its value.
    pub variable: (&'static str, String),
}

/// The table of `calls`, once it is there.
#[derive(Debug, Default)]
pub(super) struct Table {
    pub text: Arc<OnceLock<String>>,
    pub is_wide: bool,
}

/// Everything that the view shows.
#[derive(Debug, Default)]
pub struct Top {
    pub(super) origin: Origin,
    /// The kubeconfig's context, in the plugin's view.
    pub(super) context: Option<String>,
    /// The figures on the screen.
    pub(super) shown: Option<Shown>,
    /// The latest figures while the screen is frozen.
    waiting: Option<Shown>,
    pub(super) snapshots: Snapshots,
    trends: Trends,
    /// What the source does before it has the first figures.
    pub(super) progress: Option<String>,
    /// The time since the figures on the screen arrived.
    pub(super) age: Duration,
    /// If nobody answers: the reason, and for how long.
    pub(super) silent: Option<(String, Duration)>,
    pub(super) page: Page,
    pub(super) list: List,
    pub(super) opened: Option<Opened>,
    /// The list has only the pods of this row.
    pub(super) within: Option<Opened>,
    /// Help, freezing, typing and messages.
    pub(super) controls: Controls,
    /// The order of each list, and whether it is reversed.
    pub(super) sorts: [(Field, bool); 4],
    /// Show only rows in which something fails or is slow.
    pub(super) hide_healthy: bool,
    /// Show only rows with this text.
    pub(super) row_filter: String,
    /// Show only events with this text.
    pub(super) event_filter: String,
    /// The key of the row under the cursor; `None` is the first one.
    pub(super) selected: Option<String>,
    /// Lines scrolled down in the events or in the page of a row.
    pub(super) scrolled: usize,
    /// The lines of that page that do not fit on the screen. Only drawing can count them.
    pub(super) hidden_lines: Cell<usize>,
    /// The width of the screen, likewise.
    pub(super) columns: Cell<usize>,
    pub(super) calls: Table,
    /// What asks the nodes for the calls of a row. Without it, they come from the figures on the screen.
    pub(super) plugin: Option<Plugin>,
    pub(super) log: Log,
    /// Marks of the events from earlier streams, so that a new stream does not repeat them.
    repeated: HashSet<u64>,
    /// The reason if there is no stream of events.
    pub(super) events_silent: Option<String>,
    /// Copy of the events from the moment when the user scrolled or froze them, so that they do not move.
    pub(super) held_events: Option<Log>,
    /// The node of which a source of metrics must read the pods.
    open_node: watch::Sender<Option<String>>,
}

impl Top {
    /// The state at the start. The view of one node begins with its pods, sorted by `sort`, and any other with the findings.
    pub fn new(origin: Origin, sort: Column) -> Self {
        let mut top = Self {
            origin,
            ..Self::default()
        };
        if top.is_of_one_node() {
            top.list = List::Pods;
            top.sort_mut().0 = Field::of(sort);
        }
        top
    }

    /// The state at the start for metrics, and a receiver of the open node's name. The nodes are sorted by the column `sort`,
    /// of which the name is 0; without it, the worst is first. `node` is open at the start.
    pub fn of_metrics(
        sort: Option<usize>,
        node: Option<&str>,
    ) -> (Self, watch::Receiver<Option<String>>) {
        let mut top = Self::new(Origin::Metrics, Column::Worst);
        top.list = List::Nodes;
        top.sort_mut().0 = match sort {
            None => Field::Worst,
            Some(0) => Field::Name,
            Some(column) => Field::Metric(column - 1),
        };
        if let Some(node) = node {
            let name = printable(node).into_owned();
            top.selected = Some(name.clone());
            top.opened = Some(Opened {
                list: List::Nodes,
                key: name.clone(),
                name,
            });
            top.turn_to(Page::Detail);
        }
        top.publish_open_node();
        let open = top.open_node.subscribe();
        (top, open)
    }

    /// Reports to the source which node is open.
    pub(super) fn publish_open_node(&self) {
        let row = self.within.as_ref().or(self.opened.as_ref());
        let node = row.filter(|of| of.list == List::Nodes);
        let node = node.map(|of| of.name.clone());
        if *self.open_node.borrow() != node {
            self.open_node.send_replace(node);
        }
    }

    /// True while the metrics on the screen lack the pods of the open node.
    pub(super) fn awaits_pods(&self) -> bool {
        let metrics = self.overview().and_then(|of| of.metrics.as_ref());
        metrics.is_some_and(|of| of.pods_of != *self.open_node.borrow())
    }

    /// The orders of this list, each with its name.
    pub(super) fn orders(&self) -> Vec<(Field, &'static str)> {
        let Some(metrics) = self.overview().and_then(|of| of.metrics.as_ref()) else {
            return Field::orders(self.list, self.is_of_one_node());
        };
        let titles = metrics.columns(self.list).iter().enumerate();
        let figures = titles.map(|(at, title)| (Field::Metric(at), *title));
        let common = [(Field::Worst, "worst"), (Field::Name, "name")];
        common.into_iter().chain(figures).collect()
    }

    /// Names the cluster in the first line.
    #[must_use]
    pub fn in_context(self, context: &str) -> Self {
        Self {
            context: Some(printable(context).into_owned()),
            ..self
        }
    }

    /// Lets the plugin answer the key `c`.
    #[must_use]
    pub fn with_plugin(self, plugin: Option<Plugin>) -> Self {
        Self { plugin, ..self }
    }

    /// Handles an update.
    pub fn update(&mut self, update: Update) {
        match update {
            Update::Figures(snapshot, passed) => {
                let (overview, figures) = self.snapshots.next(*snapshot, passed, &self.log);
                self.show(overview, Some(figures), None);
            }
            Update::Overview(mut overview, evidence) => {
                self.log = mem::take(&mut overview.events).into();
                self.show(*overview, None, evidence);
            }
            Update::Event(failure, line) => {
                if !self.repeated.remove(&mark(&failure)) {
                    self.snapshots.note_event(failure.time);
                    self.log.push(Logged {
                        node: String::new(),
                        failure: *failure,
                        line,
                    });
                }
            }
            Update::StreamBegins => {
                self.repeated = self.log.marks();
                self.events_silent = None;
            }
            Update::EventsSilent(why) => self.events_silent = Some(why),
            Update::Missed(count) => self.log.missed = self.log.missed.saturating_add(count),
            Update::Progress(what) => self.progress = Some(what),
            Update::Silent(why) => {
                let since = self.silent.take().map(|(_, since)| since);
                self.silent = Some((why, since.unwrap_or_default()));
            }
        }
    }

    fn show(
        &mut self,
        mut overview: Overview,
        node: Option<Figures>,
        evidence: Option<Box<Evidence>>,
    ) {
        self.trends.add_to(&mut overview);
        // The same figures are judged again after objects have been read.
        let latest = self.waiting.as_ref().or(self.shown.as_ref());
        if latest.is_none_or(|of| of.overview.time != overview.time) {
            self.age = Duration::ZERO;
        }
        let shown = Some(Shown {
            overview,
            node,
            evidence,
        });
        self.silent = None;
        let place = if self.controls.frozen {
            &mut self.waiting
        } else {
            &mut self.shown
        };
        let replaced = mem::replace(place, shown);
        if self.origin == Origin::Cluster {
            // Freeing the rows of 1,000 nodes takes about 15 ms, and keys would wait for it. If no thread starts, they are freed here.
            let _ = thread::Builder::new().spawn(move || drop(replaced));
        }
    }

    /// True if the source sends the snapshots of one node.
    pub(super) fn is_of_one_node(&self) -> bool {
        matches!(self.origin, Origin::Agent | Origin::InProcess)
    }

    /// Lets time pass for the ages and the trends.
    pub(super) fn tick(&mut self, passed: Duration) {
        self.age += passed;
        if let Some((_, since)) = &mut self.silent {
            *since += passed;
        } else if let Some(latest) = self.waiting.as_ref().or(self.shown.as_ref()) {
            self.trends.tick(passed, &latest.overview);
        }
    }

    /// Freezes the screen, or continues with the latest figures.
    pub(super) fn toggle_frozen(&mut self) {
        self.controls.frozen = !self.controls.frozen;
        if self.controls.frozen {
            self.hold_events();
        } else {
            self.shown = self.waiting.take().or(self.shown.take());
            self.held_events = None;
            if self.page == Page::Events {
                self.scrolled = 0;
            }
        }
    }

    /// Keeps the shown events until they are released.
    fn hold_events(&mut self) {
        self.held_events.get_or_insert_with(|| self.log.clone());
    }

    /// Shows a page from its top, with the newest events unless the screen is frozen.
    pub(super) fn turn_to(&mut self, page: Page) {
        (self.page, self.scrolled) = (page, 0);
        if page == Page::List {
            self.opened = None;
        }
        if !self.controls.frozen {
            self.held_events = None;
        }
    }

    /// Shows a whole list.
    pub(super) fn switch_to(&mut self, list: List) {
        (self.list, self.within, self.selected) = (list, None, None);
        self.turn_to(Page::List);
    }

    /// The filter of this page.
    pub(super) fn filter(&mut self) -> &mut String {
        match self.page {
            Page::Events => &mut self.event_filter,
            Page::List | Page::Detail | Page::Calls => &mut self.row_filter,
        }
    }

    /// The order of this list, and whether it is reversed.
    pub(super) fn sort(&self) -> (Field, bool) {
        self.sorts[self.list as usize]
    }

    pub(super) fn sort_mut(&mut self) -> &mut (Field, bool) {
        &mut self.sorts[self.list as usize]
    }

    pub(super) fn overview(&self) -> Option<&Overview> {
        self.shown.as_ref().map(|shown| &shown.overview)
    }

    pub(super) fn node(&self) -> Option<&Figures> {
        self.shown.as_ref()?.node.as_ref()
    }

    /// The present row. A finding gets another key if the judge finds a better cause.
    pub(super) fn find(&self, opened: &Opened) -> Option<&Entry> {
        let all = self.overview()?.list(opened.list);
        let renamed = |of: &&Entry| opened.list == List::Findings && of.name == opened.name;
        let same = all.iter().find(|of| of.key == opened.key);
        same.or_else(|| all.iter().find(renamed))
    }

    /// A test whether a pod, by its node and its name, belongs to a row. Without a row, all do.
    fn members<'a>(&'a self, row: Option<&'a Opened>) -> impl Fn(&str, &str) -> bool + 'a {
        let entry = row.and_then(|row| self.find(row));
        let finding = entry.and_then(|entry| self.overview()?.worst(entry));
        let affected = finding.iter().flat_map(|of| &of.pods);
        let affected: HashSet<_> = affected.map(|pod| printable(pod)).collect();
        move |node, pod| {
            let Some(row) = row else { return true };
            let is_on = |own: &str| node.is_empty() || node == own;
            match row.list {
                List::Findings => affected.contains(pod),
                List::Nodes => is_on(&row.name),
                List::Workloads => workload(pod) == row.name,
                List::Pods => pod == row.name && entry.is_none_or(|of| is_on(&of.node)),
            }
        }
    }

    /// The visible rows, sorted.
    pub(super) fn visible_rows(&self) -> Vec<&Entry> {
        let Some(overview) = self.overview() else {
            return Vec::new();
        };
        let (filter, is_member) = (
            self.row_filter.as_bytes(),
            self.members(self.within.as_ref()),
        );
        let has_filter = |text: &str| {
            let mut parts = text.as_bytes().windows(filter.len().max(1));
            filter.is_empty() || parts.any(|part| part.eq_ignore_ascii_case(filter))
        };
        let matches = |of: &&Entry| {
            let finding = overview.worst(of).filter(|_| self.list == List::Findings);
            let of_finding = finding
                .iter()
                .flat_map(|of| of.pods.iter().chain([&of.headline]));
            let of_lookups = of.figures.iter().flat_map(|row| &row.cause);
            let mut texts = [&of.name, &of.cause, &of.node]
                .into_iter()
                .chain(of_finding)
                .chain(of_lookups);
            texts.any(|text| has_filter(text))
        };
        let mut visible: Vec<&Entry> = (overview.list(self.list).iter())
            .filter(|of| !self.hide_healthy || of.state != State::Healthy)
            .filter(|of| is_member(&of.node, &of.name))
            .filter(matches)
            .collect();
        match self.sort() {
            (Field::Worst, true) => visible.reverse(),
            (field, true) => visible.sort_by(|a, b| field.compare(b, a)),
            (field, false) => visible.sort_by(|a, b| field.compare(a, b)),
        }
        visible
    }

    /// The position of the cursor in these rows.
    pub(super) fn cursor(&self, rows: &[&Entry]) -> usize {
        let selected = self.selected.as_ref();
        let at = selected.and_then(|key| rows.iter().position(|row| row.key == *key));
        at.unwrap_or(0)
    }

    /// Moves the cursor. It then stays on the row, even if the row moves in the list.
    fn move_cursor(&mut self, by: isize) {
        let rows = self.visible_rows();
        let Some(last) = rows.len().checked_sub(1) else {
            return;
        };
        let at = self.cursor(&rows).saturating_add_signed(by).min(last);
        // In the first row, the cursor stays at the top, because the worst row matters and not its name.
        self.selected = (at > 0).then(|| rows[at].key.clone());
    }

    /// Moves the cursor, or scrolls the text.
    pub(super) fn scroll(&mut self, by: isize) {
        match self.page {
            Page::List => self.move_cursor(by),
            Page::Detail | Page::Calls => {
                let last = self.hidden_lines.get();
                self.scrolled = self.scrolled.min(last).saturating_add_signed(by).min(last);
            }
            Page::Events => {
                self.hold_events();
                let last = self.visible_events().len().saturating_sub(1);
                self.scrolled = self.scrolled.saturating_add_signed(by).min(last);
                if self.scrolled == 0 {
                    self.turn_to(Page::Events);
                }
            }
        }
    }

    /// Opens the row under the cursor.
    pub(super) fn open(&mut self) {
        let rows = self.visible_rows();
        if let Some(row) = rows.get(self.cursor(&rows)) {
            let (list, key, name) = (self.list, row.key.clone(), row.name.clone());
            self.selected = Some(key.clone());
            self.opened = Some(Opened { list, key, name });
            self.turn_to(Page::Detail);
        }
    }

    /// The open pod, if the view has a snapshot with it.
    pub(super) fn open_pod(&self) -> Option<&Pod> {
        let row = self.find(self.opened.as_ref()?)?.figures.as_ref()?;
        let mut pods = self.node()?.snapshot.pods.iter();
        pods.find(|of| (&*of.namespace, &*of.pod) == row.key())
    }

    /// The events on the screen. They stand still while it is frozen.
    pub(super) fn events(&self) -> &Log {
        self.held_events.as_ref().unwrap_or(&self.log)
    }

    /// The visible events, newest first.
    pub(super) fn visible_events(&self) -> Vec<&Logged> {
        let is_member = self.members(self.opened.as_ref());
        let filter = match self.page {
            Page::Detail | Page::Calls => String::new(),
            Page::List | Page::Events => self.event_filter.to_lowercase(),
        };
        let all = self.events().iter().rev();
        all.filter(|of| is_member(&of.node, &printable(&of.failure.pod)) && shows(of, &filter))
            .collect()
    }
}
