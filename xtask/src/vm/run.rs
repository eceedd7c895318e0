//! Runs the end-to-end tests on several kernels, and reports how each run went.

use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, bail, ensure};

use super::{
    accel,
    guest::{self, PATIENCE, patience},
    kernel::Kernel,
    layer::Layers,
    machine::{self, Accel},
    plan::{BOOT, Plan},
    results::{self, Outcome, Results},
    suite::{self, Tests},
    verified,
};
use crate::{disk, e2e::Suite, sh};

/// A machine without output for this long hangs. Emulated, an agent's start takes half a minute,
/// and a test may make four.
const SILENCE: Duration = Duration::from_mins(5);

/// Runs the tests, on two machines at a time.
pub fn on(kernels: &[Kernel], tests: Tests<'_>, tested: &Path, layers: &Layers) -> Result<()> {
    let suite = suite::pick(tests, layers)?;
    let mut plans = Vec::new();
    for (place, kernel) in kernels.iter().enumerate() {
        let suite = suite.only(|test| tests.runs_on(test, place, kernels.len()));
        let folder = sh::target().join("vm").join(&kernel.release);
        let with_slow = matches!(tests, Tests::Named(_));
        let script = guest::of_tests(layers.arch, &suite, with_slow, tested)?;
        let plan = Plan::prepare(kernel.clone(), folder, &script, layers)?;
        plans.push((plan, suite));
    }
    let Some((first, _)) = plans.first() else {
        bail!("no kernel is named");
    };
    let accel = accel::find(&first.kernel, &first.initrd(), layers)?;
    let mut reports = Vec::new();
    // The tests of one are one after the other, so each has need of little more than a processor.
    let together = thread::available_parallelism()
        .map_or(1, usize::from)
        .min(2);
    for plans in plans.chunks(together) {
        thread::scope(|scope| {
            let running: Vec<_> = plans
                .iter()
                .map(|(plan, suite)| scope.spawn(|| plan.boot(accel, suite, layers)))
                .collect();
            for ((plan, _), thread) in plans.iter().zip(running) {
                let report = thread
                    .join()
                    .unwrap_or_else(|_| Err(anyhow!("its thread panicked")));
                reports.push((plan, report));
            }
        });
    }
    if verified::is_renewed() {
        let reports = reports
            .iter()
            .filter_map(|(_, report)| report.as_ref().ok());
        let finished = reports.filter(|report| report.results.finished);
        verified::renew(finished.map(|report| report.results.verified.as_str()))?;
    }
    let mut failed = Vec::new();
    for (plan, report) in &reports {
        eprintln!("\n{}", plan.kernel);
        let sound = match report {
            Ok(report) => report.print(),
            Err(error) => {
                eprintln!("  {error:#}");
                false
            }
        };
        if !sound {
            failed.push(format!(
                "{} (its logs: {})",
                plan.kernel,
                plan.folder.display()
            ));
        }
    }
    ensure!(failed.is_empty(), "failed on {}", failed.join(", "));
    Ok(())
}

/// How it went.
struct Report {
    results: Results,
    took: Duration,
    /// Why it was ended before its end.
    cut: Option<String>,
    console: String,
}

impl Plan {
    fn boot(&self, accel: Accel, suite: &Suite, layers: &Layers) -> Result<Report> {
        let mut qemu = self.machine(accel, layers)?;
        sh::step(format!("booting {} ({accel:?})", self.kernel));
        let expected = suite.files.iter().flat_map(|(file, tests)| {
            let tests = tests.iter();
            tests.map(|test| (file.clone(), test.clone()))
        });
        let mut results = Results::expecting(expected);
        let start = Instant::now();
        let mut machine = machine::start(&mut qemu)?;
        let silence = SILENCE * patience()?.div_ceil(PATIENCE);
        let mut boots = 1;
        let mut said = String::new();
        let mut line = String::new();
        let cut = loop {
            let limit = if said.is_empty() {
                BOOT * layers.cpus.div_ceil(8)
            } else {
                silence
            };
            match machine.more(limit) {
                // On a busy host an emulated machine may find its timers broken.
                Err(error) if said.is_empty() && boots == 1 => {
                    sh::step(format!("{}: {error}; booting once more", self.kernel));
                    boots += 1;
                    drop(machine);
                    machine = machine::start(&mut qemu)?;
                }
                Ok(Some(text)) => {
                    said += &text;
                    line += &text;
                    while let Some((whole, rest)) = line.split_once('\n') {
                        eprintln!("{:10.10}| {whole}", self.kernel.release);
                        results.line(whole);
                        line = rest.to_owned();
                    }
                }
                Ok(None) => break machine.failure()?,
                Err(error) => break Some(error.to_string()),
            }
        };
        drop(machine);
        results.line(&line);
        disk::write(self.folder.join("tests.log"), &said)?;
        Ok(Report {
            results,
            took: start.elapsed(),
            cut,
            console: machine::said(&self.console())?,
        })
    }
}

impl Report {
    /// Results by name; whether all is well.
    fn print(&self) -> bool {
        let results = &self.results;
        for (_, test, outcome) in &results.tests {
            eprintln!("  {:11} {test}", outcome.to_string());
        }
        for skip in &results.skipped {
            eprintln!("  {:11} {skip}", "SKIPPED");
        }
        let passed = results.count(Outcome::Passed);
        eprintln!(
            "  {passed} of {} passed in {:.0} s; skipped checks: {}",
            results.tests.len(),
            self.took.as_secs_f64(),
            results.skipped.len()
        );
        let complaints = results::complaints(&self.console);
        for complaint in &complaints {
            eprintln!("  the kernel said: {complaint}");
        }
        let faults = results.faults();
        for fault in &faults {
            eprintln!("  {fault}");
        }
        if let Some(why) = &self.cut {
            eprintln!("  ended by force: {why}");
        }
        if let Some(test) = results.running() {
            eprintln!("  it was in {test}");
        }
        if !results.finished {
            eprintln!("  it did not come to its end; the console's last lines:");
            let lines: Vec<&str> = self.console.lines().collect();
            for line in &lines[lines.len().saturating_sub(40)..] {
                eprintln!("    {line}");
            }
        }
        let ignored = results.count(Outcome::Ignored);
        // Where none ran, nothing is proven.
        passed > 0
            && passed + ignored == results.tests.len()
            && results.finished
            && faults.is_empty()
            && complaints.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(tests: &[(&str, &str)], said: &str) -> Report {
        let own = |(file, test): &(&str, &str)| ((*file).to_owned(), (*test).to_owned());
        let mut results = Results::expecting(tests.iter().map(own));
        for line in said.lines() {
            results.line(line);
        }
        Report {
            results,
            took: Duration::ZERO,
            cut: None,
            console: String::new(),
        }
    }

    #[test]
    fn run_without_tests_or_with_a_crash_fails() {
        assert!(!report(&[], "tracer-vm: end").print());
        let said = |exit| {
            format!("tracer-vm: file gc\ntest a ... ok\ntracer-vm: exit {exit}\ntracer-vm: end")
        };
        assert!(report(&[("gc", "a")], &said(0)).print());
        assert!(!report(&[("gc", "a")], &said(139)).print());
    }
}
