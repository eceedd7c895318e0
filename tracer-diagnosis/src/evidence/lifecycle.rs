//! The pods that start or end, by name and by address.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::SystemTime;

use tracer_model::{facts::PodLife, snapshot::Snapshot};

/// The stages of one pod.
#[derive(Clone, Copy, Debug)]
pub struct Life<'a> {
    /// As the agent reports them.
    pub fact: &'a PodLife,
    /// When it was created.
    pub created: SystemTime,
    /// When its deletion began.
    pub deleted: Option<SystemTime>,
}

impl Life<'_> {
    /// True if it was not ready at this time.
    pub fn is_unready(&self, time: SystemTime) -> bool {
        self.fact.ready.is_none_or(|at| time < *at)
    }
}

/// The indexes.
#[derive(Debug, Default)]
pub struct Lives<'a> {
    /// The oldest first.
    by_name: HashMap<&'a str, Vec<Life<'a>>>,
    /// Likewise.
    by_address: HashMap<IpAddr, Vec<Life<'a>>>,
    vacant: HashMap<IpAddr, SystemTime>,
}

impl<'a> Lives<'a> {
    /// Builds the indexes.
    pub fn of(snapshot: &'a Snapshot) -> Self {
        let facts = &snapshot.node_facts.lifecycle;
        let life = |fact: &'a PodLife| {
            Some(Life {
                fact,
                created: *fact.created,
                deleted: fact.deleted.map(|at| *at),
            })
        };
        let mut all: Vec<Life> = facts.pods.iter().filter_map(life).collect();
        all.sort_by_key(|of| of.created);
        let mut lives = Self::default();
        for life in all {
            lives.by_name.entry(&life.fact.pod).or_default().push(life);
            for address in &life.fact.addresses {
                lives.by_address.entry(*address).or_default().push(life);
            }
        }
        lives
            .vacant
            .extend(facts.vacant.iter().map(|of| (of.address, *of.since)));
        lives
    }

    /// All pods that have had this name.
    pub fn all(&self, pod: &str) -> &[Life<'a>] {
        self.by_name.get(pod).map_or(&[], Vec::as_slice)
    }

    /// The creation of the latest pod with this name.
    pub fn created(&self, pod: &str) -> Option<SystemTime> {
        Some(self.all(pod).last()?.created)
    }

    /// The same, if an earlier one may have had it. Deleted pods are soon forgotten, but the
    /// members of a StatefulSet have its Service.
    pub fn recreated(&self, pod: &str) -> Option<SystemTime> {
        let (life, earlier) = self.all(pod).split_last()?;
        (!earlier.is_empty() || life.fact.service.is_some()).then_some(life.created)
    }

    /// The pod that had this name at this time.
    pub fn named(&self, pod: &str, time: SystemTime) -> Option<Life<'a>> {
        self.all(pod).iter().rfind(|of| of.created <= time).copied()
    }

    /// The pod that had this address at this time, or last before it.
    pub fn at(&self, address: IpAddr, time: SystemTime) -> Option<Life<'a>> {
        self.by_address
            .get(&address)?
            .iter()
            .rfind(|of| of.created <= time)
            .copied()
    }

    /// Since when that pod is known to be deleted.
    pub fn left(&self, address: IpAddr, time: SystemTime) -> Option<SystemTime> {
        self.at(address, time)
            .map_or_else(|| self.vacant.get(&address).copied(), |life| life.deleted)
    }

    /// True if the API server shows no pod with this address.
    pub fn is_vacant(&self, address: IpAddr) -> bool {
        let last = self.by_address.get(&address).and_then(|all| all.last());
        self.vacant.contains_key(&address) && last.is_none_or(|of| of.deleted.is_some())
    }
}

#[cfg(test)]
mod tests {
    use tracer_model::time::Time;

    use super::*;

    fn time(minute: u32) -> Time {
        Time::from(&*format!("2026-01-01T00:{minute:02}:00Z"))
    }

    #[test]
    fn reused_address_or_name_belongs_to_the_newest_pod_at_that_time() {
        let address = IpAddr::from([10, 244, 0, 7]);
        let pod = |name: &str, created, deleted: Option<u32>| PodLife {
            pod: name.into(),
            addresses: vec![address],
            created: time(created),
            deleted: deleted.map(time),
            ..PodLife::default()
        };
        let mut snapshot = Snapshot::default();
        snapshot.node_facts.lifecycle.pods = vec![
            pod("shop/db-0", 30, None),
            pod("shop/db-0", 10, Some(15)),
            pod("shop/cart", 20, Some(25)),
        ];
        let lives = Lives::of(&snapshot);
        let created = |life: Option<Life>| life.map(|of| of.fact.created);
        // The pods are identified by the minute of their creation.
        for (minute, with_address, with_name) in [
            (9, None, None),
            (10, Some(10), Some(10)),
            (29, Some(20), Some(10)),
            (30, Some(30), Some(30)),
        ] {
            let now = *time(minute);
            assert_eq!(created(lives.at(address, now)), with_address.map(time));
            assert_eq!(created(lives.named("shop/db-0", now)), with_name.map(time));
        }
        assert_eq!(lives.left(address, *time(29)), Some(*time(25)));
        assert_eq!(lives.left(address, *time(30)), None);
    }
}
