//! Removes the keys of deleted pods from the kernel's maps, and drops their figures. If a map is nearly full, the keys of
//! idle clients are removed too.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Instant,
};

use tracer_common::{
    AF_INET, AF_INET6, dns,
    drops::{self, ReceiverKey, ReceiverValue},
    family_index, neigh, tcp,
};
use tracer_model::owner::Owner;

use super::{
    Aggregate, NeighCounts, dead_endpoints, is_rest, is_unknown,
    ledger::{self, Additive as _},
    without_reason,
};
use crate::{
    bpf::maps::{DeleteKeys, Deletion},
    host::clock::monotonic,
    pods::Resolver,
};

/// From this number of keys on, a map of 8,192 counts as nearly full. Idle clients are then removed early, because one
/// pod can create thousands of network namespaces.
const CROWDED: usize = 6_000;

/// From this number of keys on, a client may soon reach its quota in the map `ATTEMPTS`. It is half of that quota.
const CROWDED_ATTEMPTS: usize = 2_048;

impl Aggregate {
    /// True if a client may soon reach its limit in the map `ATTEMPTS`. A destination that fails and answers in turn makes a
    /// new key each time.
    pub fn is_crowded_by_attempts(&self) -> bool {
        self.reading.attempts.len() >= CROWDED_ATTEMPTS
    }

    /// The keys to remove from the maps `ATTEMPTS` and `DESTINATIONS`, whatever their owner.
    pub fn retire_attempts(&mut self) -> dead_endpoints::Expired {
        let is_gone = |client: &tcp::Key| !self.tcp.has(client);
        self.dead.expire(&self.reading, monotonic(), is_gone)
    }

    /// Removes these keys from the kernel's maps:
    /// - those of pods that are gone;
    /// - those of namespaces whose pod has another namespace now;
    /// - those of cgroups and namespaces without an owner that have been idle for [`ledger::GRACE`].
    ///
    /// The figures of a host's unit are dropped like a pod's, once there is no unit of that name. The figures of owners that
    /// are neither pod nor unit stay.
    pub fn retire(&mut self, resolver: &Resolver, now: Instant, maps: &mut impl DeleteKeys) {
        if !resolver.have_sources_answered() {
            return;
        }
        let reading = &self.reading;
        let gone = &mut self.gone;
        let units = resolver.units();
        let alive = resolver.owners();
        for owner in &self.admitted {
            if alive.contains(owner) || units.contains(owner) {
                gone.remove(owner);
            } else {
                gone.entry(owner.clone()).or_insert(now);
            }
        }
        let ended = |owner: &Owner| {
            gone.get(owner)
                .is_some_and(|since| now.duration_since(*since) >= ledger::GRACE)
        };
        let crowded = |keys: usize| keys >= CROWDED;
        let idle = |crowded| {
            if crowded {
                ledger::CROWDED_GRACE
            } else {
                ledger::GRACE
            }
        };
        // If a map is nearly full, idle keys of live pods are removed too. The map `NEIGH` is an exception, because a pod's
        // live neighbour entries are counted under its key even while it is idle.
        let forwarded = crowded(reading.forwarded.len());
        let (lookups, receivers) = (
            crowded(reading.dns.len()),
            // An owner's ports are removed with it, and one owner may have lost datagrams on thousands.
            crowded(reading.receive_drops.len()) || crowded(reading.receive_ports.len()),
        );
        let (drops, tcp) = (crowded(reading.drops.len()), crowded(reading.tcp.len()));
        // A key that a walk does not find keeps the count of an earlier walk. The last walk may still be under way.
        let is_live = |key: &neigh::Key, value: &neigh::Value| {
            family_index(key.family as u16).is_some_and(|family| {
                let last = reading.walks[family as usize].generation;
                value.live > 0 && last.wrapping_sub(value.live_generation) <= 1
            })
        };
        let in_use: HashSet<u64> = reading
            .neigh
            .iter()
            .filter(|(key, value)| is_live(key, value))
            .map(|(key, _)| key.net_cookie)
            .collect();
        let inodes: HashMap<u64, u32> = (reading.neigh.iter())
            .map(|(key, value)| (key.net_cookie, value.netns))
            .chain((reading.drops.iter()).map(|(key, value)| (key.namespace(), value.netns)))
            .collect();
        let inode = |cookie| inodes.get(&cookie).copied().filter(|inode| *inode != 0);
        self.neigh.retire(
            now,
            ledger::GRACE,
            |&cookie, owner| {
                let whose = Some((owner, inode(cookie)));
                let is_idle = || is_unknown(owner) || resolver.was_vacated(cookie, whose);
                cookie != 0 && (ended(owner) || !in_use.contains(&cookie) && is_idle())
            },
            ended,
            |&cookie| delete_neigh(cookie, maps),
        );
        self.forwarded.retire(
            now,
            idle(forwarded),
            |key, owner| {
                forwarded
                    || ended(owner)
                    || is_unknown(owner)
                    || resolver.was_vacated(key.sender, None)
            },
            ended,
            |key| {
                maps.forwarded(key)
                    .map(|value| by_family(key.family, &value))
            },
        );
        let client_is_over = |crowded: bool, client: &dns::Key, owner: &Owner| {
            client.net_cookie != 0
                && (crowded
                    || ended(owner)
                    || is_unknown(owner)
                    || resolver.was_vacated(client.net_cookie, None)
                    || !resolver.has_cgroup(client.cgroup_id))
        };
        self.dns.retire(
            now,
            idle(lookups),
            |key, owner| client_is_over(lookups, key, owner),
            ended,
            |key| maps.dns(key).map(|value| value.counts),
        );
        let mut portless = HashMap::new();
        let deleted_receivers = self.receivers.retire(
            now,
            idle(receivers),
            |key, owner| {
                let client = dns::Key {
                    cgroup_id: key.cgroup_id,
                    net_cookie: key.net_cookie,
                };
                client_is_over(receivers, &client, owner)
            },
            ended,
            |key| {
                maps.receiver(key).map(|value: ReceiverValue| {
                    portless.insert(*key, value.portless);
                    value.dropped
                })
            },
        );
        let mut with_reasons: HashMap<drops::Key, Vec<drops::Key>> = HashMap::new();
        for (key, _) in &reading.drops {
            with_reasons
                .entry(without_reason(key))
                .or_default()
                .push(*key);
        }
        let mut last_by_reason = Vec::new();
        let deleted_drops = self.drops.retire(
            now,
            idle(drops),
            |key, owner| {
                // Only such a key names the owner's own namespace. Other keys name a socket's namespace, or one that a
                // packet from the owner's address passed through.
                let in_it =
                    (key.family == 0 && key.cgroup_id == 0).then(|| (owner, inode(key.net_cookie)));
                !is_rest(key)
                    && (drops
                        || ended(owner)
                        || is_unknown(owner)
                        || resolver.was_vacated(key.net_cookie, in_it)
                        || resolver.was_vacated(key.sender, None)
                        || (key.cgroup_id != 0 && !resolver.has_cgroup(key.cgroup_id)))
            },
            ended,
            |key| {
                let keys = with_reasons.get(key).map_or(&[][..], Vec::as_slice);
                delete_drops(keys, &mut last_by_reason, maps)
            },
        );
        self.tcp.retire(
            now,
            idle(tcp),
            |key, owner| client_is_over(tcp, key, owner),
            ended,
            |key| maps.tcp(key).map(|value| value.counts),
        );
        let deleted_receivers: HashMap<ReceiverKey, Arc<Owner>> =
            deleted_receivers.into_iter().collect();
        for (key, owner) in &deleted_receivers {
            if let Some(last) = portless.get(key) {
                self.ports.take(*key, *last, owner, None);
            }
            self.ports.remove_key(key);
        }
        for (key, _) in &reading.receive_ports {
            let Some(owner) = deleted_receivers.get(&ReceiverKey { port: 0, ..*key }) else {
                continue;
            };
            match maps.receiver(key) {
                Deletion::Done(last) => self.ports.take(*key, last.dropped, owner, Some(key.port)),
                Deletion::NotFound => {}
                Deletion::Failed => continue,
            }
            self.ports.remove_key(key);
        }
        let deleted_drops: HashMap<drops::Key, Arc<Owner>> = deleted_drops.into_iter().collect();
        for (key, last) in last_by_reason {
            if let Some(owner) = deleted_drops.get(&without_reason(&key)) {
                self.reasons.take(key, last, owner, Some(key.reason.into()));
            }
            self.reasons.remove_key(&key);
        }
        // As in the ledgers, an owner's figures are dropped with its last key.
        let ends_without = |holders: HashSet<Arc<Owner>>| {
            let ended = &ended;
            move |owner: &Arc<Owner>| !ended(owner) || holders.contains(owner)
        };
        let receivers = self.receivers.holders().cloned().collect();
        self.ports.retain_owners(ends_without(receivers));
        let dropped = self.drops.holders().cloned().collect();
        self.reasons.retain_owners(ends_without(dropped));
        let clients = self.tcp.holders().cloned().collect();
        self.dead.retain_owners(ends_without(clients));
        // An owner must not be removed from `gone` any earlier, because its figures would then never be dropped.
        let is_over = |since: &Instant| now.duration_since(*since) >= 2 * ledger::GRACE;
        if gone.values().any(is_over) {
            let holders: HashSet<&Arc<Owner>> = (self.neigh.holders())
                .chain(self.forwarded.holders())
                .chain(self.dns.holders())
                .chain(self.receivers.holders())
                .chain(self.drops.holders())
                .chain(self.tcp.holders())
                .collect();
            let admitted = &mut self.admitted;
            gone.retain(|owner, since| {
                let over = is_over(since) && !holders.contains(owner);
                if over {
                    admitted.remove(owner);
                }
                !over
            });
        }
    }
}

fn by_family(family: u32, value: &neigh::Value) -> NeighCounts {
    let mut counts = NeighCounts::default();
    if let Some(family) = family_index(family as u16) {
        counts[family as usize] = value.counts;
    }
    counts
}

/// Deletes a namespace's keys of both families. It may have used only one of them.
fn delete_neigh(net_cookie: u64, maps: &mut impl DeleteKeys) -> Deletion<NeighCounts> {
    let mut sum = Deletion::NotFound;
    for family in [AF_INET, AF_INET6] {
        let key = neigh::Key {
            net_cookie,
            ..neigh::Key::rest(family)
        };
        sum = both(
            sum,
            maps.neigh(&key).map(|value| by_family(key.family, &value)),
            NeighCounts::plus,
        );
    }
    sum
}

/// Deletes one owner's keys, and adds the last count for each reason to `last`.
fn delete_drops(
    keys: &[drops::Key],
    last: &mut Vec<(drops::Key, u64)>,
    maps: &mut impl DeleteKeys,
) -> Deletion<u64> {
    let mut sum = Deletion::NotFound;
    for key in keys {
        let deletion = maps.drops(key).map(|value| value.dropped);
        if let Deletion::Done(dropped) = deletion {
            last.push((*key, dropped));
        }
        sum = both(sum, deletion, |a, b| *a += b);
    }
    sum
}

/// Combines the results of deleting several kernel keys that are one key in the ledger.
fn both<C>(sum: Deletion<C>, next: Deletion<C>, add: impl FnOnce(&mut C, &C)) -> Deletion<C> {
    match (sum, next) {
        (Deletion::Failed, _) | (_, Deletion::Failed) => Deletion::Failed,
        (Deletion::Done(mut sum), Deletion::Done(next)) => {
            add(&mut sum, &next);
            Deletion::Done(sum)
        }
        (Deletion::Done(sum), Deletion::NotFound) => Deletion::Done(sum),
        (Deletion::NotFound, next) => next,
    }
}

#[cfg(test)]
mod tests;
