//! Results of tests, as libtest prints them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::AddAssign,
};

/// So many characters of a failure's message are repeated at the end of a run.
const REASON_LENGTH: usize = 700;

/// Results of tests, from the lines that each test binary prints.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub passed: u64,
    pub failed: u64,
    pub ignored: u64,
    /// Names of those that failed.
    pub failures: Vec<String>,
    /// Names of those that failed at first, and passed when they were run again.
    pub flaky: Vec<String>,
    /// The start of each failure's message, by the test's name. CI systems often keep only the end of a log.
    pub reasons: BTreeMap<String, String>,
    /// Tests that could not check all that they are for, each as `NAME: REASON`.
    pub skipped: BTreeSet<String>,
    /// Test binaries that began, less those that reported results: one that crashed reports none.
    pub open: u64,
    /// Within a list of failures.
    listing: bool,
}

impl Tally {
    /// Reads a line: of `test result: ok. 3 passed; 0 failed; 1 ignored; …` the figures, of the list
    /// under `failures:` the names, and each line `SKIPPED NAME: REASON`; any other line counts nothing.
    pub fn read(&mut self, line: &str) {
        if line.starts_with("running ") && line.contains(" test") {
            self.open += 1;
        } else if let Some(skipped) = line.strip_prefix("SKIPPED ") {
            self.skipped.insert(skipped.to_owned());
        } else if let Some(name) = line
            .strip_prefix("test ")
            .and_then(|of| of.strip_suffix(" ... FAILED"))
        {
            // The cluster prints no list at its end.
            self.failures
                .extend(name.starts_with("cluster::").then(|| name.to_owned()));
        } else if let Some(results) = line.strip_prefix("test result: ") {
            self.open -= u64::from(self.open > 0);
            let words: Vec<&str> = results.split_whitespace().collect();
            for pair in words.windows(2) {
                let count: u64 = pair[0].parse().unwrap_or(0);
                match pair[1] {
                    "passed;" => self.passed += count,
                    "failed;" => self.failed += count,
                    "ignored;" => self.ignored += count,
                    _ => {}
                }
            }
        }
        // There are two such lists: what the tests wrote, and the names.
        if self.listing
            && let Some(name) = line.strip_prefix("    ")
            && is_name(name)
        {
            self.failures.push(name.to_owned());
        } else if !line.is_empty() || !self.listing {
            self.listing = line == "failures:";
        }
    }

    /// Finds the message of each failure in the whole output: a panic, or the error of a cluster's scene.
    pub fn read_reasons(&mut self, output: &str) {
        for name in &self.failures {
            let starts = [format!("thread '{name}' "), format!("xtask: {name}: ")];
            let Some((_, rest)) = starts.iter().find_map(|start| output.split_once(start)) else {
                continue;
            };
            let ends = [
                "stack backtrace:",
                "note: run with",
                "failures:",
                "test ",
                "---- ",
            ];
            let lines = rest
                .lines()
                .take_while(|line| !ends.iter().any(|end| line.starts_with(end)));
            let words: Vec<&str> = lines.flat_map(str::split_whitespace).collect();
            self.reasons.insert(
                name.clone(),
                words.join(" ").chars().take(REASON_LENGTH).collect(),
            );
        }
    }

    fn write_reason(&self, f: &mut fmt::Formatter<'_>, name: &str) -> fmt::Result {
        let reason = self.reasons.get(name);
        reason.map_or(Ok(()), |reason| writeln!(f, "          {reason}"))
    }
}

/// A path of Rust, and not a line of a message or of a backtrace.
fn is_name(text: &str) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b':'))
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.ignored += other.ignored;
        self.failures.extend(other.failures);
        self.flaky.extend(other.flaky);
        self.reasons.extend(other.reasons);
        self.skipped.extend(other.skipped);
        self.open += other.open;
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for skipped in &self.skipped {
            writeln!(f, "  SKIPPED {skipped}")?;
        }
        for name in &self.flaky {
            writeln!(f, "  FLAKY   {name}: failed, and passed when run again")?;
            self.write_reason(f, name)?;
        }
        for name in &self.failures {
            writeln!(f, "  FAILED  {name}")?;
            self.write_reason(f, name)?;
        }
        if self.ignored > 0 {
            writeln!(f, "  {} ignored: they run by hand only", self.ignored)?;
        }
        write!(
            f,
            "tests: {} passed, {} failed, {} skipped",
            self.passed,
            self.failed,
            self.skipped.len()
        )?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(output: &str) -> Tally {
        let mut tally = Tally::default();
        output.lines().for_each(|line| tally.read(line));
        tally
    }

    const TWO_FILES: &str = "
running 4 tests
test a::b ... FAILED
test result: ok. 3 passed; 0 failed; 1 ignored; 0 measured; 2 filtered out; finished in 0.00s

failures:

---- a::b stdout ----

thread 'a::b' panicked at tests/tests/x.rs:1:1:
after 5s: node 117, peers 117
stack backtrace:
    0
   1: core::panicking::panic_fmt

failures:
    a::b
    c

test result: FAILED. 2 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.00s
    d
";

    #[test]
    fn results_are_added_up_and_failures_named() {
        let tally = tally(TWO_FILES);
        assert_eq!((tally.passed, tally.failed, tally.ignored), (5, 2, 1));
        assert_eq!(tally.failures, ["a::b", "c"]);
        assert_eq!(tally.open, 0);
    }

    #[test]
    fn the_summary_repeats_why_each_test_failed() {
        let output = format!(
            "{TWO_FILES}xtask: cluster::e: timed out: [\n  1\n]\ntest cluster::e ... FAILED\n"
        );
        let mut tally = tally(&output);
        tally.read_reasons(&output);
        let shown = tally.to_string();
        assert_eq!(
            shown.lines().map(str::trim).take(5).collect::<Vec<_>>(),
            [
                "FAILED  a::b",
                "panicked at tests/tests/x.rs:1:1: after 5s: node 117, peers 117",
                "FAILED  c",
                "FAILED  cluster::e",
                "timed out: [ 1 ]",
            ]
        );
    }

    #[test]
    fn a_binary_that_crashes_stays_open() {
        let crashed = "running 1 test\ntest x ... ok\ntest result: ok. 1 passed;\n\nrunning 2 tests\ntest y ... ";
        assert_eq!(tally(crashed).open, 1);
    }

    #[test]
    fn skipped_tests_are_counted_and_named() {
        let shown =
            tally("test a ... \nSKIPPED a: no netem\nok\ntest result: ok. 1 passed;").to_string();
        assert_eq!(
            shown,
            "  SKIPPED a: no netem\ntests: 1 passed, 0 failed, 1 skipped"
        );
    }
}
