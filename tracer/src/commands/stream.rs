//! Prints the lines of an agent's stream in order of time.

use std::time::{Duration, Instant, SystemTime};

use anyhow::anyhow;
use tracer_model::event::order::Sorter;

use crate::client::{Client, Lines};
use crate::config::AgentAddr;
use crate::output::{Output, Signals};

/// Why the stream ended, if not by an error.
#[derive(PartialEq, Eq)]
enum End {
    Signal,
    Duration,
    ReaderGone,
}

/// The time to sort a text by, and the text with its line break. A text without a time is printed at once.
pub type Text = (Option<SystemTime>, String);

/// What a command makes of the lines of a stream.
pub trait Printer {
    /// `None` if the line is not printed.
    fn text(&mut self, line: String) -> Option<Text>;

    /// True once the stream's last line has come.
    fn is_complete(&self) -> bool {
        false
    }

    /// What is printed after all lines.
    fn last(&mut self) -> String {
        String::new()
    }
}

/// Which stream to read, and for how long.
pub struct Stream<'a> {
    pub agent: &'a AgentAddr,
    pub path: String,
    pub duration: Option<Duration>,
    pub ends_with_stdin: bool,
}

impl Stream<'_> {
    /// Prints until a signal, the end of the duration or of the lines, or until the reader has gone. It is an error if the agent
    /// ends the stream earlier.
    pub async fn print(
        &self,
        printer: &mut impl Printer,
        output: Output,
        signals: &mut Signals,
    ) -> anyhow::Result<()> {
        let mut sorter = Sorter::default();
        let end = tokio::select! {
            () = signals.recv() => Ok(End::Signal),
            () = end_of_stdin(), if self.ends_with_stdin => Ok(End::Signal),
            end = copy(self, printer, &output, &mut sorter) => end,
        };
        let signalled = matches!(end, Ok(End::Signal));
        let last = sorter.finish() + &printer.last();
        end.and(output.finish_with(last, signalled, signals).await)
    }
}

async fn end_of_stdin() {
    let (reading, ended) = tokio::sync::oneshot::channel::<()>();
    // Not a thread of the runtime, which would wait for it at the end.
    std::thread::spawn(move || {
        // An error is an end too.
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        drop(reading);
    });
    let _ = ended.await;
}

/// Never returns where no duration is given.
async fn pause(duration: Option<Duration>) {
    match duration {
        Some(duration) => tokio::time::sleep(duration).await,
        None => std::future::pending().await,
    }
}

async fn copy(
    stream: &Stream<'_>,
    printer: &mut impl Printer,
    output: &Output,
    sorter: &mut Sorter,
) -> anyhow::Result<End> {
    let client = Client::new(stream.agent.clone());
    let mut lines = client.stream_lines(&stream.path).await?;
    // `--for` must not cut these off: on a busy node they take seconds, and the latest come last.
    while let Some(line) = lines.next_past().await? {
        if !print(printer, line, output, sorter).await {
            return Ok(End::ReaderGone);
        }
    }
    tokio::select! {
        () = pause(stream.duration) => Ok(End::Duration),
        end = copy_lines(stream.agent, printer, &mut lines, output, sorter) => end,
    }
}

/// Adds a line if it is wanted, and prints those that are due. False if the reader has gone.
async fn print(
    printer: &mut impl Printer,
    line: String,
    output: &Output,
    sorter: &mut Sorter,
) -> bool {
    let now = Instant::now();
    if let Some((time, text)) = printer.text(line) {
        sorter.add(time, text, now);
    }
    output.write_from(|| sorter.take(now)).await
}

async fn copy_lines(
    addr: &AgentAddr,
    printer: &mut impl Printer,
    lines: &mut Lines,
    output: &Output,
    sorter: &mut Sorter,
) -> anyhow::Result<End> {
    loop {
        let due = sorter
            .next_due()
            .map(|at| at.saturating_duration_since(Instant::now()));
        let line = tokio::select! {
            line = lines.next() => line?,
            () = pause(due) => Some(String::new()),
            () = output.gone() => return Ok(End::ReaderGone),
        };
        let Some(line) = line else {
            break;
        };
        if !print(printer, line, output, sorter).await {
            return Ok(End::ReaderGone);
        }
        if printer.is_complete() {
            return Ok(End::Duration);
        }
    }
    Err(anyhow!(
        "the agent at {addr} has ended the stream; is it stopping?"
    ))
}
