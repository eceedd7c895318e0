//! The live view of all nodes, or of one with its pods.

mod draw;
mod feed;
#[cfg(any(test, fuzzing))]
pub(super) mod fuzz;
mod keys;
mod state;

use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::Result;
use ratatui::Frame;
use ratatui::crossterm::event::KeyCode;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use self::state::{ClusterView, Update};
use super::columns::sorted;
use super::json;
use super::source::Source;
use crate::config::ClusterConfig;
use crate::output::Signals;
use crate::top::screen::show;
use tracer_top::screen::export::save;
use tracer_top::screen::theme::Theme;
use tracer_top::screen::view::{Controls, View};

/// Updates that may wait to be drawn.
const QUEUE: usize = 16;

/// Runs until a key or a signal ends it. If the first query fails, its error is returned before the screen is taken.
pub(super) async fn run(
    config: &ClusterConfig,
    color: bool,
    source: &Source,
    signals: &mut Signals,
) -> Result<()> {
    let first = tokio::select! {
        first = source.cluster() => first?,
        () = signals.recv() => return Ok(()),
    };
    let mut view = ClusterView::new(config, source.base());
    view.update(Update::Cluster(Box::new(first)));
    let (to, updates) = mpsc::channel(QUEUE);
    let mut tasks = JoinSet::new();
    let open = view.opened.subscribe();
    tasks.spawn(feed::run(source.clone(), config.interval, open, to));
    show(view, color, updates, tasks, signals).await
}

impl View for ClusterView {
    type Update = Update;

    fn draw(&self, frame: &mut Frame, theme: Theme) {
        draw::draw(frame, self, theme);
    }

    fn key(&mut self, key: KeyCode) -> bool {
        keys::press(self, key)
    }

    fn feed(&mut self, update: Update) -> bool {
        self.update(update);
        true
    }

    fn scroll(&mut self, rows: isize) {
        self.scroll(rows);
    }

    fn filter(&mut self) -> &mut String {
        &mut self.filter
    }

    fn controls(&mut self) -> &mut Controls {
        &mut self.controls
    }

    fn export(&self, folder: &Path) -> io::Result<PathBuf> {
        let Some(cluster) = &self.cluster else {
            return Err(io::Error::other("there are no figures yet"));
        };
        let (value, name) = if let (Some(node), Some(pods)) = (&self.open, &self.pods) {
            let value = json::pods(&self.base, self.range, self.opened_node(), pods);
            (value, node.as_str())
        } else {
            let rows = sorted(cluster, self.sort);
            let value = json::nodes(&self.base, self.range, cluster, &rows);
            (value, "nodes")
        };
        let now = humantime::format_rfc3339_seconds(SystemTime::now());
        save(&value, &format!("{name}-{now}"), folder)
    }
}
