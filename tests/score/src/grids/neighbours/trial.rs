//! One cell while it runs.

use std::{
    path::Path,
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
};

use anyhow::{Result, ensure};
use cluster::{
    evidence::Evidence,
    grade::{Grade, Outcome},
    image,
    places::{
        pair::{self, Pair},
        path::End,
    },
    scene::Scene,
    wait,
};

use super::{
    cell::{Cell, Kind},
    entry::Entry,
    evidence::{MARK, grade},
    fault,
    script::Script,
    truth::Truth,
};

pub struct Trial<'a> {
    pub cell: Cell,
    pair: Pair<'a>,
    script: Script,
    evidence: Evidence,
    /// The number of calls before the fault. It is set when the injection has ended, even with an error.
    injected: OnceLock<usize>,
    seconds: AtomicUsize,
    /// The first error. If there is one, the cell is graded `not run`.
    error: OnceLock<anyhow::Error>,
}

impl<'a> Trial<'a> {
    /// Returns when the calls work.
    pub fn start(scene: &Scene<'a>, cell: Cell, folder: &Path) -> Result<Self> {
        let pair = Pair::start(scene, &cell.calls())?;
        let entry = Entry::find(&pair, &cell)?;
        let script = fault::script(&pair, &cell, &entry)?;
        let evidence = Evidence(folder.join(cell.name()));
        let truth = serde_json::to_string_pretty(&Truth::of(&cell, &entry, &script))?;
        evidence.save("truth", Ok(truth))?;
        Ok(Self {
            cell,
            pair,
            script,
            evidence,
            injected: OnceLock::new(),
            seconds: AtomicUsize::new(0),
            error: OnceLock::new(),
        })
    }

    /// Runs a step, unless an earlier one has failed.
    fn attempt(&self, step: impl FnOnce() -> Result<()>) {
        if self.error.get().is_none()
            && let Err(error) = step()
        {
            self.error.get_or_init(|| error);
        }
    }

    /// Waits until `count` more calls have ended.
    pub fn wait_for_calls(&self, count: usize) {
        self.attempt(|| {
            let wanted = self.pair.calls()?.len() + count;
            wait::until("the client has called", || {
                ensure!(self.pair.calls()?.len() >= wanted, "too few calls");
                Ok(())
            })
        });
    }

    pub fn inject(&self) {
        self.attempt(|| {
            let calls = self.pair.calls()?;
            let works = calls.last().is_some_and(|call| call != "failed");
            // A full table may hit the calls before this cell's entry is deleted.
            ensure!(
                works || self.cell.kind == Kind::Full,
                "the calls failed before the fault"
            );
            let started = self.script.start(&self.pair);
            self.injected.get_or_init(|| calls.len());
            started
        });
    }

    /// Must be called once a second.
    pub fn tick(&self) {
        if self.injected.get().is_some() {
            let second = self.seconds.fetch_add(1, Ordering::Relaxed);
            self.attempt(|| self.script.tick(&self.pair, second));
        }
    }

    /// Asks tracer, and saves the evidence.
    pub fn ask(&self, scene: &Scene) {
        let subject = format!(
            "deploy/{}",
            pair::deployment(&self.cell.calls(), End::Client)
        );
        let ask =
            |words: &[&str]| scene.ask(&[words, &[&subject, "-n", &scene.namespace]].concat());
        self.attempt(|| {
            let evidence = &self.evidence;
            evidence.save("json", ask(&["why", "-o", "json"]))?;
            let mut calls = self.pair.calls()?;
            let healthy = self
                .injected
                .get()
                .map_or(0, |count| calls.len().min(*count));
            calls.insert(healthy, MARK.to_owned());
            evidence.save("log", Ok(calls.join("\n")))?;
            evidence.save("recording", ask(&["record"]))?;
            let tracer = scene.cluster.folder().join(image::TRACER);
            evidence
                .save("txt", evidence.judge(&tracer, "text"))
                .map(drop)
        });
    }

    /// Removes the fault, and grades the verdict.
    pub fn end(&self) -> Outcome {
        let removed = self
            .injected
            .get()
            .map_or(Ok(()), |_| self.script.end(&self.pair));
        self.attempt(|| removed);
        match self.error.get() {
            Some(error) => Outcome::without_verdict(Grade::NotRun, error),
            None => grade(&self.evidence, || self.evidence.read("json")),
        }
    }
}
