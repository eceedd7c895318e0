//! `tracer top --from`: the view of a recording.

use std::{fs::File, path::Path};

use anyhow::{Context as _, Result};
use tokio::{sync::mpsc, task::JoinSet};
use tracer_model::text::printable;
use tracer_top::{
    live::{Origin, Top, Update},
    overview::{saved, text::text},
    screen::terminal::is_interactive,
};

use super::screen::show;
use crate::config::TopConfig;
use crate::output::{Output, Signals};

/// Shows the live view on a terminal, else prints the findings and the nodes.
pub(super) async fn run(path: &Path, config: &TopConfig) -> Result<()> {
    // Before the signals are caught, so that Ctrl-C ends a read that blocks.
    let overview = File::open(path)
        .map_err(anyhow::Error::new)
        .and_then(saved::read)
        .with_context(|| format!("cannot read {}", printable(&path.to_string_lossy())))?;
    let mut signals = Signals::of_terminal()?;
    if config.once || !is_interactive() {
        let output = Output::stdout()?;
        output.write(text(&overview)).await;
        return output.finish_or_signal(false, &mut signals).await;
    }
    let mut view = Top::new(Origin::Recording, config.sort);
    view.update(Update::Overview(Box::new(overview), None));
    let (_, updates) = mpsc::channel(1);
    show(view, config.color, updates, JoinSet::new(), &mut signals).await
}
