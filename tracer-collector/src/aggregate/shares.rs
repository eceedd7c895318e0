//! Counters by owner and by a second label that has too many values for a series each: ports, peers, destinations. The
//! busiest values are *named*: they have counters of their own. The others are counted together as the *rest*.
//!
//! New counts go to a value's own counter only if it is named when they are read, so that no count moves. The counts of a
//! value that is no longer named go to the rest, so that the sum never falls.

use std::{collections::BTreeMap, hash::Hash};

use foldhash::{HashMap, HashMapExt as _};
use serde::{Deserialize, Serialize};

/// A score falls to half in this many seconds.
const HALF_LIFE: f64 = 60.0;
/// A label with a score below this has been idle for long. It is removed unless it is named.
const IDLE: f64 = 0.01;

#[derive(Debug, Serialize, Deserialize)]
struct Score {
    /// The sum of the label's counts, in which older counts weigh less.
    score: f64,
    named: bool,
}

/// Counters by owner and label; `None` is the rest.
#[derive(Debug, Serialize, Deserialize)]
#[serde(bound(
    serialize = "K: Serialize, O: Serialize, L: Serialize",
    deserialize = "K: Deserialize<'de> + Eq + Hash, O: Deserialize<'de> + Eq + Hash, \
                   L: Deserialize<'de> + Eq + Hash + Ord"
))]
pub struct Shares<K, O, L> {
    most: usize,
    seen: HashMap<K, u64>,
    /// New counts since the last [`Self::add_up`].
    fresh: Vec<(O, Option<L>, u64)>,
    counts: HashMap<O, BTreeMap<Option<L>, u64>>,
    scores: HashMap<L, Score>,
    second: Option<u64>,
}

impl<K, O, L> Shares<K, O, L>
where
    K: Eq + Hash,
    O: Clone + Eq + Hash,
    L: Clone + Eq + Hash + Ord,
{
    /// At most `most` labels will be named.
    pub fn new(most: usize) -> Self {
        Self {
            most,
            seen: HashMap::new(),
            fresh: Vec::new(),
            counts: HashMap::new(),
            scores: HashMap::new(),
            second: None,
        }
    }

    /// Credits `owner` with the growth of a key's `total` since the last call. Without a label, the counts go to the rest.
    /// The figures change with the next [`Self::add_up`].
    pub fn take(&mut self, key: K, total: u64, owner: &O, label: Option<L>) {
        let seen = self.seen.entry(key).or_default();
        // Less than before: the key was removed from the kernel, which now counts from 0 again.
        let grown = total.checked_sub(*seen).unwrap_or(total);
        *seen = total;
        if grown == 0 {
            return;
        }
        if let Some(label) = &label {
            let score = self.scores.entry(label.clone()).or_insert(Score {
                score: 0.0,
                named: false,
            });
            score.score += grown as f64;
        }
        self.fresh.push((owner.clone(), label, grown));
    }

    /// Chooses the named labels, then adds the new counts. At the limit, a label becomes named only if it is more than twice
    /// as busy as the idlest named label. `second` counts up with time.
    pub fn add_up(&mut self, second: u64) {
        self.give_names();
        for (owner, label, grown) in std::mem::take(&mut self.fresh) {
            let named = |label: &L| self.scores.get(label).is_some_and(|score| score.named);
            let label = label.filter(named);
            let counts = self.counts.entry(owner).or_default();
            *counts.entry(label).or_default() += grown;
        }
        let elapsed = self.second.map_or(0, |last| second.saturating_sub(last));
        self.second = Some(second);
        let factor = (-(elapsed as f64) / HALF_LIFE).exp2();
        for score in self.scores.values_mut() {
            score.score *= factor;
        }
        self.scores
            .retain(|_, score| score.named || score.score > IDLE);
    }

    fn give_names(&mut self) {
        let mut named = self.scores.values().filter(|score| score.named).count();
        while let Some((new, busy)) = self.busiest() {
            if named >= self.most {
                match self.idlest() {
                    Some((old, idle)) if busy > 2.0 * idle + 1.0 => self.drop_label(&old),
                    _ => return,
                }
            } else {
                named += 1;
            }
            if let Some(score) = self.scores.get_mut(&new) {
                score.named = true;
            }
        }
    }

    fn busiest(&self) -> Option<(L, f64)> {
        let unnamed = self.scores.iter().filter(|(_, score)| !score.named);
        let busiest = unnamed.max_by(|(_, a), (_, b)| a.score.total_cmp(&b.score))?;
        Some((busiest.0.clone(), busiest.1.score))
    }

    fn idlest(&self) -> Option<(L, f64)> {
        let named = self.scores.iter().filter(|(_, score)| score.named);
        let idlest = named.min_by(|(_, a), (_, b)| a.score.total_cmp(&b.score))?;
        Some((idlest.0.clone(), idlest.1.score))
    }

    /// Drops a label: its counts go to the rest.
    pub fn drop_label(&mut self, label: &L) {
        self.scores.remove(label);
        let label = Some(label.clone());
        for counts in self.counts.values_mut() {
            if let Some(n) = counts.remove(&label) {
                *counts.entry(None).or_default() += n;
            }
        }
    }

    /// Forgets a key that was removed from the kernel.
    pub fn remove_key(&mut self, key: &K) {
        self.seen.remove(key);
    }

    /// Drops the counts of the owners for which `stays` is false.
    pub fn retain_owners(&mut self, mut stays: impl FnMut(&O) -> bool) {
        self.counts.retain(|owner, _| stays(owner));
        self.fresh.retain(|(owner, _, _)| stays(owner));
    }

    /// All figures.
    pub fn all(&self) -> impl Iterator<Item = (&O, &BTreeMap<Option<L>, u64>)> {
        self.counts.iter()
    }

    /// The named labels.
    pub fn named(&self) -> impl Iterator<Item = &L> {
        let named = self.scores.iter().filter(|(_, score)| score.named);
        named.map(|(label, _)| label)
    }

    /// What the kernel had counted under a key at the last [`Self::take`].
    pub fn seen(&self, key: &K) -> u64 {
        self.seen.get(key).copied().unwrap_or_default()
    }

    /// Ignores what the kernel has counted under a key so far.
    pub fn skip(&mut self, key: K, total: u64) {
        self.seen.insert(key, total);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Ports = Shares<u16, &'static str, u16>;

    fn of(ports: &Ports, label: Option<u16>) -> u64 {
        let counts = ports.counts.get("a").unwrap();
        counts.get(&label).copied().unwrap_or_default()
    }

    fn sum(ports: &Ports) -> u64 {
        ports.counts.values().flat_map(BTreeMap::values).sum()
    }

    #[test]
    fn busiest_ports_are_named_and_the_rest_are_summed() {
        let mut ports = Ports::new(2);
        for (port, n) in [(1, 2), (2, 5), (3, 7), (4, 3)] {
            ports.take(port, n, &"a", Some(port));
        }
        ports.take(5, 7, &"a", None);
        ports.add_up(0);
        let figures = [Some(1), Some(2), Some(3), Some(4), None].map(|port| of(&ports, port));
        assert_eq!(figures, [0, 5, 7, 0, 12]);
        assert_eq!(sum(&ports), 24);
    }

    #[test]
    fn much_busier_port_replaces_an_idle_one_and_the_sum_is_kept() {
        let mut ports = Ports::new(2);
        ports.take(1, 10, &"a", Some(1));
        ports.take(2, 10, &"a", Some(2));
        ports.add_up(0);
        ports.take(3, 12, &"a", Some(3));
        ports.add_up(1);
        assert_eq!(of(&ports, Some(3)), 0, "not by far");
        ports.take(1, 100, &"a", Some(1));
        ports.take(3, 60, &"a", Some(3));
        ports.add_up(2);
        // Port 3's earlier counts stay in the rest, and those of port 2, which is no longer named, join them.
        assert_eq!((of(&ports, Some(3)), of(&ports, None)), (48, 22));
        assert_eq!(of(&ports, Some(2)), 0);
        assert_eq!(sum(&ports), 100 + 10 + 60);
    }

    #[test]
    fn activity_score_halves_each_minute() {
        let mut ports = Ports::new(1);
        ports.take(1, 40, &"a", Some(1));
        ports.add_up(0);
        ports.add_up(60);
        ports.take(2, 41, &"a", Some(2));
        ports.add_up(60);
        assert_eq!(
            of(&ports, Some(2)),
            0,
            "no more than twice as busy, and one"
        );
        ports.take(2, 42, &"a", Some(2));
        ports.add_up(60);
        assert_eq!((of(&ports, Some(2)), of(&ports, None)), (1, 81));
    }

    #[test]
    fn removed_key_counts_from_zero_when_it_returns() {
        let mut ports = Ports::new(2);
        ports.skip(1, 5);
        ports.take(1, 8, &"a", Some(80));
        ports.add_up(0);
        assert_eq!((ports.seen(&1), of(&ports, Some(80))), (8, 3));
        ports.remove_key(&1);
        ports.take(1, 9, &"a", Some(80));
        ports.add_up(1);
        assert_eq!((ports.seen(&1), ports.seen(&2)), (9, 0));
        assert_eq!(ports.named().collect::<Vec<_>>(), [&80]);
        let all: Vec<_> = ports.all().collect();
        assert_eq!(all, [(&"a", &BTreeMap::from([(Some(80), 12)]))]);
    }

    #[test]
    fn scores_of_idle_ports_are_discarded() {
        let mut ports = Ports::new(1);
        for port in 1..1000 {
            ports.take(port, 1, &"a", Some(port));
        }
        ports.add_up(0);
        ports.add_up(3600);
        assert_eq!((ports.scores.len(), sum(&ports)), (1, 999));
        ports.retain_owners(|_| false);
        assert_eq!(sum(&ports), 0);
    }
}
