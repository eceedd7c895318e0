//! `tracer why`: asks the agent what is wrong with its node or with one pod of it, now ([`now`]) or in the past
//! ([`timeline`], [`moment`]), or a Prometheus what was wrong on all nodes ([`outbreaks`]), and prints the answer.
//! A recording ([`saved`]) can take the place of the agent.

mod cluster;
mod history;
mod markdown;
mod moment;
mod now;
mod outbreaks;
mod page;
mod saved;
mod timeline;
mod times;

use anyhow::Result;
use serde::Serialize;

use self::{cluster::ClusterHistory, history::History, page::Page};
use crate::{
    config::{WhyConfig, WhyOutput, WhyTime},
    diagnosis::text,
    output::{Output, Signals, plain_json},
    recording::Recording,
};

/// Asks and prints.
pub async fn run(config: WhyConfig) -> Result<()> {
    // Before the signals are caught, so that Ctrl-C ends a read that blocks.
    let saved = config.from.as_deref().map(saved::read).transpose()?;
    let mut signals = Signals::new()?;
    let output = Output::stdout()?;
    let text = tokio::select! {
        text = answer(&config, saved) => text?,
        () = signals.recv() => return Ok(()),
    };
    output.write(text).await;
    output.finish_or_signal(false, &mut signals).await
}

async fn answer(config: &WhyConfig, saved: Option<Recording>) -> Result<String> {
    if let (WhyTime::Since(span), Some(cluster)) = (config.time, &config.cluster) {
        let history = ClusterHistory::ask(cluster, span).await?;
        return match config.output {
            WhyOutput::Json => json(&history),
            _ => Ok(shown(&outbreaks::page(&history), config.output)),
        };
    }
    match config.time {
        WhyTime::Now => {
            let recording = match saved {
                Some(recording) => recording,
                None => now::ask(&config.agent).await?,
            };
            let verdict = now::verdict(&recording, config.pod.as_ref())?;
            match config.output {
                WhyOutput::Json => json(&verdict),
                WhyOutput::Text | WhyOutput::Markdown => Ok(text::text(&verdict)),
            }
        }
        WhyTime::Since(span) => {
            let history = History::ask(config).await?;
            let from = history.now - span;
            match config.output {
                WhyOutput::Json => json(&history.between([from, history.now])),
                _ => Ok(shown(&timeline::page(&history, from), config.output)),
            }
        }
        WhyTime::At(at) => {
            let history = History::ask(config).await?;
            let range = at.range(history.now)?;
            match config.output {
                WhyOutput::Json => json(&history.between(range)),
                _ => Ok(shown(&moment::page(&history, range), config.output)),
            }
        }
    }
}

fn json(answer: &impl Serialize) -> Result<String> {
    Ok(plain_json(serde_json::to_string_pretty(answer)? + "\n"))
}

fn shown(page: &Page, output: WhyOutput) -> String {
    match output {
        WhyOutput::Markdown => markdown::text(page),
        WhyOutput::Text | WhyOutput::Json => page.text(),
    }
}

#[cfg(test)]
mod tests;
