//! `tracer why`: asks the agent what is wrong with its node or with one pod of it, now ([`now`]) or in the past
//! ([`since`], [`moment`]), or a Prometheus what was wrong on all nodes ([`cluster`]), and prints the answer.
//! Files ([`super::fetch::files`]) can take the place of the agent, with the evidence of one node or of several.

mod cluster;
mod evidence;
mod trace;

use std::{process::ExitCode, time::Duration};

use anyhow::Result;
use serde::Serialize;
use serde_json::{Value, json};
use tracer_diagnosis::{
    Verdict,
    calls::gate,
    complaint::log::Log,
    query::{node_recording, saved::Evidence},
    render::text,
    timeline::{markdown, moment, page::Page, since},
};
use tracer_model::text::plain_json;
use tracer_top::answer::styled;

use self::cluster::ClusterHistory;
use crate::{
    config::{UsageError, WhyConfig, WhyOutput, WhyTime},
    history,
    output::{Output, Signals},
};

/// Asks and prints.
pub async fn run(mut config: WhyConfig) -> Result<ExitCode> {
    // Before the signals are caught, so that Ctrl-C ends a read that blocks.
    let log = config
        .error
        .take()
        .map(|text| Log::of_flag(&text))
        .transpose();
    config.complaint.log = log.map_err(|error| UsageError(format!("error: {error:#}")))?;
    let saved =
        (!config.from.is_empty()).then(|| super::fetch::files(&config.from, config.pod.as_ref()));
    let mut saved = saved.transpose()?;
    if let Some(Evidence::Past(timelines)) = &mut saved {
        timelines.complaint.complaint = config.complaint.clone();
    }
    let mut signals = Signals::new()?;
    let output = Output::stdout()?;
    let code = |stops: bool| ExitCode::from(if stops { gate::EXIT_CODE } else { 0 });
    let mut stops = false;
    let text = tokio::select! {
        text = answer(&config, saved, &mut stops) => text?,
        // A script must not take the missing answer for a good one.
        () = signals.recv() => return Ok(code(config.fail_on.is_some())),
    };
    output.write(text).await;
    output.finish_or_signal(false, &mut signals).await?;
    Ok(code(stops))
}

/// Returns what to print, and sets `stops` if the answer does not pass `--fail-on`.
async fn answer(config: &WhyConfig, saved: Option<Evidence>, stops: &mut bool) -> Result<String> {
    let gate = config.fail_on;
    if let Some(saved) = saved {
        if let Some(gate) = gate {
            let (complaint, pod) = (&config.complaint, config.pod.as_ref());
            *stops = match &saved {
                Evidence::Past(timelines) => gate.stops_timeline(&timelines.json())?,
                Evidence::Node(of) => gate.stops(&complaint.verdict_on_node(of, pod)?),
                Evidence::Nodes(answers) => gate.stops(&complaint.verdict(answers)?),
            };
        }
        return of_files(config, &saved);
    }
    if let (WhyTime::Since(span), Some(cluster)) = (config.time, &config.cluster) {
        let history = ClusterHistory::ask(cluster, span).await?;
        return match config.output {
            WhyOutput::Json => json(&history),
            _ => Ok(shown(&history.page()?, config.output)),
        };
    }
    match config.time {
        WhyTime::Now => {
            let verdict = evidence::verdict(config).await?;
            *stops = gate.is_some_and(|gate| gate.stops(&verdict));
            verdict_text(&verdict, config.output)
        }
        WhyTime::Since(span) => {
            let history = evidence::history(config).await?;
            let (from, complaint) = (history.now - span, evidence::past_complaint(config).await);
            if let Some(gate) = gate {
                let untraced = WhyConfig {
                    trace: Some(Duration::ZERO),
                    ..config.clone()
                };
                let present = Box::pin(evidence::verdict(&untraced)).await.ok();
                *stops = gate.stops_history(&history.between([from, history.now]), from)
                    || gate.stops_since(present.as_ref(), from);
            }
            if config.output == WhyOutput::Json {
                let observations =
                    super::history::observations(&config.agent, span, config.observations).await;
                return json(&since::json(&history, from, observations, &complaint));
            }
            let mut page = since::page(&history, from);
            page.notes
                .splice(..0, since::fitting(&history, from, &complaint));
            Ok(shown(&page, config.output))
        }
        WhyTime::At(at) => {
            let history = evidence::history(config).await?;
            let range = (at.range(history.now)).map_err(|why| UsageError(format!("at: {why}")))?;
            *stops = gate.is_some_and(|gate| gate.stops_history(&history.between(range), range[0]));
            match config.output {
                WhyOutput::Json => json(&history.between(range)),
                _ => Ok(shown(&moment::page(&history, range), config.output)),
            }
        }
    }
}

fn of_files(config: &WhyConfig, saved: &Evidence) -> Result<String> {
    match (saved, config.output) {
        (_, WhyOutput::All) => json(&all(config, saved)?),
        (Evidence::Past(timelines), WhyOutput::Json) => json(&timelines.json()),
        (Evidence::Past(timelines), output) => Ok(shown(&timelines.page(), output)),
        (_, WhyOutput::Markdown) => Err(UsageError(
            "output: markdown is for the timeline, which a recording does not have; use text or json".into(),
        ))?,
        (Evidence::Node(recording), output) => verdict_text(&config.complaint.verdict_on_node(recording, config.pod.as_ref())?, output),
        (Evidence::Nodes(answers), output) => verdict_text(&config.complaint.verdict(answers)?, output),
    }
}

/// The answer in both forms. With it come the findings for alerts of each node that the question covers as a whole.
fn all(config: &WhyConfig, saved: &Evidence) -> Result<Value> {
    let mut alerts = Vec::new();
    let verdict = match saved {
        Evidence::Past(of) => return Ok(json!({"json": of.json(), "wide": of.page().text()})),
        Evidence::Node(of) => {
            if config.pod.is_none() {
                alerts.push(history::replay(&of.snapshot, &of.events));
            }
            node_recording::verdict(of, config.pod.as_ref())?
        }
        Evidence::Nodes(answers) => {
            let nodes = answers.observations.iter();
            let nodes = nodes.filter(|of| answers.scope.has_node(&of.name));
            let nodes = nodes.map(|of| &of.observation);
            alerts.extend(nodes.map(|of| history::replay(&of.snapshot, &of.events)));
            answers.verdict()?
        }
    };
    let wide = text::wide(&verdict) + &text::manual(&verdict);
    let alerts = Some(alerts).filter(|of| !of.is_empty());
    Ok(json!({"json": verdict, "wide": wide, "alerts": alerts}))
}

fn verdict_text(verdict: &Verdict, output: WhyOutput) -> Result<String> {
    let write = match output {
        WhyOutput::Json => return json(verdict),
        WhyOutput::Wide | WhyOutput::All => text::wide,
        WhyOutput::Text | WhyOutput::Markdown => text::text,
    };
    Ok(styled(|| write(verdict) + &text::manual(verdict)))
}

fn json(answer: &impl Serialize) -> Result<String> {
    Ok(plain_json(serde_json::to_string_pretty(answer)? + "\n"))
}

fn shown(page: &Page, output: WhyOutput) -> String {
    match output {
        WhyOutput::Markdown => markdown::text(page),
        WhyOutput::Text | WhyOutput::Wide | WhyOutput::Json | WhyOutput::All => {
            styled(|| page.text())
        }
    }
}

#[cfg(test)]
mod tests;
