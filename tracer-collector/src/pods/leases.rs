//! Which pod had an address, and when.
//!
//! A packet may be counted after its pod is gone, and an address is given to another pod later. So the owners of an
//! address are remembered for a while, with their times.

use std::{
    cmp::Reverse,
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use foldhash::{HashMap, HashSet, HashSetExt as _};
use tracer_model::owner::Owner;

use super::{identity::When, record::PodRecord};

/// How long a pod's address, cgroup and network namespace are remembered after the pod is gone.
pub(super) const REMEMBER: Duration = Duration::from_mins(10);
/// How many owners of one address are remembered.
const OWNERS_OF_ADDRESS: usize = 4;
/// How many addresses without an owner are remembered: ten minutes of 25 new pods a second.
const VACANT_ADDRESSES: usize = 16_384;
/// The longest time between a pod's end and the moment at which a source of lower priority names the pod's leftover network
/// namespace.
const NAMESPACE_OUTLIVES_POD: Duration = Duration::from_secs(2);

/// For this long after a pod's end, its packets and the answers to them may still be under way. A packet waits up to 3 s for
/// its next hop's address, and a DNS server up to 5 s for its upstream server.
pub(super) const IN_FLIGHT: Duration = Duration::from_secs(5);

/// The current owner of an address, or its last one.
#[derive(Clone, Debug, Default)]
pub struct AddressLease {
    /// `None`: no owner on this node is known.
    pub owner: Option<Arc<Owner>>,
    /// When the agent first learned of this owner; `None`: not known.
    pub noticed: Option<Instant>,
    /// When the owner lost the address; `None`: the owner still has it.
    pub until: Option<Instant>,
}

impl AddressLease {
    /// True if this lease is over and only continued the lease `pod`. That happens because a pod's network namespace
    /// outlives the pod by a moment, during which a source of lower priority still names it.
    pub(super) fn continues(&self, pod: &Self) -> bool {
        let at_once = |pod_went: Instant| {
            let noticed = self.noticed?;
            let gap = noticed.saturating_duration_since(pod_went);
            let gap = gap.max(pod_went.saturating_duration_since(noticed));
            Some(gap < NAMESPACE_OUTLIVES_POD)
        };
        self.until.is_some() && pod.until.and_then(at_once) == Some(true)
    }
}

/// One owner of an address, and the time for which it had the address.
#[derive(Debug)]
struct PastLease {
    owner: Arc<Owner>,
    /// `None`: since before the sources were first asked.
    from: Option<Instant>,
    /// `None`: the owner still has it.
    until: Option<Instant>,
    /// When the agent first learned of it.
    noticed: Instant,
    /// As [`PodRecord::created`].
    created: Option<Instant>,
    /// As [`PodRecord::stopped`].
    stopped: Option<Instant>,
}

impl PastLease {
    fn had_begun(&self, at: Instant) -> bool {
        self.from.max(self.created).is_none_or(|from| from <= at)
    }

    /// True if the lease may have lasted until `when`, or ended at most `slack` before it.
    fn reaches(&self, when: When, slack: Duration) -> bool {
        self.until
            .is_none_or(|until| when.reaches_back_to(until + slack))
    }
}

/// The owners of all addresses, current and past.
#[derive(Default)]
pub(super) struct LeaseHistory {
    /// The latest owner last.
    leases: HashMap<IpAddr, Vec<PastLease>>,
    /// After a restart: the end of the time in which no agent knew the pods. Any number of pods may have had an address in
    /// that time.
    blind_until: Option<Instant>,
    /// The pods that had the addresses before that time.
    inherited: HashMap<IpAddr, Arc<Owner>>,
}

impl LeaseHistory {
    /// Restores the owners that an earlier agent knew last.
    pub(super) fn restore(&mut self, held: HashMap<IpAddr, Arc<Owner>>, now: Instant) {
        (self.inherited, self.blind_until) = (held, Some(now));
    }

    /// Extends `blind_until` to now, because a source has not answered yet.
    pub(super) fn stay_blind(&mut self, now: Instant) {
        self.blind_until = self.blind_until.map(|_| now);
    }

    /// Updates the leases from the sources' current records, which come in the order of the sources' priority. The first
    /// record with an address gets it. `asked` is when the sources were previously asked for addresses. Returns true if an
    /// address has got or lost its owner.
    pub(super) fn update<'a>(
        &mut self,
        records: impl Iterator<Item = &'a PodRecord>,
        now: Instant,
        asked: Option<Instant>,
    ) -> bool {
        let mut held = HashSet::with_capacity(self.leases.len());
        let mut changed = false;
        for (address, pod) in records.flat_map(|pod| pod.addresses.iter().map(move |a| (*a, pod))) {
            if !held.insert(address) {
                continue;
            }
            let leases = self.leases.entry(address).or_default();
            let mut last = leases.last_mut();
            if let Some(last) = &mut last
                && last.until.is_none()
                && last.owner.is_same(&pod.owner)
            {
                last.stopped = pod.stopped;
                continue;
            }
            changed = true;
            let begun = pod.since.map(|since| since.min(now));
            let from = match last {
                None => begun,
                // The address had no owner in between.
                Some(PastLease {
                    until: Some(until), ..
                }) => {
                    let from = begun.unwrap_or(*until);
                    *until = from.min(*until);
                    Some(from)
                }
                // The address moved after the last time that the sources were asked for addresses.
                Some(last) => {
                    let from = begun.or(asked);
                    // If the moment is not known, either pod may have had it in between.
                    let until = if last.owner.is_pod() { begun } else { from };
                    last.until = Some(until.unwrap_or(now));
                    from
                }
            };
            leases.push(PastLease {
                owner: pod.owner.clone(),
                from,
                until: None,
                noticed: now,
                created: pod.created,
                stopped: pod.stopped,
            });
            if leases.len() > OWNERS_OF_ADDRESS {
                leases.remove(0);
            }
        }
        for (address, leases) in &mut self.leases {
            if !held.contains(address)
                && let Some(last) = leases.last_mut()
                && last.until.is_none()
            {
                last.until = Some(now);
                changed = true;
            }
        }
        self.leases.retain(|_, leases| {
            leases.retain(|l| l.until.is_none_or(|u| now.duration_since(u) < REMEMBER));
            !leases.is_empty()
        });
        if self.leases.len() > held.len() + VACANT_ADDRESSES {
            self.remove_oldest(held.len() + VACANT_ADDRESSES / 2);
        }
        changed
    }

    /// Keeps only this many addresses: those that had an owner most recently.
    fn remove_oldest(&mut self, keep: usize) {
        let mut ends: Vec<(Option<Instant>, IpAddr)> = self
            .leases
            .iter()
            .map(|(address, leases)| (leases.last().and_then(|l| l.until), *address))
            .collect();
        // Addresses with an owner come first, then those that lost their owner most recently.
        ends.sort_unstable_by_key(|(until, _)| (until.is_some(), Reverse(*until)));
        for (_, address) in ends.iter().skip(keep) {
            self.leases.remove(address);
        }
    }

    /// The owner of the address at that time. `None` if none is known yet, and [`Owner::Unknown`] if it may be one of
    /// several pods. `age` is how long before that time the call may have begun.
    pub(super) fn owner(&self, address: &IpAddr, when: When, age: Duration) -> Option<Arc<Owner>> {
        let leases = self.leases.get(address)?;
        let begun = leases.iter().rev().filter(|past| past.had_begun(when.to));
        let lease = begun
            .clone()
            .find(|past| past.reaches(when, Duration::ZERO))?;
        let is_rival = |other: &Owner| other.is_pod() && !other.is_same(&lease.owner);
        let mut rivals = begun.filter(|past| is_rival(&past.owner));
        let was_blind = (self.blind_until).is_some_and(|until| match self.inherited.get(address) {
            Some(earlier) => is_rival(earlier) && when.reaches_back_to(until + age),
            None => when.reaches_back_to(until),
        });
        if lease.owner.is_pod() && (was_blind || rivals.any(|past| past.reaches(when, age))) {
            return Some(Owner::unknown());
        }
        let was_running = lease.stopped.is_none_or(|stopped| when.to <= stopped);
        was_running.then(|| lease.owner.clone())
    }

    /// True if the current or last owner may have had the address by then.
    pub(super) fn had_begun(&self, address: &IpAddr, at: Instant) -> bool {
        let last = self.leases.get(address).and_then(|all| all.last());
        last.is_some_and(|last| last.had_begun(at))
    }

    /// Addresses that lost an owner after this moment, each with the time: the latest 1,000 entries, newest first. An
    /// address may already have a new owner, or may have lost that owner too.
    pub(super) fn vacant_since(&self, from: Instant) -> Vec<(IpAddr, Instant)> {
        let ends = self.leases.iter().flat_map(|(address, leases)| {
            let ends = leases.iter().filter_map(|lease| lease.until);
            ends.filter(move |until| *until >= from)
                .map(|until| (*address, until))
        });
        let mut ends: Vec<_> = ends.collect();
        ends.sort_unstable_by_key(|(address, until)| (Reverse(*until), *address));
        ends.truncate(1000);
        ends
    }

    /// The current or last owner of the address, as far as it is remembered.
    pub(super) fn last(&self, address: &IpAddr) -> AddressLease {
        let Some(last) = self.leases.get(address).and_then(|all| all.last()) else {
            return AddressLease::default();
        };
        AddressLease {
            owner: Some(last.owner.clone()),
            noticed: Some(last.noticed),
            until: last.until,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    fn known(name: &str) -> PodRecord {
        PodRecord::of(Owner::new("shop", name))
    }

    fn holder(name: &str, since: Option<Instant>) -> PodRecord {
        PodRecord {
            addresses: vec![ADDRESS],
            since,
            ..known(name)
        }
    }

    fn during(leases: &LeaseHistory, when: When, age: Duration) -> String {
        let owner = leases.owner(&ADDRESS, when, age);
        owner.map_or_else(|| "-".to_owned(), |owner| owner.pod().to_owned())
    }

    fn at(leases: &LeaseHistory, moment: Instant) -> String {
        during(leases, When::at(moment), Duration::ZERO)
    }

    #[test]
    fn address_is_attributed_to_its_owner_at_that_time() {
        let mut leases = LeaseHistory::default();
        let start = Instant::now();
        let second = |n| start + Duration::from_secs(n);
        let first = holder("first", None);
        assert!(leases.update([&first].into_iter(), second(1), None));
        assert!(!leases.update([&first].into_iter(), second(2), None));
        assert!(
            leases.update([].into_iter(), second(3), None),
            "its owner is gone"
        );
        assert_eq!(at(&leases, second(2)), "first");
        assert_eq!(at(&leases, start), "first", "from before it was asked");
        assert_eq!(at(&leases, second(4)), "-", "nobody has it");
        // The new pod is noticed at second 6, but has had the address since second 5.
        let next = holder("second", Some(second(5)));
        assert!(leases.update([&next].into_iter(), second(6), None));
        assert_eq!(at(&leases, second(2)), "first");
        assert_eq!(at(&leases, second(4)), "-");
        assert_eq!(at(&leases, second(5)), "second");
        let span = |from: Option<u64>, to| {
            let when = When {
                from: from.map(second),
                to: second(to),
            };
            during(&leases, when, Duration::ZERO)
        };
        assert_eq!([span(None, 4), span(Some(2), 4)], ["first"; 2]);
        assert_eq!(span(Some(2), 6), "(unknown)", "either of them");
        let answer = |at| during(&leases, When::at(second(at)), IN_FLIGHT);
        assert_eq!([2, 7, 9].map(answer), ["first", "(unknown)", "second"]);
    }

    #[test]
    fn pod_has_no_packets_before_its_creation_or_after_its_last_process() {
        let mut leases = LeaseHistory::default();
        let start = Instant::now();
        let second = |n| start + Duration::from_secs(n);
        let mut pod = holder("a", None);
        pod.created = Some(second(2));
        leases.update([&pod].into_iter(), second(3), None);
        pod.stopped = Some(second(5));
        leases.update([&pod].into_iter(), second(6), None);
        let owners = [1, 2, 5, 6].map(|n| at(&leases, second(n)));
        assert_eq!(owners, ["-", "a", "a", "-"]);
    }

    #[test]
    fn time_without_an_agent_counts_only_for_a_pod_that_kept_its_address() {
        let start = Instant::now();
        let second = |n| start + Duration::from_secs(n);
        for (before, expected) in [
            (Some("a"), "a"),
            (Some("b"), "(unknown)"),
            (None, "(unknown)"),
        ] {
            let mut leases = LeaseHistory::default();
            let held = before.map(|name| (ADDRESS, known(name).owner));
            leases.restore(held.into_iter().collect(), second(5));
            leases.stay_blind(second(7));
            leases.update([&holder("a", None)].into_iter(), second(7), None);
            let owners = [4, 6, 8].map(|n| at(&leases, second(n)));
            assert_eq!(owners, [expected, expected, "a"]);
        }
    }

    #[test]
    fn vacancy_is_remembered_after_the_address_is_reassigned() {
        let mut leases = LeaseHistory::default();
        let start = Instant::now();
        let second = |n| start + Duration::from_secs(n);
        leases.update([&holder("first", None)].into_iter(), start, None);
        leases.update([].into_iter(), second(1), None);
        assert_eq!(leases.vacant_since(start), [(ADDRESS, second(1))]);
        leases.update([&holder("second", None)].into_iter(), second(2), None);
        assert_eq!(leases.vacant_since(start), [(ADDRESS, second(1))]);
        assert!(leases.vacant_since(second(2)).is_empty());
        leases.update([].into_iter(), second(3), None);
        let both = [(ADDRESS, second(3)), (ADDRESS, second(1))];
        assert_eq!(leases.vacant_since(start), both);
    }

    #[test]
    fn late_noticed_handover_is_dated_by_the_new_pods_start() {
        let mut leases = LeaseHistory::default();
        let start = Instant::now();
        let second = |n| start + Duration::from_secs(n);
        leases.update([&holder("first", None)].into_iter(), start, None);
        // A single update shows that the first pod is gone, and that the second was created two seconds ago.
        leases.update(
            [&holder("second", Some(second(3)))].into_iter(),
            second(5),
            None,
        );
        assert_eq!(at(&leases, second(2)), "first");
        assert_eq!(at(&leases, second(4)), "second");
    }

    /// Some sources do not report since when a pod has its address.
    #[test]
    fn handover_without_a_start_time_is_unknown_between_two_queries() {
        let mut leases = LeaseHistory::default();
        let start = Instant::now();
        let second = |n| start + Duration::from_secs(n);
        leases.update([&holder("first", None)].into_iter(), start, None);
        let asked = Some(second(2));
        leases.update([&holder("second", None)].into_iter(), second(5), asked);
        assert_eq!(at(&leases, second(1)), "first");
        assert_eq!(at(&leases, second(3)), "(unknown)");
        assert_eq!(at(&leases, second(6)), "second");
    }

    #[test]
    fn recreated_pod_with_the_same_name_is_a_new_owner() {
        let named = |uid: &str| PodRecord {
            owner: Arc::new(Owner::Pod {
                namespace: "shop".to_owned(),
                name: "db-0".to_owned(),
                uid: Some(uid.to_owned()),
            }),
            addresses: vec![ADDRESS],
            ..known("db-0")
        };
        let mut leases = LeaseHistory::default();
        let start = Instant::now();
        leases.update([&named("a")].into_iter(), start, None);
        let later = start + Duration::from_secs(1);
        assert!(leases.update([&named("b")].into_iter(), later, None));
        let owner = leases
            .owner(&ADDRESS, When::at(later + IN_FLIGHT), Duration::ZERO)
            .unwrap();
        assert_eq!(owner.uid(), Some("b"));
    }

    #[test]
    fn history_is_bounded() {
        let mut leases = LeaseHistory::default();
        let start = Instant::now();
        for n in 0..2 * OWNERS_OF_ADDRESS {
            leases.update([&holder(&n.to_string(), None)].into_iter(), start, None);
        }
        assert_eq!(leases.leases[&ADDRESS].len(), OWNERS_OF_ADDRESS);
        let record = |n: u32| PodRecord {
            addresses: vec![IpAddr::V4(n.into())],
            ..known("many")
        };
        for n in 1..=4 {
            let each = VACANT_ADDRESSES as u32 / 2;
            let some: Vec<PodRecord> = (n * each..(n + 1) * each).map(record).collect();
            leases.update(some.iter(), start + Duration::from_secs(n.into()), None);
            assert!(leases.leases.len() <= VACANT_ADDRESSES + some.len());
        }
        let end = start + Duration::from_secs(9);
        leases.update([].into_iter(), end, None);
        leases.update([].into_iter(), end + REMEMBER, None);
        assert!(leases.leases.is_empty());
    }
}
