//! Plays the scenes in their stages, and prints the results as `cargo test` does.

use std::{
    panic::{self, AssertUnwindSafe},
    thread,
    time::Instant,
};

use anyhow::{Result, anyhow, ensure};
use xtask::sh;

use super::{
    lab::Cluster,
    lifeline,
    scene::{Scene, Skipped},
    scenes::{Entry, Stage},
    turns::{Turn, Turns},
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Passed,
    Failed,
    Skipped,
}

/// The results so far.
pub struct Tally {
    started: Instant,
    filtered_out: usize,
    outcomes: Vec<(&'static str, Outcome)>,
}

impl Tally {
    pub fn new(filtered_out: usize) -> Self {
        Self {
            started: Instant::now(),
            filtered_out,
            outcomes: Vec::new(),
        }
    }

    pub fn skip_all(&mut self, entries: &[&Entry], reason: &str) {
        for entry in entries {
            self.outcomes.push((entry.name, skip(entry, reason)));
        }
    }

    /// Counts the scenes without a result as failed, because the cluster itself has failed.
    pub fn fail_the_rest(&mut self, entries: &[&Entry]) {
        for entry in entries {
            if self.outcomes.iter().all(|(name, _)| *name != entry.name) {
                self.outcomes.push((entry.name, fail(entry)));
            }
        }
    }

    /// Prints the summary line. Fails if any scene has failed.
    pub fn finish(self) -> Result<()> {
        let failed = self.count(Outcome::Failed);
        println!(
            "test result: {}. {} passed; {failed} failed; {} ignored; 0 measured; {} filtered out; finished in {:.2}s",
            if failed == 0 { "ok" } else { "FAILED" },
            self.count(Outcome::Passed),
            self.count(Outcome::Skipped),
            self.filtered_out,
            self.started.elapsed().as_secs_f64()
        );
        ensure!(failed == 0, "{failed} of the cluster's scenes failed");
        Ok(())
    }

    fn count(&self, wanted: Outcome) -> usize {
        self.outcomes
            .iter()
            .filter(|(_, outcome)| *outcome == wanted)
            .count()
    }
}

/// With `keep`, the objects of the scenes stay.
pub fn play(cluster: &Cluster, entries: &[&Entry], keep: bool, tally: &mut Tally) {
    let mut entries = entries.to_vec();
    entries.sort_by_key(|entry| entry.stage);
    let together = |a: &&Entry, b: &&Entry| {
        a.stage == b.stage && matches!(a.stage, Stage::Shared | Stage::Faulty)
    };
    for group in entries.chunk_by(together) {
        if lifeline::check().is_err() {
            return;
        }
        let turns = &Turns::new(group.len());
        thread::scope(|scope| {
            let spawn = |(number, entry): (usize, &&'_ Entry)| {
                let entry = **entry;
                let play = move || play_one(cluster, &entry, turns.start(number), keep);
                (entry.name, scope.spawn(play))
            };
            let threads: Vec<_> = group.iter().enumerate().map(spawn).collect();
            for (name, thread) in threads {
                tally
                    .outcomes
                    .push((name, thread.join().unwrap_or(Outcome::Failed)));
            }
        });
    }
    if tally.count(Outcome::Failed) > 0 && lifeline::check().is_ok() {
        eprint!("{}", cluster.logs());
    }
}

fn play_one(cluster: &Cluster, entry: &Entry, turn: Turn<'_>, keep: bool) -> Outcome {
    let started = Instant::now();
    let scene = Scene::new(cluster, entry.name, turn);
    let play = || scene.create_namespace().and_then(|()| (entry.play)(&scene));
    let play = || {
        panic::catch_unwind(AssertUnwindSafe(play)).unwrap_or_else(|_| Err(anyhow!("it panicked")))
    };
    let mut played = if entry.stage == Stage::Quiet {
        cluster.with_priority(play)
    } else {
        play()
    };
    if !keep {
        played = played.and(scene.delete_namespace());
        if entry.stage == Stage::Quiet {
            // Wait until the pods are gone, because the next scene may also read the totals of a node.
            played = played.and(scene.wait_until_empty());
        }
    }
    let name = entry.test_name();
    sh::step(format!("{name} took {:.1?}", started.elapsed()));
    let Err(error) = played else {
        println!("test {name} ... ok");
        return Outcome::Passed;
    };
    if let Some(Skipped(reason)) = error.downcast_ref() {
        return skip(entry, reason);
    }
    sh::step(format!(
        "{name}: {:#}",
        lifeline::check().err().unwrap_or(error)
    ));
    fail(entry)
}

fn skip(entry: &Entry, reason: &str) -> Outcome {
    println!("SKIPPED {}: {reason}", entry.test_name());
    Outcome::Skipped
}

fn fail(entry: &Entry) -> Outcome {
    println!("test {} ... FAILED", entry.test_name());
    Outcome::Failed
}
