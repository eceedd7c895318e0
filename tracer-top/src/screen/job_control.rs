//! Ctrl-Z and `fg`. Windows has neither.

use std::io;

#[cfg(unix)]
use rustix::process::{Signal, getpid, kill_process};
#[cfg(unix)]
use tokio::signal::unix::{self, SignalKind};

use super::keys::Action;

/// Listens for the signals that stop and continue this process.
pub(super) struct JobControl {
    #[cfg(unix)]
    signals: [unix::Signal; 2],
}

#[cfg(unix)]
impl JobControl {
    pub fn new() -> io::Result<Self> {
        let listen = |signal: Signal| unix::signal(SignalKind::from_raw(signal.as_raw()));
        let signals = [listen(Signal::TSTP)?, listen(Signal::CONT)?];
        Ok(Self { signals })
    }

    /// Waits for a signal.
    pub async fn next(&mut self) -> Action {
        let [suspended, resumed] = &mut self.signals;
        tokio::select! {
            _ = suspended.recv() => Action::Suspend,
            _ = resumed.recv() => Action::Redraw,
        }
    }

    /// Stops this process until SIGCONT.
    pub fn stop() -> io::Result<()> {
        // SIGSTOP, because this process handles SIGTSTP itself: Ctrl-Z may come as a key or as that signal.
        Ok(kill_process(getpid(), Signal::STOP)?)
    }
}

#[cfg(not(unix))]
impl JobControl {
    pub fn new() -> io::Result<Self> {
        Ok(Self {})
    }

    pub async fn next(&mut self) -> Action {
        std::future::pending().await
    }

    pub fn stop() -> io::Result<()> {
        Ok(())
    }
}
