//! The state of the live view of all nodes. Updates and keys change it. Drawing depends on nothing else.

use std::time::Duration;

use tokio::sync::watch;

use crate::config::{ClusterConfig, NodeColumn};
use crate::top::cluster::columns::sorted;
use crate::top::cluster::node::Node;
use crate::top::cluster::pods::NodePods;
use crate::top::cluster::ranking::Cluster;
use crate::top::cluster::reason;
use tracer_top::screen::view::Controls;

/// An update from the server.
#[derive(Debug)]
pub(super) enum Update {
    /// All nodes.
    Cluster(Box<Cluster>),
    /// The pods of one node.
    Pods(Box<NodePods>),
    /// There is no answer, for this reason.
    Silent(String),
}

/// Everything that the view shows.
#[derive(Debug, Default)]
pub(super) struct ClusterView {
    /// URL of the server without secrets.
    pub base: String,
    /// Time range of the figures.
    pub range: Duration,
    /// All nodes.
    pub cluster: Option<Cluster>,
    /// The pods of the open node; `None` until they have arrived.
    pub pods: Option<NodePods>,
    waiting: Option<Cluster>,
    waiting_pods: Option<NodePods>,
    /// The reason if the server does not answer.
    pub silent: Option<String>,
    /// The open node; `None` while the table of all nodes is shown.
    pub open: Option<String>,
    /// The node under the cursor; `None` is the first one.
    pub selected: Option<String>,
    /// Lines scrolled down in the open node.
    pub scrolled: usize,
    /// Column to sort by.
    pub sort: NodeColumn,
    /// Sort in reverse.
    pub reverse: bool,
    /// Show only odd nodes.
    pub only_odd: bool,
    /// Show only nodes with this text in their name or reason.
    pub filter: String,
    /// Help, freezing, typing and messages.
    pub controls: Controls,
    /// Tells the task that fetches the figures which node is open.
    pub opened: watch::Sender<Option<String>>,
}

impl ClusterView {
    /// The state at the start.
    pub fn new(config: &ClusterConfig, base: &str) -> Self {
        Self {
            base: base.to_owned(),
            range: config.range,
            open: config.node.clone(),
            opened: watch::Sender::new(config.node.clone()),
            selected: config.node.clone(),
            sort: config.sort,
            ..Self::default()
        }
    }

    /// Handles an update.
    pub fn update(&mut self, update: Update) {
        match update {
            Update::Cluster(cluster) => {
                self.silent = None;
                self.waiting = Some(*cluster);
            }
            // The user has closed this node in the meantime.
            Update::Pods(pods) if self.open.as_ref() == Some(&pods.node) => {
                self.waiting_pods = Some(*pods);
            }
            Update::Pods(_) => {}
            Update::Silent(why) => self.silent = Some(why),
        }
        // The first figures are shown even if the screen is frozen.
        if !self.controls.frozen || self.cluster.is_none() {
            self.cluster = self.waiting.take().or(self.cluster.take());
        }
        if !self.controls.frozen || self.pods.is_none() {
            self.pods = self.waiting_pods.take().or(self.pods.take());
        }
    }

    /// Freezes the screen, or continues with the latest figures.
    pub fn toggle_frozen(&mut self) {
        self.controls.frozen = !self.controls.frozen;
        if !self.controls.frozen {
            self.cluster = self.waiting.take().or(self.cluster.take());
            self.pods = self.waiting_pods.take().or(self.pods.take());
        }
    }

    /// The visible nodes, sorted.
    pub fn visible(&self) -> Vec<&Node> {
        let Some(cluster) = &self.cluster else {
            return Vec::new();
        };
        let filter = self.filter.to_lowercase();
        let shows = |node: &&Node| {
            (!self.only_odd || node.is_odd())
                && (filter.is_empty()
                    || node.name.to_lowercase().contains(&filter)
                    || reason::of(node, self.range)
                        .to_lowercase()
                        .contains(&filter))
        };
        let mut rows: Vec<&Node> = sorted(cluster, self.sort)
            .into_iter()
            .filter(shows)
            .collect();
        if self.reverse {
            rows.reverse();
        }
        rows
    }

    /// The position of the cursor in these rows.
    pub fn cursor(&self, rows: &[&Node]) -> usize {
        let selected = self.selected.as_ref();
        selected
            .and_then(|name| rows.iter().position(|node| node.name == *name))
            .unwrap_or(0)
    }

    /// Moves the cursor, or scrolls an open node.
    pub fn scroll(&mut self, by: isize) {
        if self.open.is_some() {
            self.scrolled = self.scrolled.saturating_add_signed(by).min(2000);
            return;
        }
        let rows = self.visible();
        let Some(last) = rows.len().checked_sub(1) else {
            return;
        };
        let at = self.cursor(&rows).saturating_add_signed(by).min(last);
        // In the first row, the cursor stays at the top, because the oddest node matters and not its name.
        let name = rows[at].name.clone();
        self.selected = (at > 0).then_some(name);
    }

    /// Opens the node under the cursor.
    pub fn open_selected(&mut self) {
        let rows = self.visible();
        if let Some(node) = rows.get(self.cursor(&rows)) {
            let name = node.name.clone();
            self.selected = Some(name.clone());
            self.open = Some(name);
            self.opened.send_replace(self.open.clone());
            self.pods = None;
            self.waiting_pods = None;
            self.scrolled = 0;
        }
    }

    /// The open node, if the figures still have it.
    pub fn opened_node(&self) -> Option<&Node> {
        let name = self.open.as_ref()?;
        let mut nodes = self.cluster.as_ref()?.nodes.iter();
        nodes.find(|node| node.name == *name)
    }

    /// One step back.
    pub fn back(&mut self) {
        if self.open.take().is_some() {
            self.opened.send_replace(None);
            self.pods = None;
        } else if self.filter.is_empty() {
            self.selected = None;
        } else {
            self.filter.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(names: &[&str]) -> ClusterView {
        let nodes = names.iter().map(|name| Node {
            name: (*name).to_owned(),
            ..Node::default()
        });
        let mut state = ClusterView::default();
        state.update(Update::Cluster(Box::new(Cluster {
            nodes: nodes.collect(),
            ..Cluster::default()
        })));
        state
    }

    fn pods(node: &str) -> Update {
        Update::Pods(Box::new(NodePods {
            node: node.to_owned(),
            ..NodePods::default()
        }))
    }

    #[test]
    fn only_pods_of_the_open_node_are_shown() {
        let mut state = state(&["a", "b"]);
        state.scroll(1);
        state.open_selected();
        assert_eq!(state.open.as_deref(), Some("b"));
        state.update(pods("a"));
        assert!(state.pods.is_none());
        state.update(pods("b"));
        assert!(state.pods.is_some());
        state.back();
        assert!(state.pods.is_none() && state.open.is_none());
        assert_eq!(state.cursor(&state.visible()), 1);
        state.scroll(isize::MIN);
        state.open_selected();
        assert_eq!(state.open.as_deref(), Some("a"));
    }

    #[test]
    fn unfreezing_shows_the_latest_update() {
        let mut state = state(&["a"]);
        state.toggle_frozen();
        let mut other = self::state(&["b"]);
        let new = other.cluster.take().expect("it is there");
        state.update(Update::Cluster(Box::new(new)));
        assert_eq!(state.visible()[0].name, "a");
        state.toggle_frozen();
        assert_eq!(state.visible()[0].name, "b");
    }

    #[test]
    fn filters_hide_nodes() {
        let mut state = state(&["node-a", "node-b"]);
        state.filter = "B".into();
        assert_eq!(state.visible().len(), 1);
        state.only_odd = true;
        assert!(state.visible().is_empty());
    }
}
