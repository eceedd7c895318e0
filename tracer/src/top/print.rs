//! Prints tables as plain text, for scripts.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tracer_diagnosis::{evidence::Failure, words};
use tracer_model::{snapshot::Snapshot, text::printable};
use tracer_top::table::{rows, total};

use super::source::{Source, Stream};
use super::text::text;
use crate::config::{Column, TopConfig};
use crate::output::{Output, Signals};

/// Most events that are kept: as many as the agent holds for `tracer why`.
const EVENTS: usize = 10_000;
/// Events from this long before the window may explain failures in it.
const BEFORE: Duration = Duration::from_secs(150);
/// Most pods that the line about `tracer why` names.
const NAMED: usize = 20;

/// Prints one table, or tables until a signal comes or the reader closes the output. Then stops the source.
pub(super) async fn watch(
    config: &TopConfig,
    mut source: impl Source,
    output: Output,
    signals: &mut Signals,
) -> anyhow::Result<()> {
    let (result, signalled) = tokio::select! {
        result = print(config, &mut source, &output) => (result, false),
        () = signals.recv() => (Ok(()), true),
    };
    source.stop().await;
    let written = output.finish_or_signal(signalled, signals).await;
    result.and(written)
}

async fn print(
    config: &TopConfig,
    source: &mut impl Source,
    output: &Output,
) -> anyhow::Result<()> {
    let mut before = source.snapshot().await?;
    let mut taken = Instant::now();
    let mut ticks = interval_at(taken + config.interval, config.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let window = Duration::try_from_secs_f64(before.window_seconds).unwrap_or_default();
    // The table itself needs no events.
    let mut events = source.events(window.saturating_add(BEFORE)).await.ok();
    let mut failures = VecDeque::new();
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = collect(&mut events, &mut failures) => {}
        }
        let after = source.snapshot().await?;
        let now = Instant::now();
        let mut text = one_table(&before, &after, now - taken, config.sort);
        // Among the lines about the node, because scripts take all below the headings for rows.
        let second_line = text.find('\n').map_or(0, |end| end + 1);
        text.insert_str(second_line, &reported(&after, &failures));
        let text = if config.once {
            text
        } else {
            format!("{text}\n")
        };
        if !output.write(text).await || config.once {
            return Ok(());
        }
        (before, taken) = (after, now);
    }
}

/// Reads events until it is cancelled.
async fn collect(events: &mut Option<Stream>, failures: &mut VecDeque<Failure>) {
    while let Some(stream) = events
        && let Ok(Some(line)) = stream.next().await
    {
        if failures.len() == EVENTS {
            failures.pop_front();
        }
        failures.extend(Failure::parse_for_rules(&line));
        tokio::task::coop::consume_budget().await;
    }
    *events = None;
    std::future::pending::<()>().await;
}

/// A line with the pods that `tracer why` reports although their rows show no share of failures; empty if there are none.
fn reported(snapshot: &Snapshot, failures: &VecDeque<Failure>) -> String {
    let pods = snapshot.pods.iter().filter(|pod| {
        pod.figures
            .failure_ratio
            .values()
            .all(|failed| *failed <= 0.0)
    });
    let pods = tracer_diagnosis::reported(snapshot, failures, pods);
    let names: Vec<String> = pods
        .iter()
        .take(NAMED)
        .map(|pod| words::name(pod))
        .collect();
    let more = match pods.len() {
        0 => return String::new(),
        1..=NAMED => String::new(),
        all => format!(" and {} more", all - NAMED),
    };
    format!(
        "other failures, see `tracer why NS/POD`: {}{more}\n",
        printable(&names.join(", "))
    )
}

/// The text of one table. `interval` is the measured time between the snapshots.
pub(super) fn one_table(
    before: &Snapshot,
    after: &Snapshot,
    interval: Duration,
    sort: Column,
) -> String {
    let total = total(before, after, interval);
    let rows = rows(before, after, interval, sort);
    text(after, &total, &rows)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use anyhow::anyhow;

    use super::*;
    use crate::config::File;
    use crate::config::args::{Cli, Command};

    #[derive(Clone)]
    struct Fake {
        asked: u64,
        stopped: Arc<AtomicBool>,
    }

    impl Source for Fake {
        async fn snapshot(&mut self) -> anyhow::Result<Snapshot> {
            self.asked += 1;
            if self.asked > 3 {
                return Err(anyhow!("gone"));
            }
            Ok(Snapshot {
                node: format!("node{}", self.asked),
                ..Snapshot::default()
            })
        }

        async fn stop(self) {
            self.stopped.store(true, Ordering::Relaxed);
        }

        async fn events(&mut self, _since: Duration) -> anyhow::Result<Stream> {
            Err(anyhow!("no events"))
        }

        fn in_process(&self) -> bool {
            true
        }
    }

    async fn watch_fake(args: &[&str]) -> (anyhow::Result<()>, String) {
        let cli = Cli::read(["tracer", "top"].iter().chain(args)).unwrap();
        let Command::Top(args) = cli.command else {
            panic!("not top");
        };
        let config = TopConfig::new(&args, &File::default()).unwrap();
        let stopped = Arc::<AtomicBool>::default();
        let file = tempfile::NamedTempFile::new().unwrap();
        let source = Fake {
            asked: 0,
            stopped: Arc::clone(&stopped),
        };
        let output = Output::to(file.reopen().unwrap()).unwrap();
        let result = watch(&config, source, output, &mut Signals::new().unwrap()).await;
        assert!(stopped.load(Ordering::Relaxed));
        (result, std::fs::read_to_string(file.path()).unwrap())
    }

    #[test]
    fn a_server_that_hangs_and_its_client_do_not_look_healthy() {
        let (snapshot, events) = tracer_diagnosis::recordings::load("hanging-server");
        let line = reported(&snapshot, &events.into_iter().collect());
        assert_eq!(line.matches("(netns)/").count(), 2, "{line}");
        assert_eq!(reported(&snapshot, &VecDeque::new()), "");
    }

    #[tokio::test]
    async fn once_is_one_table_after_one_interval() {
        let (result, text) = watch_fake(&["--once", "--interval", "100ms"]).await;
        result.unwrap();
        assert!(text.starts_with("node node2"), "{text}");
        assert!(!text.contains("node3"), "{text}");
    }

    #[tokio::test]
    async fn tables_are_printed_until_the_source_disconnects() {
        let (result, text) = watch_fake(&["--interval", "100ms"]).await;
        assert_eq!(result.unwrap_err().to_string(), "gone");
        assert!(text.contains("\n\nnode node3"), "{text}");
    }
}
