//! Shows the live view until a key or a signal ends it.

use anyhow::{Context as _, Result, bail};
use tokio::sync::mpsc::Receiver;
use tokio::task::JoinSet;
use tracer_top::live::{Top, Update};
use tracer_top::screen::{event_loop, theme::Theme};

use crate::output::Signals;

/// `tasks` send the updates and must not end before the view.
pub(super) async fn show(
    view: Top,
    color: bool,
    updates: Receiver<Update>,
    mut tasks: JoinSet<()>,
    signals: &mut Signals,
) -> Result<()> {
    let end = async {
        tokio::select! {
            () = signals.recv() => Ok(()),
            // A task ends before the view only if it panics. The hook for panics has then restored the terminal.
            Some(ended) = tasks.join_next() => {
                ended.context("the task that fetches the figures failed")?;
                bail!("no figures come any more")
            }
        }
    };
    event_loop::run(view, Theme::of_terminal(color), updates, end).await
}
