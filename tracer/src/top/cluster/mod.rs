//! `tracer top --prometheus`: all nodes of a cluster, the oddest first. A Prometheus has the figures ([`source`]).
//! They are compared with each other ([`ranking`], [`score`]) and shown as text ([`text`]) or sent to the live view
//! ([`live`]).

mod columns;
#[cfg(any(test, fuzzing))]
pub(super) mod fuzz;
mod json;
mod live;
mod node;
mod peers;
mod pods;
mod queries;
mod ranking;
mod reason;
mod score;
mod source;
mod text;

use anyhow::Result;
use tokio::time::{MissedTickBehavior, interval};
use tracer_model::text::plain_json;

use self::columns::sorted;
use self::source::Source;
use crate::config::{ClusterConfig, OutputFormat, TopConfig};
use crate::output::{Output, Signals};
use tracer_top::screen::terminal::is_interactive;

/// Shows the live view on a terminal, else prints tables.
pub(super) async fn run(
    config: &ClusterConfig,
    top: &TopConfig,
    output: Output,
    signals: &mut Signals,
) -> Result<()> {
    let source = Source::new(config)?;
    if !top.once && config.output == OutputFormat::Text && is_interactive() {
        drop(output);
        return live::run(config, top.color, source, signals).await;
    }
    let (result, signalled) = tokio::select! {
        result = print(config, top.once, &source, &output) => (result, false),
        () = signals.recv() => (Ok(()), true),
    };
    let written = output.finish_or_signal(signalled, signals).await;
    result.and(written)
}

/// Prints a table at once, because Prometheus already has the past. Without `once`, more follow.
async fn print(config: &ClusterConfig, once: bool, source: &Source, output: &Output) -> Result<()> {
    let mut ticks = interval(config.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let mut text = one(config, source).await?;
        if !once && config.output == OutputFormat::Text {
            text.push('\n');
        }
        if !output.write(text).await || once {
            return Ok(());
        }
    }
}

async fn one(config: &ClusterConfig, source: &Source) -> Result<String> {
    let (base, range) = (source.base(), source.range);
    let cluster = source.cluster().await?;
    let json = config.output == OutputFormat::Json;
    let Some(name) = &config.node else {
        let rows = sorted(&cluster, config.sort);
        return Ok(if json {
            plain_json(format!("{}\n", json::nodes(base, range, &cluster, &rows)))
        } else {
            text::nodes(base, range, &cluster, &rows)
        });
    };
    let node = cluster.node(name, base)?;
    let pods = source.pods(name).await?;
    Ok(if json {
        plain_json(format!("{}\n", json::pods(base, range, Some(node), &pods)))
    } else {
        text::pods(base, range, Some(node), &pods)
    })
}
