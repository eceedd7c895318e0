//! The event loop of the live views: keys, signals, updates and time change the view; then it is drawn.

use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::input;
use super::job_control::JobControl;
use super::keys::{self, Action};
use super::terminal::Screen;
use super::theme::Theme;
use super::view::View;

/// Updates taken before the next drawing, at most.
const BATCH: usize = 512;
/// Time between two calls of [`View::tick`].
const TICK: Duration = Duration::from_secs(1);
/// Updates that may wait are drawn this often at most: a flood of events must not use up a CPU.
const DRAW_WAITING: Duration = Duration::from_millis(500);

/// Runs until a key ends it, or until `end` returns.
pub async fn run<V: View>(
    mut view: V,
    theme: Theme,
    mut updates: Receiver<V::Update>,
    end: impl Future<Output = Result<()>>,
) -> Result<()> {
    let mut end = pin!(end);
    let mut job_control = JobControl::new().context("cannot listen to Ctrl-Z")?;
    let mut screen = Screen::take().context("cannot use this terminal; try `--once`")?;
    let mut keys = input::read().context("cannot read keys")?;
    let mut ticks = interval_at(Instant::now() + TICK, TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut batch = Vec::with_capacity(BATCH);
    let mut drawn = Instant::now();
    let mut dirty = true;
    loop {
        if dirty {
            screen
                .terminal()
                .draw(|frame| view.draw(frame, theme))
                .context("cannot draw")?;
            (dirty, drawn) = (false, Instant::now());
        }
        let action = tokio::select! {
            // Keys come before updates, so that the view reacts during a flood of events.
            biased;
            result = &mut end => return result,
            event = keys.recv() => match event {
                Some(Ok(event)) => keys::handle(&mut view, &event),
                Some(Err(error)) => return Err(error).context("cannot read keys"),
                // The terminal is gone.
                None => Action::Quit,
            },
            action = job_control.next() => action,
            _ = ticks.tick() => {
                view.tick(TICK);
                Action::Draw
            }
            1.. = updates.recv_many(&mut batch, BATCH) => {
                let mut at_once = false;
                for update in batch.drain(..) {
                    at_once |= view.feed(update);
                }
                if at_once || drawn.elapsed() >= DRAW_WAITING {
                    Action::Draw
                } else {
                    Action::Nothing
                }
            }
        };
        match action {
            Action::Nothing => {}
            Action::Draw => dirty = true,
            Action::Redraw => {
                // `clear` would ask for the cursor's position, and the reader of keys would take the answer.
                let terminal = screen.terminal();
                let cleared = terminal
                    .size()
                    .and_then(|size| terminal.resize(size.into()));
                cleared.context("cannot draw")?;
                dirty = true;
            }
            Action::Quit => return Ok(()),
            Action::Suspend => {
                // The reader of keys must not take what the user types at the shell.
                drop(keys);
                screen = screen.suspend().context("cannot suspend")?;
                keys = input::read().context("cannot read keys")?;
                dirty = true;
            }
            Action::Export => {
                view.controls().message = Some(match view.export(Path::new(".")) {
                    Ok(path) => format!("exported to {}", path.display()),
                    Err(error) => format!("cannot export: {error}"),
                });
                dirty = true;
            }
        }
        screen
            .capture_mouse(!view.controls().frozen)
            .context("cannot use the mouse")?;
    }
}
