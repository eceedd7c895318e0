//! Which clients fill the connection tracking table.

use std::{
    cmp::Reverse,
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use tracer_model::owner::Owner;

use super::locks::lock;
use crate::{
    export::report::ConntrackHolder,
    host::conntrack::{Conntrack, entries},
    pods::Resolver,
};

/// How often a nearly full table is sampled. A sample takes some milliseconds.
const INTERVAL: Duration = Duration::from_secs(10);
/// The number of entries in a sample: enough to estimate a share to within two percentage points.
const SAMPLE: usize = 2_000;
/// Clients that are reported.
const REPORTED: usize = 3;

/// Samples the table.
#[derive(Default)]
pub struct ConntrackHolders {
    sampled: Option<Instant>,
    /// True once the reason why the table cannot be read has been logged.
    is_logged: bool,
}

impl ConntrackHolders {
    /// Updates `holders` if that is due. The list is empty unless the table is at least 90 % full.
    pub fn update(
        &mut self,
        table: Option<Conntrack>,
        resolver: &Mutex<Resolver>,
        holders: &mut Vec<ConntrackHolder>,
    ) {
        if !table.is_some_and(is_nearly_full) {
            holders.clear();
            return;
        }
        if self.sampled.is_some_and(|at| at.elapsed() < INTERVAL) {
            return;
        }
        self.sampled = Some(Instant::now());
        *holders = match entries::sample_clients(SAMPLE) {
            Ok(clients) => {
                let resolver = lock(resolver);
                rank(&clients, |address| resolver.tracked_client(address))
            }
            Err(why) => {
                if !self.is_logged {
                    tracing::warn!("cannot read which clients fill the conntrack table: {why}");
                    self.is_logged = true;
                }
                Vec::new()
            }
        };
    }
}

fn is_nearly_full(table: Conntrack) -> bool {
    // 0 is no limit.
    table.limit != 0 && u64::from(table.entries) * 10 >= u64::from(table.limit) * 9
}

/// The clients with the most entries, in descending order. The addresses of one pod count together.
fn rank(clients: &[IpAddr], owner: impl Fn(&IpAddr) -> Option<Arc<Owner>>) -> Vec<ConntrackHolder> {
    let mut by_address: HashMap<IpAddr, usize> = HashMap::new();
    for client in clients {
        *by_address.entry(*client).or_default() += 1;
    }
    let mut by_address: Vec<(IpAddr, usize)> = by_address.into_iter().collect();
    by_address.sort_unstable_by_key(|(address, entries)| (Reverse(*entries), *address));
    let mut holders: Vec<ConntrackHolder> = Vec::new();
    let mut places: HashMap<Arc<Owner>, usize> = HashMap::new();
    for (address, entries) in by_address {
        let share = entries as f64 / clients.len() as f64;
        let owner = owner(&address);
        let place = owner
            .clone()
            .map(|owner| *places.entry(owner).or_insert(holders.len()));
        match place.and_then(|place| holders.get_mut(place)) {
            Some(holder) => holder.share += share,
            None => holders.push(ConntrackHolder {
                owner,
                address,
                share,
            }),
        }
    }
    holders.sort_by(|a, b| b.share.total_cmp(&a.share));
    holders.truncate(REPORTED);
    holders
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_without_a_limit_is_never_full() {
        let is_full = |entries, limit| {
            is_nearly_full(Conntrack {
                entries,
                limit,
                counters: None,
            })
        };
        assert!(is_full(900, 1000) && is_full(u32::MAX, u32::MAX));
        assert!(!is_full(899, 1000) && !is_full(5000, 0));
    }

    #[test]
    fn the_addresses_of_a_pod_count_together() {
        let address = |last| IpAddr::from([10, 0, 0, last]);
        // 4 of a server outside, 3 and 2 of one pod, 1 of another.
        let clients = [9, 9, 9, 9, 1, 1, 1, 2, 2, 3].map(address);
        let pods = HashMap::from([(1, "zmon"), (2, "zmon"), (3, "cart")]);
        let pods: HashMap<IpAddr, &str> =
            (pods.into_iter().map(|(last, pod)| (address(last), pod))).collect();
        let owner = |address: &IpAddr| Some(Owner::new("shop", pods.get(address)?));
        let holders: Vec<_> = rank(&clients, owner)
            .into_iter()
            .map(|holder| {
                let owner = holder.owner.map(|owner| owner.pod().to_owned());
                (owner, holder.address, (holder.share * 10.0).round() as u32)
            })
            .collect();
        let expected = [
            (Some("zmon".to_owned()), address(1), 5),
            (None, address(9), 4),
            (Some("cart".to_owned()), address(3), 1),
        ];
        assert_eq!(holders, expected);
        assert_eq!(rank(&[], owner), []);
    }
}
