//! `tracer top --prometheus`: all nodes of a cluster, the oddest first. A Prometheus has the figures ([`source`]).
//! They are compared with each other ([`ranking`], [`score`]), and become an [`overview`]. That is printed, or sent to the
//! live view ([`live`]).

mod columns;
#[cfg(any(test, fuzzing))]
pub(super) mod fuzz;
mod json;
mod live;
mod node;
mod overview;
mod peers;
mod pods;
mod queries;
mod ranking;
mod reason;
mod score;
mod source;

use anyhow::Result;
use tokio::time::{MissedTickBehavior, interval};
use tracer_model::{text::plain_json, time::Time};

use self::overview::overview;
use self::source::Source;
use crate::config::{ClusterConfig, OutputFormat, TopConfig};
use crate::output::{Output, Signals};
use tracer_top::{overview::text::text, screen::terminal::is_interactive};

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
    let mut cluster = source.cluster().await?;
    cluster.nodes.sort_by(|a, b| config.sort.compare(a, b));
    let open = match &config.node {
        Some(name) => Some((cluster.node(name, base)?, source.pods(name).await?)),
        None => None,
    };
    if config.output == OutputFormat::Text {
        let pods = open.as_ref().map(|(_, pods)| pods);
        return Ok(text(&overview(base, range, Time::now(), &cluster, pods)));
    }
    let json = match &open {
        Some((node, pods)) => json::pods(base, range, Some(node), pods),
        None => json::nodes(base, range, &cluster),
    };
    Ok(plain_json(format!("{json}\n")))
}
