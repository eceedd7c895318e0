//! Pods of this node that get or lose their addresses.

use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    sync::{Arc, Mutex},
    time::{Instant, SystemTime},
};

use tracer_model::{
    change::{Action, Change, MOST_RANGES, Object},
    owner::Owner,
};

use super::log::{Log, change};
use crate::{engine::locks::lock, export::time_of_day::before, pods::Resolver};

/// The owner of each address, and when it was noticed.
type Owners = HashMap<IpAddr, (Arc<Owner>, Instant)>;

/// [`Resolver::decisions`] at the last check, and the owners at that time.
#[derive(Default)]
pub struct Pods(Option<(u64, Owners)>);

impl Pods {
    pub fn step(&mut self, resolver: &Mutex<Resolver>, log: &mut Log, now: Instant) {
        let resolver = lock(resolver);
        let decisions = resolver.decisions();
        if !resolver.have_sources_answered()
            || self
                .0
                .as_ref()
                .is_some_and(|(known, _)| *known == decisions)
        {
            return;
        }
        let owned = |(address, _)| {
            let lease = resolver.lease(&address);
            Some((
                address,
                (
                    lease.owner.filter(|candidate| candidate.is_pod())?,
                    lease.noticed?,
                ),
            ))
        };
        let present: Owners = resolver.addresses().filter_map(owned).collect();
        let earlier = self.0.as_ref().map_or(&present, |(_, owners)| owners);
        let mut changes = Vec::new();
        for (has, lacks, action) in [
            (earlier, &present, Action::Deleted),
            (&present, earlier, Action::Created),
        ] {
            let mut pods: BTreeMap<String, (Instant, Vec<String>)> = BTreeMap::new();
            for (address, (pod, noticed)) in has
                .iter()
                .filter(|(at, holder)| lacks.get(*at) != Some(*holder))
            {
                let at = match action {
                    Action::Created => *noticed,
                    _ => resolver.lease(address).until.unwrap_or(now),
                };
                let (_, addresses) = pods.entry(pod.to_string()).or_insert((at, Vec::new()));
                addresses.push(address.to_string());
                addresses.truncate(MOST_RANGES);
            }
            changes.extend(pods.into_iter().map(|(pod, (at, ranges))| Change {
                ranges,
                ..change(
                    before(SystemTime::now(), at.elapsed()),
                    Object::Pod { pod },
                    action,
                )
            }));
        }
        drop(resolver);
        for change in changes {
            log.note(change);
        }
        self.0 = Some((decisions, present));
    }
}
