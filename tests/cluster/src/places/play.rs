//! Runs cells side by side: starts the pods, injects the fault, asks tracer, and saves the evidence.

use std::{
    path::Path,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use xtask::sh;

use super::{
    cell::{Cell, Share},
    fault::Fault,
    grade,
    pair::{self, Pair},
    path::End,
    truth::Truth,
};
use crate::{
    evidence::Evidence,
    grade::{Grade, Outcome},
    image, lifeline,
    scene::Scene,
};

/// At least this many calls must fail or be slow after the fault.
const BAD_CALLS: usize = 5;

pub struct Player<'a, 'cluster> {
    pub scene: &'a Scene<'cluster>,
    /// How many cells run at a time.
    pub together: usize,
    /// The age of the fault at the first question.
    pub after: Duration,
    /// How often the question is repeated after a silent or vague verdict.
    pub retries: usize,
    /// Where the evidence is saved.
    pub folder: Option<&'a Path>,
}

impl Player<'_, '_> {
    pub fn play(&self, mut waiting: Vec<Cell>) -> Vec<(Cell, Outcome)> {
        let (mut running, mut outcomes) = (Vec::new(), Vec::new());
        let (sender, ended) = mpsc::channel();
        thread::scope(|scope| {
            loop {
                let is_free = |cell: &Cell| {
                    !running
                        .iter()
                        .any(|other| cell.disturbs(other) || other.disturbs(cell))
                };
                let may_start = running.len() < self.together && lifeline::check().is_ok();
                if may_start && let Some(next) = waiting.iter().position(is_free) {
                    let (cell, sender) = (waiting.remove(next), sender.clone());
                    running.push(cell);
                    scope.spawn(move || sender.send((cell, self.play_one(&cell))).is_ok());
                } else if !running.is_empty()
                    && let Ok((cell, outcome)) = ended.recv()
                {
                    running.retain(|other| *other != cell);
                    outcomes.push((cell, outcome));
                } else {
                    return outcomes;
                }
            }
        })
    }

    fn play_one(&self, cell: &Cell) -> Outcome {
        let played = self.inject_and_ask(cell);
        let outcome = pair::delete(self.scene, cell)
            .and(played)
            .unwrap_or_else(|error| Outcome::without_verdict(Grade::NotRun, &error));
        sh::step(outcome.entry(&cell.name()));
        outcome
    }

    fn inject_and_ask(&self, cell: &Cell) -> Result<Outcome> {
        let pair = Pair::start(self.scene, cell)?;
        let fault = Fault::inject(&pair, cell)?;
        let outcome = self.observe(&pair, cell, &fault.script);
        fault.remove().and(outcome)
    }

    fn observe(&self, pair: &Pair, cell: &Cell, script: &str) -> Result<Outcome> {
        let (injected, healthy) = (Instant::now(), pair.calls()?.len());
        let truth = Truth::of(pair, cell);
        let way: Vec<String> = truth.passed.iter().map(ToString::to_string).collect();
        self.save(cell, "truth", || {
            let (flow, host, way) = (cell.flow, cell.point().host, way.join(" > "));
            Ok(format!(
                "{truth}\nway: {way}\nin {host:?}: {script}\n{flow:?}"
            ))
        })?;
        // The age of the fault is a parameter of the measurement. An earlier question would start a trace.
        while injected.elapsed() < self.after {
            lifeline::check()?;
            thread::sleep(Duration::from_millis(200));
        }
        let subject = format!("deploy/{}", pair::deployment(cell, End::Client));
        let ask = |words: &[&str]| {
            self.scene
                .ask(&[words, &[&subject, "-n", &self.scene.namespace]].concat())
        };
        let mut retries = 0..self.retries;
        let (mut outcome, took) = loop {
            let asked = Instant::now();
            let answer = ask(&["why", "-o", "json"]);
            let outcome = match &answer {
                Ok(json) => grade::outcome(&serde_json::from_str(json)?, &truth),
                Err(error) => Outcome::without_verdict(Grade::Silent, error),
            };
            self.save(cell, "json", || answer)?;
            if matches!(outcome.grade, Grade::Located | Grade::Wrong) || retries.next().is_none() {
                break (outcome, asked.elapsed());
            }
        };
        let calls = pair.calls()?;
        self.save(cell, "recording", || ask(&["record"]))?;
        // The text comes from the recording, because a second question would run another trace.
        self.save(cell, "txt", || {
            let evidence = self.evidence(cell).context("nothing is saved")?;
            evidence.judge(&pair.cluster.folder().join(image::TRACER), "text")
        })?;
        let (before, since) = calls.split_at(healthy.min(calls.len()));
        self.save(cell, "log", || {
            Ok(format!(
                "{}\n--- fault\n{}",
                before.join("\n"),
                since.join("\n")
            ))
        })?;
        let effect = effect(cell.share, since)?;
        outcome.details = format!("{}\n{effect}; the answer took {took:.1?}", outcome.details);
        Ok(outcome)
    }

    fn evidence(&self, cell: &Cell) -> Option<Evidence> {
        Some(Evidence(self.folder?.join(cell.name())))
    }

    /// Does not compute the content if there is no folder.
    fn save(
        &self,
        cell: &Cell,
        extension: &str,
        content: impl FnOnce() -> Result<String>,
    ) -> Result<()> {
        self.evidence(cell).map_or(Ok(()), |evidence| {
            evidence.save(extension, content()).map(drop)
        })
    }
}

/// Describes the calls since the fault. Fails unless they show the intended loss.
fn effect(share: Share, since: &[String]) -> Result<String> {
    let [ok, slow, failed] =
        ["ok", "slow", "failed"].map(|result| since.iter().filter(|call| *call == result).count());
    let is_as_intended = match share {
        // Require at least a quarter of the expected loss rate, so that a short wait for the CPU does not
        // count as the fault.
        Share::Fifth => ok > 0 && slow + failed >= BAD_CALLS.max(since.len() / 20),
        Share::All | Share::Large => {
            since
                .iter()
                .rev()
                .take_while(|call| *call == "failed")
                .count()
                >= BAD_CALLS
        }
    };
    let calls = format!("calls:  {ok} ok, {slow} slow, {failed} failed");
    ensure!(
        is_as_intended,
        "the client's log does not show the fault\n{calls}"
    );
    Ok(calls)
}
