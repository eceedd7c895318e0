//! Everything that the plugin prints. Text from nodes and from the API server stays text.

pub mod filter;
pub mod formats;
pub mod progress;

use std::{
    fmt::Display,
    io::{self, Write as _},
    sync::Mutex,
};

use anyhow::{Context as _, Result};
use tracer_model::text::printable;
use tracer_top::held_log;

use crate::error::Exit;

/// The exit code of a program that SIGPIPE has ended.
const BROKEN_PIPE: i32 = 141;

/// The line that names the cluster, until it is printed.
static ANNOUNCEMENT: Mutex<Option<String>> = Mutex::new(None);

/// Writes this line to stderr before the first output. It is for streams, and for the output of agents.
pub fn announce_later(line: String) {
    if let Ok(mut pending) = ANNOUNCEMENT.lock() {
        *pending = Some(line);
    }
}

/// Writes that line now, unless it was written or cancelled.
pub fn announce() {
    if let Some(line) = cancel_announcement() {
        say(line);
    }
}

/// For an answer that names the cluster itself.
pub fn cancel_announcement() -> Option<String> {
    ANNOUNCEMENT.lock().ok()?.take()
}

/// Writes one line to stderr.
pub fn say(message: impl Display) {
    to_stderr(&format!(
        "kubectl tracer: {}\n",
        printable(&message.to_string())
    ));
}

/// While the live view is on the terminal, the text waits for its end.
pub fn to_stderr(text: &str) {
    // There is no other place to report the failure.
    let _ = held_log::Stderr.write_all(text.as_bytes());
}

/// Writes to stdout in another thread, so that Ctrl-C works while the reader is stuck.
pub async fn print(text: String) -> Result<()> {
    announce();
    let all = move |stdout: &mut dyn io::Write| Ok(stdout.write_all(text.as_bytes())?);
    tokio::task::spawn_blocking(|| write(all)).await?
}

/// Lets `writer` write to stdout. It blocks.
pub fn write(writer: impl FnOnce(&mut dyn io::Write) -> Result<()>) -> Result<()> {
    let mut stdout = io::stdout().lock();
    let written = writer(&mut stdout).and_then(|()| Ok(stdout.flush()?));
    let is_closed = |error: &io::Error| error.kind() == io::ErrorKind::BrokenPipe;
    match written {
        Err(error) if error.downcast_ref().is_some_and(is_closed) => Err(Exit(BROKEN_PIPE).into()),
        written => written.context("cannot write the output"),
    }
}
