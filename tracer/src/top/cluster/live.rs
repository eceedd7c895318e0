//! Feeds the live view of `tracer_top` with all nodes, and with the pods of the open one.

use std::time::Duration;

use anyhow::Result;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tracer_model::time::Time;
use tracer_top::live::{Top, Update};

use super::overview::overview;
use super::ranking::Cluster;
use super::source::Source;
use crate::config::{ClusterConfig, NodeColumn};
use crate::output::Signals;
use crate::top::screen::show;

/// Runs until a key or a signal ends it. If the first query fails, its error is returned before the screen is taken.
pub(super) async fn run(
    config: &ClusterConfig,
    color: bool,
    source: Source,
    signals: &mut Signals,
) -> Result<()> {
    let first = tokio::select! {
        first = source.cluster() => first?,
        () = signals.recv() => return Ok(()),
    };
    if let Some(name) = &config.node {
        first.node(name, source.base())?;
    }
    let sort = NodeColumn::ALL.iter().position(|of| of.0 == config.sort);
    let sort = sort.filter(|_| config.sort != NodeColumn::Oddness);
    let (view, open) = Top::of_metrics(sort, config.node.as_deref());
    let (to, updates) = mpsc::channel(1);
    let mut tasks = JoinSet::new();
    tasks.spawn(feed(source, config.interval, first, open, to));
    show(view, color, updates, tasks, signals).await
}

/// Sends an overview at every interval, and at once when a node is opened or closed. Ends when the view does.
async fn feed(
    source: Source,
    every: Duration,
    mut cluster: Cluster,
    mut open: watch::Receiver<Option<String>>,
    to: mpsc::Sender<Update>,
) {
    let mut ticks = interval_at(Instant::now() + every, every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut time, mut is_due) = (Time::now(), false);
    loop {
        let next = async {
            if is_due {
                cluster = source.cluster().await?;
                (time, is_due) = (Time::now(), false);
            }
            let node = open.borrow_and_update().clone();
            let pods = match node {
                Some(node) => Some(source.pods(&node).await?),
                None => None,
            };
            let (base, range) = (source.base(), source.range);
            anyhow::Ok(overview(base, range, time, &cluster, pods.as_ref()))
        };
        let update = match next.await {
            Ok(overview) => Update::Overview(Box::new(overview), None),
            Err(error) => Update::Silent(format!("{error:#}")),
        };
        if to.send(update).await.is_err() {
            return;
        }
        tokio::select! {
            _ = ticks.tick() => is_due = true,
            changed = open.changed() => if changed.is_err() {
                return;
            },
        }
    }
}
