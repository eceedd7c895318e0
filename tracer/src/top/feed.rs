//! Fetches figures and events in two tasks, so that a slow agent never delays a key. Both retry if the agent does not
//! answer.

use std::time::Duration;

use anyhow::Result;
use tokio::sync::mpsc::Sender;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tracer_top::live::Update;

use super::source::Source;

/// Time range of the old events that are requested at the start.
const PAST: Duration = Duration::from_hours(1);
/// Time between two attempts to open the stream of events.
const RETRY: Duration = Duration::from_secs(1);

/// Starts both tasks. They end when the receiver is dropped.
pub(super) fn start<S: Source>(source: &S, every: Duration, to: &Sender<Update>) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(figures(source.clone(), every, to.clone()));
    tasks.spawn(events(source.clone(), to.clone()));
    tasks
}

async fn figures<S: Source>(mut source: S, every: Duration, to: Sender<Update>) {
    let mut ticks = interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last = None;
    loop {
        ticks.tick().await;
        let update = match source.snapshot().await {
            Ok(snapshot) => {
                let now = Instant::now();
                let since_last = last.replace(now).map_or(Duration::ZERO, |last| now - last);
                Update::Figures(Box::new(snapshot), since_last)
            }
            Err(error) => Update::Silent(format!("{error:#}")),
        };
        if to.send(update).await.is_err() {
            return;
        }
    }
}

async fn events<S: Source>(mut source: S, to: Sender<Update>) {
    loop {
        let why = match follow(&mut source, &to).await {
            Ok(()) => "the agent has closed the stream".to_owned(),
            Err(error) => format!("{error:#}"),
        };
        if to.send(Update::EventsSilent(why)).await.is_err() {
            return;
        }
        sleep(RETRY).await;
    }
}

/// Sends the events until the stream ends or the receiver is dropped.
async fn follow<S: Source>(source: &mut S, to: &Sender<Update>) -> Result<()> {
    let mut stream = source.events(PAST).await?;
    let mut update = Some(Update::StreamBegins);
    loop {
        if let Some(update) = update
            && to.send(update).await.is_err()
        {
            return Ok(());
        }
        match stream.next().await? {
            Some(line) => update = Update::of_line(line),
            None => return Ok(()),
        }
    }
}
