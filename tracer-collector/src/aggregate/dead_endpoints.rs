//! Finds dead destinations: those that answer no client.
//!
//! The kernel counts failed attempts by client and destination, and starts from 0 when the destination answers. A
//! destination is dead if [`IN_A_ROW`] attempts in a row have failed, whichever clients made them. It stays dead until it
//! answers or its address has a new owner.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use foldhash::{HashMap, HashMapExt as _, HashSet, HashSetExt as _};
use serde::{Deserialize, Serialize};
use tracer_common::tcp::{AttemptsKey, Destination, DestinationValue, Key, REDIRECTED_NS};
use tracer_model::owner::Owner;

use super::shares::Shares;
use crate::{
    bpf::{address::address, maps::Reading},
    host::clock::monotonic,
    moment,
    pods::AddressLease,
};

/// A destination is dead after this many failed attempts in a row.
const IN_A_ROW: u64 = 3;
/// Maximum number of destinations with a label of their own.
const NAMED: usize = 100;
/// A destination that no client has tried for this long is removed. The time is long because a job may try only
/// every ten minutes.
const IDLE: Duration = Duration::from_mins(30);
/// Replaces [`IDLE`] for a destination that is not dead, while the map is [`CROWDED`]. The kernel keeps trying to connect
/// for half of this time.
const IDLE_CROWDED: Duration = Duration::from_mins(5);
/// The map counts as crowded from this number of destinations on. That is half of one client's quota.
const CROWDED: usize = 1_024;

/// Identifies the period between two answers of a destination: the destination, and its number of answers until then.
type Silence = (Destination, u64);

/// A destination that answers no client.
#[derive(Clone, Debug)]
pub struct DeadEndpoint {
    /// `ip:port`.
    pub destination: String,
    /// The current or last owner of the address.
    pub lease: AddressLease,
    /// The time of its first failure.
    pub since: Instant,
    /// Failed attempts since then, of all clients.
    pub attempts: u64,
}

/// One owner's failed attempts to dead destinations, by `ip:port`. `None` sums the destinations without a label.
pub type Attempts = BTreeMap<Option<String>, u64>;

/// Keys to remove from the kernel's maps.
#[derive(Debug, Default)]
pub struct Expired {
    /// Keys of the map `ATTEMPTS`.
    pub attempts: Vec<AttemptsKey>,
    /// Keys of the map `DESTINATIONS`.
    pub destinations: Vec<Destination>,
}

/// The failures during one [`Silence`].
#[derive(Debug, Serialize, Deserialize)]
struct Failures {
    /// The first failure that counts.
    #[serde(with = "moment")]
    since: Instant,
    /// Failures that do not count, because the address has got a new owner since then.
    forgiven: u64,
    /// Failures of deleted clients, whose keys were removed from the kernel.
    #[serde(default, rename = "left")]
    by_deleted: u64,
    /// The known owner of the address.
    #[serde(default, rename = "tenant")]
    address_owner: Option<Arc<Owner>>,
    /// When this agent first learned of that owner; `None` if it has not yet.
    #[serde(skip)]
    noticed: Option<Instant>,
}

impl Failures {
    /// Returns when the address got a new owner, if that was after the first failure. A starting agent learns of every pod
    /// again, so an owner that an earlier agent knew does not count as new.
    fn new_owner_since(&mut self, lease: &AddressLease) -> Option<Instant> {
        let (Some(owner), Some(noticed), None) = (&lease.owner, lease.noticed, lease.until) else {
            return None;
        };
        let was_known = self.address_owner.as_ref().is_some_and(|known| {
            // An earlier release may have saved it without a uid.
            let is_same = known == owner && known.uid().is_none_or(|uid| owner.uid() == Some(uid));
            self.noticed.unwrap_or(noticed) == noticed && is_same
        });
        self.address_owner = Some(owner.clone());
        self.noticed = Some(noticed);
        (!was_known && noticed > self.since).then_some(noticed)
    }
}

/// The state between readings.
#[derive(Debug, Serialize, Deserialize)]
pub struct DeadEndpoints {
    shares: Shares<AttemptsKey, Arc<Owner>, String>,
    rows: HashMap<Silence, Failures>,
    /// Silences in which the destination is dead.
    #[serde(skip)]
    deadly: HashSet<Silence>,
    #[serde(skip)]
    list: Vec<DeadEndpoint>,
    /// How many keys were removed from the kernel's maps.
    #[serde(skip)]
    removed: u64,
}

impl Default for DeadEndpoints {
    fn default() -> Self {
        Self {
            shares: Shares::new(NAMED),
            rows: HashMap::new(),
            deadly: HashSet::new(),
            list: Vec::new(),
            removed: 0,
        }
    }
}

fn text(destination: &Destination) -> String {
    let address = address(destination.family, destination.address);
    SocketAddr::new(address, destination.port).to_string()
}

/// True if the connections were redirected and none has failed for [`REDIRECTED_NS`]. The answers of such a destination are
/// not seen.
fn is_over(value: &DestinationValue) -> bool {
    let age = monotonic().saturating_sub(Duration::from_nanos(value.last_failed_ns));
    value.redirected != 0 && age >= Duration::from_nanos(REDIRECTED_NS)
}

impl DeadEndpoints {
    /// Adds a reading. `owner` returns a client's owner once it is known; `lease` returns the current or last
    /// owner of an address.
    pub fn update(
        &mut self,
        reading: &Reading,
        now: Instant,
        second: u64,
        owner: impl Fn(&Key) -> Option<Arc<Owner>>,
        lease: impl Fn(IpAddr) -> AddressLease,
    ) {
        let present: HashMap<&Destination, &DestinationValue> =
            reading.destinations.iter().map(|(d, v)| (d, v)).collect();
        let is_silent = |(destination, then): &Silence| {
            let value = present.get(destination);
            value.is_some_and(|value| value.answered == *then && !is_over(value))
        };
        let rows = self.rows.iter();
        let of_deleted = rows.filter(|(silence, row)| row.by_deleted > 0 && is_silent(silence));
        let mut failed: HashMap<Silence, (u64, u64)> = of_deleted
            .map(|(silence, row)| (*silence, (row.by_deleted, u64::MAX)))
            .collect();
        for (key, value) in &reading.attempts {
            let (sum, first) = failed
                .entry((key.destination, key.answered))
                .or_insert((0, u64::MAX));
            *sum += value.failed;
            *first = value.first_ns.min(*first);
        }
        self.rows.retain(|silence, _| failed.contains_key(silence));
        self.list.clear();
        self.deadly.clear();
        for (silence, (sum, first_ns)) in &failed {
            let (destination, _) = silence;
            let row = self.rows.entry(*silence).or_insert_with(|| Failures {
                since: moment::from_ns(*first_ns),
                forgiven: 0,
                by_deleted: 0,
                address_owner: None,
                noticed: None,
            });
            let lasts = is_silent(silence);
            let lease = lease(address(destination.family, destination.address));
            if lasts && let Some(noticed) = row.new_owner_since(&lease) {
                row.forgiven = *sum;
                row.since = now.max(noticed);
                continue;
            }
            if sum.saturating_sub(row.forgiven) < IN_A_ROW {
                continue;
            }
            if lasts {
                self.list.push(DeadEndpoint {
                    destination: text(destination),
                    lease,
                    since: row.since,
                    attempts: sum - row.forgiven,
                });
            }
            self.deadly.insert(*silence);
        }
        for (key, value) in &reading.attempts {
            let silence = (key.destination, key.answered);
            if !self.deadly.contains(&silence) {
                let forgiven = self.rows.get(&silence).map(|row| row.forgiven);
                if forgiven == failed.get(&silence).map(|(sum, _)| *sum) {
                    self.shares.skip(*key, value.failed);
                }
                continue;
            }
            if self.shares.seen(key) != value.failed
                && let Some(owner) = owner(&key.client)
            {
                let label = Some(text(&key.destination));
                self.shares.take(*key, value.failed, &owner, label);
            }
        }
        self.list.sort_by(|a, b| {
            b.attempts
                .cmp(&a.attempts)
                .then_with(|| a.destination.cmp(&b.destination))
        });
        self.shares.add_up(second);
        // A destination that answers again loses its label.
        let listed: HashSet<&String> = self.list.iter().map(|dead| &dead.destination).collect();
        let named = self.shares.named();
        let answering: Vec<String> = named
            .filter(|label| !listed.contains(label))
            .cloned()
            .collect();
        for label in answering {
            self.shares.drop_label(&label);
        }
    }

    /// Failed attempts to dead destinations, by owner.
    pub fn attempts(&self) -> impl Iterator<Item = (&Arc<Owner>, &Attempts)> {
        self.shares.all()
    }

    /// The dead destinations that have a label, the one with the most attempts first.
    pub fn endpoints(&self) -> Vec<DeadEndpoint> {
        let named: HashSet<&String> = self.shares.named().collect();
        let mut listed = HashSet::new();
        // A loopback address is a different destination in each namespace, but they share one label.
        self.list
            .iter()
            .filter(|dead| named.contains(&dead.destination) && listed.insert(&dead.destination))
            .cloned()
            .collect()
    }

    /// The keys to remove from the kernel's maps, once user space has their counts:
    /// - attempts from before a destination's last answer;
    /// - attempts of clients that are gone, because each start of a container creates a new client;
    /// - destinations where no attempt has failed for [`IDLE`].
    ///
    /// `now` is `CLOCK_MONOTONIC`.
    pub fn expire(
        &mut self,
        reading: &Reading,
        now: Duration,
        is_gone: impl Fn(&Key) -> bool,
    ) -> Expired {
        let age = |ktime_ns| now.saturating_sub(Duration::from_nanos(ktime_ns));
        let mut expired = Expired::default();
        let mut known = HashMap::new();
        for (destination, value) in &reading.destinations {
            let is_dead = self.deadly.contains(&(*destination, value.answered));
            let is_crowded = reading.destinations.len() >= CROWDED;
            let idle = if is_crowded && !is_dead {
                IDLE_CROWDED
            } else {
                IDLE
            };
            // 0 means that the kernel is still creating the entry.
            let is_idle = value.last_failed_ns != 0 && age(value.last_failed_ns) >= idle;
            if is_idle {
                // Failures that follow are counted from 0.
                self.rows.remove(&(*destination, value.answered));
                expired.destinations.push(*destination);
            }
            known.insert(destination, (value.answered, is_idle));
        }
        for (key, value) in &reading.attempts {
            let is_over = match known.get(&key.destination) {
                Some((answered, is_idle)) => *is_idle || *answered > key.answered,
                None => age(value.first_ns) >= IDLE,
            };
            let silence = (key.destination, key.answered);
            let is_dead = self.deadly.contains(&silence);
            let is_counted = is_dead && value.failed > 0 && self.shares.seen(key) == value.failed;
            let can_go = if is_over {
                is_counted || !is_dead // its counts are needed only if it is dead
            } else {
                is_counted && is_gone(&key.client)
            };
            if !can_go {
                continue;
            }
            if !is_over && let Some(row) = self.rows.get_mut(&silence) {
                row.by_deleted += value.failed; // these failures still count against the destination
            }
            self.shares.remove_key(key);
            expired.attempts.push(*key);
        }
        self.removed += (expired.attempts.len() + expired.destinations.len()) as u64;
        expired
    }

    /// How many keys were removed. State that was saved before the last removal is out of date.
    pub fn decisions(&self) -> u64 {
        self.removed
    }

    /// Drops the counts of the owners for which `stays` is false.
    pub fn retain_owners(&mut self, stays: impl FnMut(&Arc<Owner>) -> bool) {
        self.shares.retain_owners(stays);
    }
}

#[cfg(test)]
mod tests;
