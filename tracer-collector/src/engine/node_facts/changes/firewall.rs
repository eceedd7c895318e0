//! Changes of the firewall. Many programs delete all their rules and write them again, so only the difference counts.
//!
//! Limit: a new order of the same rules is not seen. `iptables-legacy` has no notifications, so short changes are missed and
//! the process is unknown.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    mem,
    time::{Duration, Instant, SystemTime},
};

use tracer_model::change::{Action, Change, Effect, Object, Packets};

use super::log::change;
use crate::host::{
    clock::thread_time,
    firewall::{
        Outline,
        edits::{self, Edit},
    },
    notifications::Notifications,
};

/// Most rules that wait to settle, and most that are compared in a table of `iptables-legacy`.
const MOST: usize = 4096;
/// Most changes that one step reports.
const MOST_REPORTED: usize = 12;
/// Rules have settled if none has changed for this long.
const SETTLE: Duration = Duration::from_millis(500);
/// A rule waits at most this long for the rules to settle.
const LONGEST: Duration = Duration::from_secs(3);
/// Time between two readings of `iptables-legacy` while nothing fails.
const INTERVAL: Duration = Duration::from_secs(5);
/// A reading waits this many times as long as the last one took: at most 0.1 % of one CPU.
const COST_FACTOR: u32 = 1000;

/// The change in the number of copies of a rule, when the change began, and which program made it.
struct Difference {
    more: i64,
    at: Instant,
    time: SystemTime,
    by: Option<String>,
}

#[derive(Default)]
pub struct Firewall {
    socket: Option<Notifications>,
    /// The nftables chain policies that drop packets.
    policies: BTreeSet<Outline>,
    waiting: BTreeMap<Outline, Difference>,
    /// The rules that the current transaction has added to `waiting`. Their author is known only at the commit.
    unsigned: Vec<Outline>,
    deleted_sets: BTreeSet<(String, String)>,
    last_edit: Option<Instant>,
    /// True if edits were lost, so that the remaining edits would be misleading.
    has_gap: bool,
    legacy: BTreeMap<(u8, String), BTreeSet<Outline>>,
    /// When the rules of `iptables-legacy` were last read, and how long that took.
    polled: Option<(Instant, Duration)>,
}

impl Firewall {
    pub fn follow() -> Self {
        let mut firewall = Self::default();
        firewall.poll(Instant::now());
        (firewall.waiting, firewall.has_gap) = (BTreeMap::new(), false);
        firewall
    }

    pub fn socket(&self) -> Option<&Notifications> {
        self.socket.as_ref()
    }

    pub fn receive(&mut self) {
        let Some(socket) = self.socket.take() else {
            return;
        };
        let is_complete = socket.take(|message| {
            // Nothing of this burst is reported, so it need not be parsed.
            if self.has_gap {
                self.last_edit = Some(Instant::now());
            } else if let Some(edit) = edits::parse(message) {
                self.note(edit);
            }
        });
        if !is_complete {
            (self.has_gap, self.last_edit) = (true, Some(Instant::now()));
        }
        self.socket = Some(socket);
    }

    fn note(&mut self, edit: Edit) {
        match edit {
            Edit::Added(outline) => {
                if outline.effect != Effect::Policy
                    || self.policies.len() < MOST && self.policies.insert(outline.clone())
                {
                    self.count(outline, 1);
                }
            }
            Edit::Deleted(outline) => {
                if outline.effect != Effect::Policy || self.policies.remove(&outline) {
                    self.count(outline, -1);
                }
            }
            Edit::SetDeleted(table, set) => {
                if self.deleted_sets.len() < MOST {
                    self.deleted_sets.insert((table, set));
                }
            }
            Edit::Committed(by) => {
                for rule in mem::take(&mut self.unsigned) {
                    self.waiting
                        .entry(rule)
                        .and_modify(|difference| difference.by.clone_from(&by));
                }
            }
        }
    }

    fn count(&mut self, rule: Outline, more: i64) {
        let (at, time) = (Instant::now(), SystemTime::now());
        self.last_edit = Some(at);
        if let Some(known) = self.waiting.get_mut(&rule) {
            known.more += more;
            if known.more == 0 {
                self.waiting.remove(&rule);
            }
        } else if self.waiting.len().max(self.unsigned.len()) < MOST {
            self.unsigned.push(rule.clone());
            self.waiting.insert(
                rule,
                Difference {
                    more,
                    at,
                    time,
                    by: None,
                },
            );
        } else {
            self.has_gap = true;
        }
    }

    /// Compares the rules of `iptables-legacy` with the last reading, and checks whether nftables has been loaded.
    fn poll(&mut self, now: Instant) {
        if self.socket.is_none() {
            self.socket = edits::follow().inspect(|_| self.policies = edits::policies());
        }
        let began = thread_time();
        for (table, rules) in edits::legacy().filter(|(_, rules)| rules.len() <= MOST) {
            let before = self.legacy.remove(&table).unwrap_or_default();
            for rule in rules.symmetric_difference(&before) {
                self.count(rule.clone(), if rules.contains(rule) { 1 } else { -1 });
            }
            self.legacy.insert(table, rules);
        }
        self.unsigned.clear();
        self.polled = Some((now, thread_time().saturating_sub(began)));
    }

    /// The changes that have settled, each with the device that it applies to.
    pub fn step(&mut self, now: Instant, is_failing: bool) -> Vec<(Change, Option<String>)> {
        let settled = self.settled(now);
        let is_due = |(at, took): (Instant, Duration)| {
            now >= at + took * COST_FACTOR && (is_failing || now >= at + INTERVAL)
        };
        if self.polled.is_none_or(is_due) {
            self.poll(now);
        }
        settled
    }

    fn settled(&mut self, now: Instant) -> Vec<(Change, Option<String>)> {
        let is_quiet = self.last_edit.is_none_or(|at| now >= at + SETTLE);
        let all = mem::take(&mut self.waiting)
            .into_iter()
            .filter(|_| !self.has_gap);
        let (mut settled, rest): (Vec<_>, Vec<_>) =
            all.partition(|(_, difference)| is_quiet || now >= difference.at + LONGEST);
        self.waiting.extend(rest);
        // If a chain is added or deleted together with the jump to it, it gets only the packets of that jump.
        let jumps = settled
            .iter()
            .filter_map(|(outline, _)| Some((outline.table.clone(), outline.jump.clone()?)));
        let entered: BTreeSet<_> = jumps.collect();
        settled.retain(|(rule, difference)| {
            let hidden = if rule.effect == Effect::Element {
                &self.deleted_sets
            } else {
                &entered
            };
            may_harm(rule, difference.more > 0)
                && !hidden.contains(&(rule.table.clone(), rule.chain.clone()))
        });
        if is_quiet {
            if mem::take(&mut self.has_gap) && self.socket.is_some() {
                self.policies = edits::policies();
            }
            self.deleted_sets.clear();
        }
        // If there are too many, keep the rules that match the most packets.
        settled.sort_by_key(|(outline, _)| {
            (
                outline.from.max(outline.to).map(|range| range.bits),
                outline.ports.len(),
                outline.effect,
            )
        });
        settled.truncate(MOST_REPORTED);
        let mut changes: Vec<_> = settled
            .into_iter()
            .map(|(rule, difference)| described(rule, difference))
            .collect();
        // Rules that differ only in other conditions look the same here, and must not count as a repetition.
        let mut known = HashSet::new();
        changes.retain(|(change, device)| {
            known.insert((change.object.clone(), change.action, device.clone()))
        });
        changes
    }
}

/// False for a change that only lets more packets through.
fn may_harm(rule: &Outline, is_added: bool) -> bool {
    match rule.effect {
        Effect::Drop | Effect::Policy => is_added,
        // In the `nat` table, an accept prevents a translation.
        Effect::Accept => !is_added || rule.table == "nat",
        Effect::Table => !is_added,
        Effect::Nat | Effect::Element | Effect::Other => true,
    }
}

fn described(rule: Outline, difference: Difference) -> (Change, Option<String>) {
    let packets = Packets {
        ipv6: match i32::from(rule.family) {
            libc::AF_INET => Some(false),
            libc::AF_INET6 => Some(true),
            _ => None,
        },
        sources: rule.from.map(|range| range.to_string()),
        destinations: rule.to.map(|range| range.to_string()),
        ports: rule.ports,
    };
    let object = Object::Firewall {
        table: rule.table,
        chain: rule.chain,
        effect: rule.effect,
        packets,
    };
    let action = if difference.more > 0 {
        Action::Created
    } else {
        Action::Deleted
    };
    (
        Change {
            by: difference.by,
            ..change(difference.time, object, action)
        },
        rule.device,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(chain: &str, effect: Effect, content: u64) -> Outline {
        Outline {
            chain: chain.into(),
            effect,
            content,
            ..Outline::default()
        }
    }

    fn count(firewall: &mut Firewall, edits: impl IntoIterator<Item = Edit>) -> usize {
        for edit in edits.into_iter().chain([Edit::Committed(None)]) {
            firewall.note(edit);
        }
        firewall.settled(Instant::now() + SETTLE).len()
    }

    #[test]
    fn a_resync_of_any_size_is_no_change() {
        for size in [3, 3 * MOST as u64] {
            let firewall = &mut Firewall::default();
            let rules = || (0..size).map(|n| rule("forward", Effect::Nat, n));
            assert_eq!(
                count(
                    firewall,
                    rules().map(Edit::Deleted).chain(rules().map(Edit::Added))
                ),
                0
            );
            assert_eq!(count(firewall, rules().take(1).map(Edit::Deleted)), 1);
        }
    }

    #[test]
    fn a_policy_that_is_set_again_is_no_change() {
        let firewall = &mut Firewall::default();
        let counts =
            [(); 2].map(|()| count(firewall, [Edit::Added(rule("forward", Effect::Policy, 0))]));
        assert_eq!(counts, [1, 0]);
    }

    #[test]
    fn a_new_chain_is_reported_as_the_jump_to_it() {
        let jump = Outline {
            jump: Some("pod".into()),
            ..rule("forward", Effect::Other, 0)
        };
        let edits = [rule("pod", Effect::Drop, 1), jump].map(Edit::Added);
        assert_eq!(count(&mut Firewall::default(), edits), 1);
    }
}
