//! The stages of a test run, and how long each took. Two may run at the same time.

use std::{
    fs,
    process::Command,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};

use crate::sh;

pub struct Stages {
    started: Instant,
    ended: Mutex<Vec<Stage>>,
    has_failed: AtomicBool,
}

struct Stage {
    name: &'static str,
    /// Since the start of the run.
    began: Duration,
    took: Duration,
    is_ok: bool,
}

impl Stages {
    pub fn new() -> Self {
        Self {
            started: Instant::now(),
            ended: Mutex::default(),
            has_failed: AtomicBool::new(false),
        }
    }

    /// Runs a stage, unless another has failed.
    pub fn run<T>(&self, name: &'static str, stage: impl FnOnce() -> Result<T>) -> Result<T> {
        ensure!(!self.has_failed(), "stage `{name}` was not run");
        sh::step(format!("== {name}"));
        let began = self.started.elapsed();
        let result = stage();
        self.has_failed.fetch_or(result.is_err(), Ordering::Relaxed);
        let mut ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        ended.push(Stage {
            name,
            began,
            took: self.started.elapsed().saturating_sub(began),
            is_ok: result.is_ok(),
        });
        result.with_context(|| format!("stage `{name}` failed"))
    }

    /// True once a stage has failed.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    pub fn print(&self) {
        let mut ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        ended.sort_by_key(|stage| stage.began);
        eprintln!("\n           from   took  stage");
        for stage in ended.iter() {
            let result = if stage.is_ok { "ok" } else { "FAILED" };
            let (began, took) = (clock(stage.began), clock(stage.took));
            eprintln!("  {result:<6} {began:>6} {took:>6}  {}", stage.name);
        }
        eprintln!("  {:>20}  in all", clock(self.started.elapsed()));
    }
}

/// Minutes and seconds, as in `4:07`.
pub fn clock(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}

/// Does both at the same time, and fails if one does.
pub fn beside<A, B: Send>(
    first: impl FnOnce() -> Result<A>,
    second: impl FnOnce() -> Result<B> + Send,
) -> Result<(A, B)> {
    thread::scope(|scope| {
        let second = scope.spawn(second);
        let first = first();
        let second = second.join().ok().context("a stage panicked")?;
        match (first, second) {
            (Err(first), Err(second)) => Err(first.context(format!("{second:#}"))),
            (first, second) => Ok((first?, second?)),
        }
    })
}

/// Lets this thread, and all that it starts, run only while a CPU has nothing else to do (`SCHED_IDLE`).
pub fn use_idle_time_only() -> Result<()> {
    let link = fs::read_link("/proc/thread-self").context("failed to read /proc")?;
    let thread = link.file_name().unwrap_or_default();
    sh::quietly(
        Command::new("chrt")
            .args(["--idle", "--pid", "0"])
            .arg(thread),
    )
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    #[test]
    fn no_stage_begins_after_one_has_failed() {
        let stages = Stages::new();
        let failed = stages.run("first", || -> Result<()> { bail!("no") });
        assert_eq!(
            format!("{:#}", failed.unwrap_err()),
            "stage `first` failed: no"
        );
        let next = stages.run("second", || Ok(()));
        assert_eq!(next.unwrap_err().to_string(), "stage `second` was not run");
    }

    #[test]
    fn both_errors_of_two_stages_are_shown() {
        let both = beside::<(), ()>(|| bail!("one"), || bail!("two"));
        assert_eq!(format!("{:#}", both.unwrap_err()), "two: one");
    }
}
