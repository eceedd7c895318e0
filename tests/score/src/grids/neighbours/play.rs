//! Runs one wave: the early faults, the start of the agents, the late faults, and the questions.

use std::{
    panic::resume_unwind,
    path::Path,
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use cluster::{
    grade::{Grade, Outcome},
    layout::Family,
    lifeline,
    places::pair,
    scene::Scene,
};

use super::{
    agents,
    cell::{Cell, Kind, Onset},
    full_table::FullTable,
    trial::Trial,
};

/// After the early faults, the agents start once the clients have made this many calls, which takes 3 s.
const EARLY_CALLS: usize = 9;
/// The agents see this many good calls before a late fault, which takes 6 s.
const GOOD_CALLS: usize = 18;

pub struct Player<'a, 'cluster> {
    pub scene: &'a Scene<'cluster>,
    /// The time from the late faults to the questions.
    pub after: Duration,
    /// Where the evidence is saved.
    pub folder: &'a Path,
}

impl Player<'_, '_> {
    /// The outcome of each cell, by its name.
    pub fn play(&self, cells: &[Cell]) -> Result<Vec<(String, Outcome)>> {
        let (stopped, started) = thread::scope(|scope| {
            let stop = scope.spawn(|| agents::stop(self.scene.cluster));
            let started = each(cells, |cell| Trial::start(self.scene, *cell, self.folder));
            (
                stop.join().unwrap_or_else(|panic| resume_unwind(panic)),
                started,
            )
        });
        stopped?;
        let (mut trials, mut outcomes) = (Vec::new(), Vec::new());
        for (cell, trial) in cells.iter().zip(started) {
            match trial {
                Ok(trial) => trials.push(trial),
                Err(error) => {
                    outcomes.push((cell.name(), Outcome::without_verdict(Grade::NotRun, &error)));
                }
            }
        }
        thread::scope(|scope| {
            let mut working = Vec::new();
            for trial in &trials {
                let (sender, ended) = mpsc::channel::<()>();
                working.push(sender);
                scope.spawn(move || {
                    while ended.recv_timeout(Duration::from_secs(1))
                        == Err(RecvTimeoutError::Timeout)
                    {
                        trial.tick();
                    }
                });
            }
            self.inject_and_ask(&trials)
        })?;
        outcomes.extend(each(&trials, |trial| (trial.cell.name(), trial.end())));
        for cell in cells {
            pair::delete(self.scene, &cell.calls())?;
        }
        Ok(outcomes)
    }

    fn inject_and_ask(&self, trials: &[Trial]) -> Result<()> {
        let (early, late): (Vec<_>, Vec<_>) = trials
            .iter()
            .partition(|trial| trial.cell.onset == Onset::Before);
        let _early_table = self.inject(&early)?;
        each(&early, |trial| trial.wait_for_calls(EARLY_CALLS));
        agents::start(self.scene.cluster)?;
        each(&late, |trial| trial.wait_for_calls(GOOD_CALLS));
        let _late_table = self.inject(&late)?;
        // The age of the fault is a parameter of the measurement. An earlier question would start a trace.
        let injected = Instant::now();
        while injected.elapsed() < self.after {
            lifeline::check()?;
            thread::sleep(Duration::from_millis(200));
        }
        each(trials, |trial| trial.ask(self.scene));
        Ok(())
    }

    fn inject(&self, trials: &[&Trial]) -> Result<Option<FullTable<'_>>> {
        let mut families = vec![Family::V4, Family::V6];
        families.retain(|family| {
            let mut cells = trials.iter().map(|trial| trial.cell);
            cells.any(|cell| cell.kind == Kind::Full && cell.flow.family == *family)
        });
        let table = (!families.is_empty()).then(|| FullTable::fill(self.scene.cluster, &families));
        let table = table.transpose()?;
        each(trials, |trial| trial.inject());
        Ok(table)
    }
}

/// Works on all items at once.
fn each<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    thread::scope(|scope| {
        let threads: Vec<_> = items
            .iter()
            .map(|item| scope.spawn(|| work(item)))
            .collect();
        let results = threads.into_iter().map(thread::ScopedJoinHandle::join);
        results
            .map(|result| result.unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}
