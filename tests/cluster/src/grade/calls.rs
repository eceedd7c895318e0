//! Checks that a fault had its effect. A client logs `ok`, `slow` or `failed` for each call that has ended.

use anyhow::{Result, ensure};

/// Separates the calls before and after the fault in a saved log.
const MARK: &str = "--- fault";
/// At least this many calls must show the effect.
const ENOUGH: usize = 5;

/// What a fault is meant to do to the calls.
#[derive(Clone, Copy)]
pub enum Effect {
    /// A fifth of the packets is lost.
    RandomLoss,
    Outage,
}

impl Effect {
    /// Describes the calls since the fault, in a log from [`marked`]. Fails unless they show this effect.
    pub fn check(self, log: &str) -> Result<String> {
        let since: Vec<&str> = log
            .lines()
            .skip_while(|line| *line != MARK)
            .skip(1)
            .collect();
        let [ok, slow, failed] = ["ok", "slow", "failed"]
            .map(|result| since.iter().filter(|call| **call == result).count());
        let is_as_intended = match self {
            // Require at least a quarter of the expected loss rate, so that a short wait for the CPU does not
            // count as the fault.
            Self::RandomLoss => ok > 0 && slow + failed >= ENOUGH.max(since.len() / 20),
            Self::Outage => since.ends_with(&["failed"; ENOUGH]),
        };
        let calls = format!("calls:  {ok} ok, {slow} slow, {failed} failed");
        ensure!(
            is_as_intended,
            "the client's log does not show the intended effect\n{calls}"
        );
        Ok(calls)
    }
}

/// The log of these calls, with a mark after those that ended before the fault.
pub fn marked(mut calls: Vec<String>, before: usize) -> String {
    calls.insert(before.min(calls.len()), MARK.to_owned());
    calls.join("\n")
}
