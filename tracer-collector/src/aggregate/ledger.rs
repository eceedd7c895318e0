//! Turns counters by kernel key into counters by owner.
//!
//! The kernel's maps count by keys that identify a pod in the kernel; the ledger decides which owner each key belongs to.
//! The counts of a key without an owner are pending for [`HOLD`], then they are attributed to `(unknown)` for good. If a key
//! gets another owner (a more reliable source has answered, or an address now belongs to a new pod), earlier counts stay
//! with the old owner: an owner's figure never falls, and no count moves. New counts under an address that has lost its
//! owner are pending again.

use std::{
    hash::Hash,
    sync::Arc,
    time::{Duration, Instant},
};

use foldhash::{HashMap, HashMapExt as _, HashSet};
use serde::{Deserialize, Serialize};
use tracer_common::{dns, drops, neigh};
use tracer_model::owner::Owner;

use crate::{bpf::maps::Deletion, moment, pods::When};

/// How long the counts of a key may be pending.
pub const HOLD: Duration = Duration::from_secs(30);
/// How long an owner that is gone keeps its series, and an idle key its entry in the kernel.
pub const GRACE: Duration = Duration::from_mins(5);

/// How long any idle key keeps its entry in a map that is nearly full. One pod can create thousands of keys by creating
/// network namespaces, and the next pod needs a key too. This is longer than a lookup may wait, because the kernel counts
/// waiting lookups under the key.
pub const CROWDED_GRACE: Duration = Duration::from_mins(2);

/// Counters that can be added up.
pub trait Additive: Copy + Default + PartialEq {
    /// Adds the counts of `other`.
    fn plus(&mut self, other: &Self);
    /// What was counted since `earlier`; 0 if `earlier` has more.
    #[must_use]
    fn since(&self, earlier: &Self) -> Self;
    /// True if any counter of `earlier` is higher.
    fn is_below(&self, earlier: &Self) -> bool {
        let mut back = self.since(earlier);
        back.plus(earlier);
        back != *self
    }
    /// How many events it stands for.
    fn events(&self) -> u64;
}

/// A key under which the kernel counts.
pub trait Key: Copy + Eq + Hash {
    /// True if the key's pod can be found only by an address.
    fn is_address(&self) -> bool {
        false
    }
}

impl Key for u64 {}
impl Key for dns::Key {}
impl Key for drops::ReceiverKey {}

impl Key for drops::Key {
    fn is_address(&self) -> bool {
        self.family != 0 && self.sender == 0
    }
}

impl Key for neigh::ForwardedKey {
    fn is_address(&self) -> bool {
        self.sender == 0
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Entry<C> {
    owner: Option<Arc<Owner>>,
    /// The key's counts when the owner got the key.
    base: C,
    /// The key's counts at the last reading.
    seen: C,
    /// The key's counts at this agent's first reading. For a replaced pod, all its counts.
    #[serde(skip)]
    found: C,
    /// Since when its counts are pending.
    #[serde(with = "moment", rename = "waits")]
    pending_since: Instant,
    /// The last reading before the pending counts appeared. `None` if there was none.
    #[serde(with = "moment::option", rename = "since")]
    read_before: Option<Instant>,
    #[serde(with = "moment")]
    changed: Instant,
}

impl<C: Additive> Entry<C> {
    /// The counts that belong to the current owner.
    fn share(&self) -> C {
        self.seen.since(&self.base)
    }

    /// The part of the owner's counts from before this agent's start.
    fn before(&self) -> C {
        self.found.since(&self.base)
    }
}

/// The counts of keys that are gone or have another owner now, by the owner at that time.
#[derive(Debug, Serialize, Deserialize)]
#[serde(
    transparent,
    bound(serialize = "C: Serialize", deserialize = "C: Deserialize<'de>")
)]
struct Attributed<C> {
    all: HashMap<Arc<Owner>, C>,
    /// The part of `all` from before this agent's start.
    #[serde(skip)]
    before: HashMap<Arc<Owner>, C>,
}

impl<C: Additive> Attributed<C> {
    fn take(&mut self, owner: &Arc<Owner>, entry: &Entry<C>) {
        let add = |to: &mut HashMap<Arc<Owner>, C>, share: C| {
            to.entry(owner.clone()).or_default().plus(&share);
        };
        add(&mut self.all, entry.share());
        add(&mut self.before, entry.before());
    }
}

/// The owner of each key, and the counts of keys that are gone.
#[derive(Debug, Serialize, Deserialize)]
#[serde(bound(
    serialize = "K: Serialize, C: Serialize",
    deserialize = "K: Deserialize<'de> + Eq + Hash, C: Deserialize<'de> + Default"
))]
pub struct Ledger<K, C> {
    /// Boxed, because an entry may have more than a kilobyte, and up to half of the table is empty.
    keys: HashMap<K, Box<Entry<C>>>,
    #[serde(rename = "settled")]
    attributed: Attributed<C>,
    /// True if a key can get another owner, as an address can.
    #[serde(rename = "reused")]
    is_reused: bool,
    /// True until every pod source has answered once.
    #[serde(skip)]
    awaits_sources: bool,
    #[serde(skip, default = "resumed")]
    stage: Stage,
    /// The time of the last reading.
    #[serde(with = "moment::option")]
    read: Option<Instant>,
    /// The number of decisions about the owners of keys.
    #[serde(skip)]
    decisions: u64,
}

/// Whether this agent has added a reading to a ledger yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// No reading yet, and the ledger is empty.
    New,
    /// No reading yet, and the ledger has the state that an earlier agent saved.
    Resumed,
    /// At least one reading was added.
    Read,
}

const fn resumed() -> Stage {
    Stage::Resumed
}

impl<K, C> Default for Ledger<K, C> {
    fn default() -> Self {
        Self {
            keys: HashMap::new(),
            attributed: Attributed {
                all: HashMap::new(),
                before: HashMap::new(),
            },
            is_reused: false,
            awaits_sources: false,
            stage: Stage::New,
            read: None,
            decisions: 0,
        }
    }
}

impl<K, C> Ledger<K, C> {
    /// For keys that can get another owner, such as addresses.
    pub fn of_reused_keys() -> Self {
        Self {
            is_reused: true,
            ..Self::default()
        }
    }
}

impl<K: Key, C: Additive> Ledger<K, C> {
    /// Adds a reading. `resolve` returns a key's owner, if it is known, for the counts of a time range.
    /// `admit` limits the number of owners.
    pub fn update(
        &mut self,
        reading: impl IntoIterator<Item = (K, C)>,
        now: Instant,
        mut resolve: impl FnMut(&K, When) -> Option<Arc<Owner>>,
        mut admit: impl FnMut(Arc<Owner>) -> Arc<Owner>,
    ) {
        let resumed = self.stage == Stage::Resumed;
        for (key, counts) in reading {
            let entry = self.keys.entry(key).or_insert_with(|| {
                Box::new(Entry {
                    owner: None,
                    base: C::default(),
                    seen: C::default(),
                    found: C::default(),
                    pending_since: now,
                    read_before: self.read,
                    changed: now,
                })
            });
            if resumed && entry.owner.is_none() {
                // The hold time restarts, because the key's owner could not be found while no agent ran.
                entry.pending_since = now;
            }
            let from = match entry.owner {
                Some(_) => self.read,
                None => entry.read_before,
            };
            let mut owner = resolve(&key, When { from, to: now });
            if self.is_reused && entry.owner.is_none() && owner.is_some() {
                // The pending counts may be older than the pod that has the address now.
                let to = entry.pending_since;
                if resolve(&key, When { from, to }).is_none() {
                    owner = Some(Owner::unknown());
                }
            }
            let owner = owner.map(&mut admit);
            // If the earlier agent was killed while it removed the key, the kernel may since have counted more events than
            // that agent saved. So after a restart, each counter is compared.
            let began_anew =
                counts.events() < entry.seen.events() || resumed && counts.is_below(&entry.seen);
            if began_anew {
                // The key was removed from the kernel, which now counts from 0 again.
                if let Some(old) = &entry.owner {
                    self.attributed.take(old, entry);
                }
                entry.base = C::default();
                entry.seen = C::default();
                entry.found = C::default();
                self.decisions += 1;
            }
            let grown = entry.seen != counts;
            let had = entry.owner.is_some();
            let may_have_moved =
                key.is_address() && entry.owner.as_deref().is_some_and(Owner::is_pod);
            match (&entry.owner, owner) {
                // Counts from after the last save may have been shown already, so they stay with their owner.
                (Some(_), _) if resumed && !may_have_moved => {}
                (Some(old), Some(new)) if !old.is_same(&new) => {
                    // Counts since the last reading belong to the new owner.
                    self.attributed.take(old, entry);
                    entry.base = entry.seen;
                    entry.owner = Some(new);
                    self.decisions += 1;
                }
                (Some(old), None)
                    if self.is_reused && grown && (may_have_moved || !self.awaits_sources) =>
                {
                    // The old owner may have been gone before these counts.
                    self.attributed.take(old, entry);
                    entry.base = entry.seen;
                    entry.owner = None;
                    entry.pending_since = now;
                    entry.read_before = self.read;
                }
                (None, Some(new)) => entry.owner = Some(new),
                (None, None) if now.duration_since(entry.pending_since) >= HOLD => {
                    entry.owner = Some(Owner::unknown());
                }
                _ => {}
            }
            self.decisions += u64::from(had != entry.owner.is_some());
            if grown {
                entry.seen = counts;
                entry.changed = now;
                // Counts as a decision so that the ledger is saved: the next agent could not find out which
                // counts were this pod's.
                self.decisions += u64::from(may_have_moved);
            }
        }
        self.read = Some(now);
        if self.stage != Stage::Read {
            self.stage = Stage::Read;
            // This includes keys that were removed from the kernel meanwhile.
            for entry in self.keys.values_mut() {
                entry.found = entry.seen;
            }
            self.attributed.before.clone_from(&self.attributed.all);
        }
    }

    /// Attributes counts that have been pending for [`HOLD`] by a guess, because by then a guess is better than no owner.
    pub fn attribute_by_guess(
        &mut self,
        now: Instant,
        mut guess: impl FnMut(&K) -> Option<Arc<Owner>>,
    ) {
        if self.stage == Stage::Resumed {
            return; // the hold time restarts, as in `update`
        }
        for (key, entry) in &mut self.keys {
            if entry.owner.is_none() && now.duration_since(entry.pending_since) >= HOLD {
                entry.owner = guess(key);
                self.decisions += u64::from(entry.owner.is_some());
            }
        }
    }

    /// Moves the counts of replaced pods into [`Self::before`], so that they are in no window of the pod that has their name
    /// now. `just_replaced` has the pods that were replaced since the last reading.
    pub fn set_aside(
        &mut self,
        just_replaced: &[Arc<Owner>],
        is_replaced: impl Fn(&Owner) -> bool,
    ) {
        for owner in just_replaced {
            if let Some(all) = self.attributed.all.get(owner) {
                self.attributed.before.insert(owner.clone(), *all);
            }
        }
        for entry in self.keys.values_mut() {
            if entry.owner.as_deref().is_some_and(&is_replaced) {
                entry.found = entry.seen;
            }
        }
    }

    /// A key's owner, once it is decided.
    pub fn owner(&self, key: &K) -> Option<&Arc<Owner>> {
        self.keys.get(key)?.owner.as_ref()
    }

    /// True if anything was counted under the key, and it was not removed since.
    pub fn has(&self, key: &K) -> bool {
        self.keys.contains_key(key)
    }

    /// Sets whether every pod source has answered. Until then a key keeps its owner, unless it is a pod's address.
    pub fn set_sources_answered(&mut self, answered: bool) {
        self.awaits_sources = !answered;
    }

    /// The number of decisions about the owners of keys. State that was saved before the last decision is out of date.
    pub fn decisions(&self) -> u64 {
        self.decisions
    }

    /// Each owner's counts, in parts. An owner may appear several times.
    pub fn shares(&self) -> impl Iterator<Item = (&Arc<Owner>, C)> {
        let attributed = self.attributed.all.iter();
        let keys = self.keys.values();
        let of_keys = keys.filter_map(|entry| Some((entry.owner.as_ref()?, entry.share())));
        attributed.map(|(owner, all)| (owner, *all)).chain(of_keys)
    }

    /// Figures by owner.
    pub fn totals(&self) -> HashMap<Arc<Owner>, C> {
        let mut totals: HashMap<Arc<Owner>, C> = HashMap::new();
        for (owner, share) in self.shares() {
            totals.entry(owner.clone()).or_default().plus(&share);
        }
        totals
    }

    /// The part of each owner's counts from before this agent's start. It belongs to no window, because the time of these
    /// counts is unknown.
    pub fn before(&self) -> HashMap<Arc<Owner>, C> {
        let mut before = self.attributed.before.clone();
        for entry in self
            .keys
            .values()
            .filter(|entry| entry.found != C::default())
        {
            if let Some(owner) = &entry.owner {
                before
                    .entry(owner.clone())
                    .or_default()
                    .plus(&entry.before());
            }
        }
        before
    }

    /// Events whose owner is not known yet.
    pub fn pending(&self) -> u64 {
        self.keys
            .values()
            .filter(|entry| entry.owner.is_none())
            .map(|entry| entry.share().events())
            .sum()
    }

    /// Removes keys from the kernel if `is_over` is true for them and they have been idle for `idle`. Returns the removed
    /// keys with their owners.
    ///
    /// `delete` removes one key and returns its last counts, because more may have been counted since the last reading. A
    /// key that comes back is counted from 0, and its owner's figure continues. If `has_ended` is true for an owner, its
    /// figures are dropped with its last key.
    pub fn retire(
        &mut self,
        now: Instant,
        idle: Duration,
        mut is_over: impl FnMut(&K, &Owner) -> bool,
        has_ended: impl Fn(&Owner) -> bool,
        mut delete: impl FnMut(&K) -> Deletion<C>,
    ) -> Vec<(K, Arc<Owner>)> {
        let mut over = Vec::new();
        let attributed = &mut self.attributed;
        self.keys.retain(|key, entry| {
            let Some(owner) = &entry.owner else {
                return true;
            };
            if now.duration_since(entry.changed) < idle || !is_over(key, owner) {
                return true;
            }
            match delete(key) {
                Deletion::Done(last) if !last.is_below(&entry.seen) => entry.seen = last,
                Deletion::Done(_) | Deletion::NotFound => {}
                Deletion::Failed => return true,
            }
            let owner = owner.clone();
            attributed.take(&owner, entry);
            over.push((*key, owner));
            false
        });
        self.decisions += over.len() as u64;
        let holders: HashSet<Arc<Owner>> = self.holders().cloned().collect();
        let stays = |owner: &Arc<Owner>| !has_ended(owner) || holders.contains(owner);
        self.attributed.all.retain(|owner, _| stays(owner));
        self.attributed.before.retain(|owner, _| stays(owner));
        over
    }

    /// The owners of its keys.
    pub fn holders(&self) -> impl Iterator<Item = &Arc<Owner>> {
        self.keys.values().filter_map(|entry| entry.owner.as_ref())
    }
}

#[cfg(test)]
mod tests;
