//! Plays the scenes in their stages.

use std::{
    panic::{self, AssertUnwindSafe},
    time::Instant,
};

use anyhow::{Result, anyhow, ensure};
use xtask::sh;

use super::{
    lab::Cluster,
    lifeline,
    scene::{Scene, Skipped},
    scenes::{Entry, Stage},
    turns::side_by_side,
};

/// Fails if a scene has failed, but only after all have run. With `keep`, their objects stay.
pub fn play(cluster: &Cluster, entries: &[&Entry], keep: bool) -> Result<()> {
    let together = |a: &&Entry, b: &&Entry| a.stage == b.stage && a.stage != Stage::Alone;
    let mut groups = entries.chunk_by(together).peekable();
    let mut failed = Vec::new();
    while let Some(group) = groups.next() {
        let cleans_up = !keep && groups.peek().is_some();
        let play = |entry: &&Entry| (!passes(cluster, entry, cleans_up)).then_some(entry.name);
        failed.extend(side_by_side(group, group.len(), play).into_iter().flatten());
        lifeline::check()?;
    }
    if !failed.is_empty() {
        eprint!("{}", cluster.logs());
    }
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}

/// Plays one scene and prints its result. A skipped scene passes.
fn passes(cluster: &Cluster, entry: &Entry, cleans_up: bool) -> bool {
    let (name, started) = (entry.name, Instant::now());
    let played = Scene::create(cluster, name).and_then(|scene| {
        let played = panic::catch_unwind(AssertUnwindSafe(|| (entry.play)(&scene)));
        let played = played.unwrap_or_else(|_| Err(anyhow!("it panicked")));
        if !cleans_up {
            return played;
        }
        let deleted = scene.delete_namespace();
        played.and(deleted.and_then(|()| scene.wait_until_empty()))
    });
    let took = started.elapsed();
    let Err(error) = played else {
        println!("ok {name} ({took:.0?})");
        return true;
    };
    if let Some(Skipped(reason)) = error.downcast_ref() {
        skip(entry, reason);
        return true;
    }
    // An interruption explains any other error.
    let error = lifeline::check().err().unwrap_or(error);
    sh::step(format!("{name}: {error:#}"));
    println!("FAILED {name} ({took:.0?})");
    false
}

pub fn skip(entry: &Entry, reason: &str) {
    println!("SKIPPED {}: {reason}", entry.name);
}
