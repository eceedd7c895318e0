//! Checks that the clients' calls really work.
//!
//! A habit is one kind of call that a client repeats. After each call, the client logs the totals of that habit:
//! `calls HABIT SUCCESSES FAILURES LAST_ERROR`. Habits that depend on the Deployment `web` have names that begin with `web`.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use xtask::sh;

use super::{clients::CLIENTS, pods::Pods};

/// How many calls to `web` all clients together may lose in one rollout and scale-down.
const LOST_IN_A_ROLLOUT: u64 = 4;

#[derive(Debug, Default, PartialEq, Eq)]
struct Totals {
    successes: u64,
    failures: u64,
    last_error: String,
}

/// The totals at the last check, by client and habit.
#[derive(Default)]
pub struct Calls(BTreeMap<(&'static str, String), Totals>);

impl Calls {
    /// Waits until each habit has succeeded since the last check. Fails if calls were lost, except a few to `web`.
    pub fn check_round(&mut self, pods: &Pods) -> Result<()> {
        let mut now = Self::default();
        let progress = pods.wait("each kind of call has succeeded", || {
            now = Self::read(pods)?;
            for (key, totals) in &now.0 {
                let before = self.0.get(key).map_or(0, |before| before.successes);
                ensure!(totals.successes > before, "{key:?} has {totals:?}");
            }
            Ok(())
        });
        progress.and_then(|()| self.advance(now, LOST_IN_A_ROLLOUT))
    }

    /// Checks the calls since the last round, and prints the totals.
    pub fn check_end(&mut self, pods: &Pods) -> Result<()> {
        // A pod of the last round may have ended after its check.
        self.advance(Self::read(pods)?, LOST_IN_A_ROLLOUT)?;
        let sum = |figure: fn(&Totals) -> u64| self.0.values().map(figure).sum::<u64>();
        sh::step(format!(
            "{} calls of the real clients succeeded, and {} were lost in rollouts",
            sum(|totals| totals.successes),
            sum(|totals| totals.failures)
        ));
        Ok(())
    }

    fn advance(&mut self, now: Self, may_lose: u64) -> Result<()> {
        let mut lost = 0;
        for (key @ (client, habit), totals) in &now.0 {
            let failures = totals.failures - self.0.get(key).map_or(0, |before| before.failures);
            lost += failures;
            ensure!(
                failures == 0 || habit.starts_with("web") && lost <= may_lose,
                "the {client} client lost {failures} calls of {habit}: {}",
                totals.last_error
            );
        }
        *self = now;
        Ok(())
    }

    fn read(pods: &Pods) -> Result<Self> {
        let mut all = BTreeMap::new();
        for client in CLIENTS {
            let log = pods.scene.log_tail(client.name, 1000)?;
            let habits: BTreeMap<String, Totals> = log.lines().filter_map(parse).collect();
            ensure!(
                habits.len() == client.habits,
                "the {} client reports only {habits:?}",
                client.name
            );
            all.extend(
                habits
                    .into_iter()
                    .map(|(habit, totals)| ((client.name, habit), totals)),
            );
        }
        Ok(Self(all))
    }
}

fn parse(line: &str) -> Option<(String, Totals)> {
    let mut words = line.strip_prefix("calls ")?.splitn(4, ' ');
    let habit = words.next()?.to_owned();
    let totals = Totals {
        successes: words.next()?.parse().ok()?,
        failures: words.next()?.parse().ok()?,
        last_error: words.next().unwrap_or_default().to_owned(),
    };
    Some((habit, totals))
}
