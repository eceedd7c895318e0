//! `--log-events`: each failure event in the log.

use std::{io::Write as _, thread, time::SystemTime};

use anyhow::{Context as _, Result};
use serde::Serialize;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tracer_collector::export::events::{Batch, Follower};
use tracer_model::{
    event::{Event, Field, sentence},
    text::printable,
};
use tracer_top::held_log;

use crate::config::LogFormat;

/// Logs all events from now on until cancelled. On a thread of its own: whoever reads the log may be slow.
pub fn start(mut events: Follower, format: LogFormat, stop: CancellationToken) -> Result<()> {
    let runtime = Handle::current();
    let thread = thread::Builder::new().name("tracer-log".to_owned());
    let run = move || {
        while let Some(batch) = runtime.block_on(stop.run_until_cancelled(events.next())) {
            log(&batch, format);
        }
    };
    thread.spawn(run).context("cannot start a thread")?;
    Ok(())
}

fn log(batch: &Batch, format: LogFormat) {
    if !tracing::enabled!(tracing::Level::INFO) {
        return;
    }
    if batch.missed > 0 {
        tracing::warn!(
            "{} events are not in the log, because they came too fast",
            batch.missed
        );
    }
    for event in &batch.events {
        let text = message(event);
        match format {
            LogFormat::Text => tracing::info!("{text}"),
            LogFormat::Json => {
                // A closed stderr is no reason to stop.
                let _ = held_log::Stderr.write_all(json_line(event, &text).as_bytes());
            }
        }
    }
}

/// `dns_failure of shop/cart: A a.example. at 10.0.0.1:53: …`.
fn message(event: &Event) -> String {
    let (kind, what) = (event.details.kind(), sentence::sentence(event));
    printable(&format!("{kind} of {}: {what}", event.pod)).into_owned()
}

/// Like the other lines of the log, with the event as it is in the API.
fn json_line(event: &Event, message: &str) -> String {
    #[derive(Serialize)]
    struct Line<'a> {
        timestamp: &'a Field<SystemTime>,
        level: &'static str,
        fields: Fields<'a>,
    }
    #[derive(Serialize)]
    struct Fields<'a> {
        message: &'a str,
        event: &'a Event,
    }
    let line = Line {
        timestamp: &event.time,
        level: "INFO",
        fields: Fields { message, event },
    };
    serde_json::to_string(&line).expect("events are plain data") + "\n"
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn an_event_is_one_line_of_text_or_json() {
        let event = concat!(
            r#"{"time":"2026-01-01T00:00:01Z","kind":"connect_failure","node":"n","#,
            r#""pod":{"namespace":"shop","name":"cart"},"destination":"10.0.0.9:80","result":"refused"}"#
        );
        let event: Event = serde_json::from_str(event).unwrap();
        let text = message(&event);
        assert!(text.starts_with("connect_failure of shop/cart: "), "{text}");
        let line = json_line(&event, &text);
        assert_eq!(line.matches('\n').count(), 1);
        let line: Value = serde_json::from_str(&line).unwrap();
        assert_eq!(line["timestamp"], "2026-01-01T00:00:01Z");
        assert_eq!(line["fields"]["message"], text);
        assert_eq!(line["fields"]["event"]["destination"], "10.0.0.9:80");
    }
}
