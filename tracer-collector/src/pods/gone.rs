//! Addresses that pods of this node lost recently and that have no owner now. A client that still uses such an address calls
//! a pod that no longer exists.

use std::{
    collections::VecDeque,
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use foldhash::{HashMap, HashMapExt as _};
use serde::{Deserialize, Serialize};
use tracer_model::owner::Owner;

use super::{leases::AddressLease, record::PodRecord};
use crate::moment;

/// How long such an address is reported.
const REPORT: Duration = Duration::from_hours(1);
/// The most addresses that are reported. The latest are kept.
const MOST: usize = 200;

/// The pods' current and former addresses. The next agent reads this from the state directory, so the field names are part
/// of that format.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct GoneAddresses {
    pub(super) held: HashMap<IpAddr, Arc<Owner>>,
    /// Oldest first, without duplicates.
    gone: VecDeque<GoneAddress>,
}

/// An address without an owner, and its last owner.
#[derive(Debug, Serialize, Deserialize)]
struct GoneAddress {
    address: IpAddr,
    owner: Arc<Owner>,
    #[serde(with = "moment")]
    at: Instant,
}

impl GoneAddresses {
    /// Updates the addresses from the sources' current records, which come in the order of the sources' priority.
    pub(super) fn update<'a>(
        &mut self,
        records: impl Iterator<Item = &'a PodRecord>,
        now: Instant,
    ) {
        let mut held: HashMap<IpAddr, Arc<Owner>> = HashMap::with_capacity(self.held.len());
        for pod in records.filter(|pod| pod.owner.is_pod()) {
            for address in &pod.addresses {
                held.entry(*address).or_insert_with(|| pod.owner.clone());
            }
        }
        for (address, owner) in std::mem::take(&mut self.held) {
            if !held.contains_key(&address) {
                self.gone.push_back(GoneAddress {
                    address,
                    owner,
                    at: now,
                });
            }
        }
        self.gone.retain(|gone| {
            now.duration_since(gone.at) < REPORT && !held.contains_key(&gone.address)
        });
        let surplus = self.gone.len().saturating_sub(MOST);
        self.gone.drain(..surplus);
        self.held = held;
    }

    /// The last owner of an address that has no owner now.
    pub(super) fn lease(&self, address: &IpAddr) -> AddressLease {
        let gone = self.gone.iter().find(|gone| gone.address == *address);
        gone.map_or_else(AddressLease::default, |gone| AddressLease {
            owner: Some(gone.owner.clone()),
            noticed: None,
            until: Some(gone.at),
        })
    }

    /// The addresses that have no owner on this node now, with their last owners.
    pub(super) fn addresses(&self) -> Vec<(IpAddr, Arc<Owner>)> {
        self.gone
            .iter()
            .map(|gone| (gone.address, gone.owner.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(name: &str, last: u8) -> PodRecord {
        PodRecord {
            addresses: vec![[10, 0, 0, last].into()],
            ..PodRecord::of(Owner::new("shop", name))
        }
    }

    fn told(gone: &GoneAddresses) -> Vec<String> {
        gone.addresses()
            .iter()
            .map(|(address, owner)| format!("{address} {}", owner.pod()))
            .collect()
    }

    #[test]
    fn deleted_pods_address_is_reported_until_reassigned_or_expired() {
        let mut gone = GoneAddresses::default();
        let now = Instant::now();
        gone.update([&pod("a", 1), &pod("b", 2)].into_iter(), now);
        assert!(told(&gone).is_empty());
        gone.update([&pod("b", 2)].into_iter(), now);
        assert_eq!(told(&gone), ["10.0.0.1 a"]);
        gone.update([&pod("c", 1)].into_iter(), now);
        assert_eq!(told(&gone), ["10.0.0.2 b"]);
        gone.update([].into_iter(), now + Duration::from_mins(59));
        assert_eq!(told(&gone), ["10.0.0.2 b", "10.0.0.1 c"]);
        gone.update([].into_iter(), now + REPORT);
        assert_eq!(told(&gone), ["10.0.0.1 c"]);
    }

    #[test]
    fn gone_addresses_are_bounded_and_cover_only_pods() {
        let mut gone = GoneAddresses::default();
        let now = Instant::now();
        let mut host = pod("x", 9);
        host.owner = Owner::network_namespace("x");
        gone.update([&host].into_iter(), now);
        for last in 0..=250 {
            gone.update([&pod("a", last)].into_iter(), now);
        }
        gone.update([].into_iter(), now);
        let told = told(&gone);
        assert_eq!(
            (told.len(), told[MOST - 1].as_str()),
            (MOST, "10.0.0.250 a")
        );
    }
}
