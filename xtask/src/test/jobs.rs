//! Runs test programs, several at once, and adds up their results and times.

use std::{
    collections::BTreeMap,
    env,
    fmt::Write as _,
    path::PathBuf,
    process::Command,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};

use super::{
    load::Width,
    sandbox::Sandbox,
    stages::{Stages, clock},
    tally::Tally,
};
use crate::{arch::Arch, build, disk, e2e, sh};

/// A job that takes longer hangs.
const LIMIT: Duration = Duration::from_mins(15);
/// The same for the cluster, which has many tests and shares the CPUs with all others.
const CLUSTER_LIMIT: Duration = Duration::from_mins(30);
/// What `Job::file` returns for the cluster's jobs.
pub const CLUSTER: &str = "cluster";
/// How many of the slowest files are named.
const SLOWEST: usize = 10;

/// One run of a program that prints its results as libtest does.
#[derive(Clone, Debug)]
pub struct Job {
    /// `FILE::TEST`, or another name for a program with many tests.
    pub name: String,
    pub program: PathBuf,
    pub arguments: Vec<String>,
    /// The folder of its package.
    pub folder: PathBuf,
    pub is_sandboxed: bool,
    /// True if it gets a second try: see [`e2e::RUN_AGAIN`].
    pub may_run_again: bool,
}

/// How a job ended.
struct Ended {
    tally: Tally,
    took: Duration,
}

impl Job {
    /// The part of its name before the first `::`.
    fn file(&self) -> &str {
        self.name.split("::").next().unwrap_or_default()
    }

    /// Prints one line, and after a failure all that the program wrote.
    fn run(&self) -> Ended {
        let started = Instant::now();
        let log = logs().join(format!("{}.log", self.name.replace(['/', ' '], "-")));
        let result = self.run_into(&log);
        let took = started.elapsed();
        let output = disk::read(&log).unwrap_or_default();
        let output = String::from_utf8_lossy(&output);
        let mut tally = Tally::default();
        output.lines().for_each(|line| tally.read(line));
        let line = format!("{:>6.1} s  {}", took.as_secs_f64(), self.name);
        match result {
            Ok(cpu) if tally.open == 0 => {
                let cpu = cpu.map(|cpu| format!(" ({:.1} s of CPU)", cpu.as_secs_f64()));
                println!("ok     {line}{}", cpu.unwrap_or_default());
            }
            result => {
                let why = result.map_or_else(|why| format!("{why:#}"), |_| "no results".into());
                println!("FAILED {line}: {why}\n{output}");
                if tally.failures.is_empty() {
                    tally.failures.push(self.name.clone());
                }
                tally.failed = tally.failed.max(1);
                tally.read_reasons(&output);
            }
        }
        Ended { tally, took }
    }

    /// Returns the CPU time, where it is known.
    fn run_into(&self, log: &PathBuf) -> Result<Option<Duration>> {
        let log = disk::create(log)?;
        let sandbox = self.is_sandboxed.then(Sandbox::new).transpose()?;
        let mut command = match &sandbox {
            Some(sandbox) => sandbox.command(&self.program),
            None => Command::new(&self.program),
        };
        command
            .args(&self.arguments)
            .current_dir(&self.folder)
            // As `cargo test` sets it.
            .env("CARGO_MANIFEST_DIR", &self.folder)
            .env("TRACER_BIN", build::tested_binary(Arch::HOST))
            .env("KUBECTL_TRACER_BIN", build::tested_plugin())
            // The tests pack an image and render manifests with it.
            .env("TRACER_XTASK", env::current_exe()?)
            .envs(sh::FRUGAL_GO)
            .stdout(log.try_clone()?)
            .stderr(log);
        let limit = if self.file() == CLUSTER {
            CLUSTER_LIMIT
        } else {
            LIMIT
        };
        let status = sh::status_within(&mut command, limit)?;
        ensure!(status.success(), "{status}");
        Ok(sandbox.as_ref().and_then(Sandbox::cpu_time))
    }
}

/// The folder with the output of each job.
fn logs() -> PathBuf {
    sh::target().join("test-logs")
}

/// The results of all jobs so far.
#[derive(Default)]
pub struct Results(Mutex<Totals>);

#[derive(Default)]
struct Totals {
    /// Of the jobs that passed.
    tally: Tally,
    failed: Vec<(Job, Tally)>,
    /// By file.
    times: BTreeMap<String, Duration>,
}

impl Results {
    fn lock(&self) -> MutexGuard<'_, Totals> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs the jobs in their order. A job that fails does not stop the others; a stage that fails does.
    pub fn run(
        &self,
        jobs: impl IntoIterator<Item = Job, IntoIter: Send>,
        width: Width,
        stages: &Stages,
    ) -> Result<()> {
        disk::create_dir_all(logs())?;
        let (queue, running) = (Mutex::new(jobs.into_iter()), AtomicUsize::new(0));
        // The lock is held while a job waits, so that only one starts at a time.
        let next = || {
            let mut queue = queue.lock().unwrap_or_else(PoisonError::into_inner);
            let job = queue.next().filter(|_| !stages.has_failed())?;
            width.wait_for_capacity(|| running.load(Ordering::Relaxed));
            running.fetch_add(1, Ordering::Relaxed);
            Some(job)
        };
        let work = || {
            while let Some(job) = next() {
                let Ended { tally, took } = job.run();
                running.fetch_sub(1, Ordering::Relaxed);
                let mut totals = self.lock();
                *totals.times.entry(job.file().to_owned()).or_default() += took;
                if tally.failed == 0 {
                    totals.tally += tally;
                } else {
                    totals.failed.push((job, tally));
                }
            }
        };
        thread::scope(|scope| {
            for _ in 0..width.most {
                scope.spawn(work);
            }
        });
        ensure!(
            !stages.has_failed(),
            "stopped, because another stage failed"
        );
        Ok(())
    }

    /// True if only a few tests have failed, and all of them get a second try.
    pub fn may_run_again(&self) -> bool {
        let failed = &self.lock().failed;
        let tests: u64 = failed.iter().map(|(_, tally)| tally.failed).sum();
        (1..=e2e::RUN_AGAIN as u64).contains(&tests)
            && failed.iter().all(|(job, _)| job.may_run_again)
    }

    /// Runs the failed jobs once more, one at a time.
    pub fn run_again(&self) {
        let mut totals = self.lock();
        for (job, first) in std::mem::take(&mut totals.failed) {
            let mut again = job.clone();
            // Only the scenes that failed, if all have run.
            let is_narrowed = job.file() == CLUSTER
                && first.open == 0
                && first
                    .failures
                    .iter()
                    .all(|name| job.arguments[1..].contains(name));
            if is_narrowed {
                again.arguments.splice(1.., first.failures.clone());
            }
            let mut tally = again.run().tally;
            if is_narrowed {
                tally.passed += first.passed;
                tally.skipped.extend(first.skipped);
            }
            if tally.failed == 0 {
                tally.flaky = first.failures;
                tally.reasons = first.reasons;
                totals.tally += tally;
            } else {
                totals.failed.push((job, tally));
            }
        }
    }

    /// Notes a test that was not run.
    pub fn skip(&self, name: &str, reason: &str) {
        self.lock()
            .tally
            .skipped
            .insert(format!("{name}: {reason}"));
    }

    /// Adds tests that needed their second try in a virtual machine to the summary.
    pub fn note_flaky(&self, names: Vec<String>) {
        self.lock().tally.flaky.extend(names);
    }

    /// Of all jobs.
    pub fn tally(&self) -> Tally {
        let totals = self.lock();
        let mut all = totals.tally.clone();
        for (_, tally) in &totals.failed {
            all += tally.clone();
        }
        all
    }

    /// A line for each of the files whose tests took longest together.
    pub fn slowest(&self) -> String {
        let totals = self.lock();
        let mut files: Vec<_> = totals.times.iter().collect();
        files.sort_by(|a, b| b.1.cmp(a.1));
        let mut text = String::new();
        for (file, took) in files.into_iter().take(SLOWEST) {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "  {:>20}  {file}", clock(*took));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(name: &str, script: &str) -> Job {
        Job {
            name: format!("jobs::{name}"),
            program: "sh".into(),
            arguments: vec!["-c".into(), script.into()],
            folder: sh::root(),
            is_sandboxed: false,
            may_run_again: true,
        }
    }

    const PASSES: &str = "echo running 1 test; echo 'test result: ok. 1 passed; 0 failed;'";

    #[test]
    fn a_job_fails_by_its_exit_code_or_if_it_ends_without_results() {
        let jobs = [
            job("passes", PASSES),
            job("exits", "exit 3"),
            job("ends_early", "echo running 1 test"),
        ];
        let results = Results::default();
        results.run(jobs, Width::ONE, &Stages::new()).unwrap();
        let tally = results.tally();
        assert_eq!((tally.passed, tally.failed), (1, 2));
        assert_eq!(tally.failures, ["jobs::exits", "jobs::ends_early"]);
    }

    #[test]
    fn a_job_that_passes_the_second_time_is_flaky() {
        let mark = env::temp_dir().join(format!("xtask-flaky-{}", std::process::id()));
        let script = format!(
            "rm {0} || {{ touch {0}; exit 1; }}; {PASSES}",
            mark.display()
        );
        let results = Results::default();
        results
            .run([job("flaky", &script)], Width::ONE, &Stages::new())
            .unwrap();
        assert!(results.may_run_again());
        results.run_again();
        let tally = results.tally();
        assert_eq!((tally.passed, tally.failed), (1, 0));
        assert!(tally.to_string().contains("FLAKY   jobs::flaky:"));
    }
}
