//! Grades a cell by its saved files.

use anyhow::{Context as _, Result, ensure};
use cluster::{
    evidence::Evidence,
    grade::{Grade, Outcome},
};

use super::{cell::Kind, grade::outcome, truth::Truth};

/// Separates the calls before and after the fault in the log.
pub const MARK: &str = "--- fault";
/// At least this many calls must show the effect.
const CALLS: usize = 5;

/// Grades a verdict's JSON against the saved truth. The saved log must show the fault.
pub fn grade(evidence: &Evidence, verdict: impl FnOnce() -> Result<String>) -> Outcome {
    let graded = || {
        let truth: Truth = serde_json::from_str(&evidence.read("truth")?)?;
        let calls = effect(truth.kind, &evidence.read("log")?)?;
        let verdict = verdict().and_then(|json| serde_json::from_str(&json).context(json));
        let mut outcome = match verdict {
            Ok(verdict) => outcome(&verdict, &truth),
            Err(error) if truth.kind.is_healthy() => return Err(error),
            Err(error) => Outcome::without_verdict(Grade::Silent, &error),
        };
        outcome.details = format!("{}\n{calls}", outcome.details);
        Ok(outcome)
    };
    graded().unwrap_or_else(|error| Outcome::without_verdict(Grade::NotRun, &error))
}

/// Describes the calls since the fault. Fails unless they show the intended effect.
fn effect(kind: Kind, log: &str) -> Result<String> {
    let since: Vec<&str> = log.lines().skip_while(|line| *line != MARK).collect();
    let [ok, slow, failed] =
        ["ok", "slow", "failed"].map(|result| since.iter().filter(|call| **call == result).count());
    let is_as_intended = match kind {
        _ if kind.is_healthy() => failed == 0 && ok >= CALLS,
        // The entry is right from time to time.
        Kind::Contested | Kind::Full => slow + failed >= CALLS.max(since.len() / 3),
        _ => since.ends_with(&["failed"; CALLS]),
    };
    let calls = format!("calls:  {ok} ok, {slow} slow, {failed} failed");
    ensure!(
        is_as_intended,
        "the client's log does not show the intended effect\n{calls}"
    );
    Ok(calls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_must_show_the_intended_effect() {
        let log = |calls: &str| format!("ok\n{MARK}\n{}", calls.repeat(6));
        assert!(effect(Kind::Stale, &log("failed\n")).is_ok());
        assert!(effect(Kind::Stale, &log("failed\nok\n")).is_err());
        assert!(effect(Kind::Contested, &log("failed\nok\n")).is_ok());
        assert!(effect(Kind::Moved, &log("failed\nok\n")).is_err());
        assert!(effect(Kind::Moved, &log("ok\n")).is_ok());
    }
}
