//! Finds deletions of routes and routing rules that may break traffic: those of pods that still exist, default routes, and
//! many rules at once. It is normal that a pod's routes are deleted when it ends.

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    net::IpAddr,
    time::{Duration, Instant, SystemTime},
};

use crate::host::route_changes::{Change, RouteKind};

/// Deletions by one process belong together if no more time than this is between them.
const GAP: Duration = Duration::from_secs(5);
/// Time from the last deletion until a burst is judged. By then a terminating pod is gone, and a route or rule that was only
/// replaced is back.
const SETTLE: Duration = Duration::from_secs(10);
/// Fewer deleted rules than this are not reported, unless one was for the address of a pod.
const MANY: u64 = 5;
/// Maximum number of deletions that wait to be judged. Further ones are not counted.
const MOST_WAITING: usize = 10_000;
/// Maximum length of a burst. A daemon may delete something every few seconds; its deletions are then reported in parts.
const LONGEST: Duration = Duration::from_mins(1);
/// Maximum number of pods that a report lists.
const MOST_PODS: usize = 16;
/// How many reports are kept, and for how long.
const KEPT: usize = 16;
const KEPT_FOR: Duration = Duration::from_hours(24);

/// What one process has deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteDeletion {
    /// The first deletion.
    pub time: SystemTime,
    /// The process, if it still ran.
    pub by: Option<String>,
    /// Routing rules.
    pub rules: u64,
    /// Routes to pods of this node that still exist.
    pub routes: u64,
    /// Default routes of the main table.
    pub default_routes: u64,
    /// The pods that lost a route or rule. Empty if there are too many to list.
    pub pods: BTreeSet<String>,
}

/// Deletions by one process, shortly after each other.
struct Burst {
    time: SystemTime,
    first: Instant,
    last: Instant,
    sender: u32,
    by: Option<String>,
    deleted: HashMap<(RouteKind, Vec<u8>), Option<IpAddr>>,
}

/// All deletions.
#[derive(Default)]
pub struct RouteDeletions {
    waiting: Vec<Burst>,
    reported: VecDeque<(Instant, RouteDeletion)>,
}

impl RouteDeletions {
    /// Adds a change. `name` returns the name of a process.
    pub fn note(&mut self, change: Change, now: Instant, name: impl Fn(u32) -> Option<String>) {
        let key = (change.what, change.identity);
        if !change.is_deleted {
            for burst in &mut self.waiting {
                burst.deleted.remove(&key);
            }
            return;
        }
        let waiting: usize = self.waiting.iter().map(|burst| burst.deleted.len()).sum();
        if waiting >= MOST_WAITING {
            return;
        }
        let goes_on = |burst: &&mut Burst| {
            burst.sender == change.sender
                && now.duration_since(burst.last) < GAP
                && now.duration_since(burst.first) < LONGEST
        };
        if let Some(burst) = self.waiting.iter_mut().find(goes_on) {
            burst.last = now;
            burst.deleted.insert(key, change.address);
            return;
        }
        self.waiting.push(Burst {
            time: SystemTime::now(),
            first: now,
            last: now,
            sender: change.sender,
            by: name(change.sender),
            deleted: HashMap::from([(key, change.address)]),
        });
    }

    /// True if [`Self::judge`] has something to do.
    pub fn is_due(&self, now: Instant) -> bool {
        self.waiting.iter().any(|burst| burst.is_due(now))
            || (self.reported.front()).is_some_and(|(at, _)| now.duration_since(*at) > KEPT_FOR)
    }

    /// Judges the deletions that are old enough. `pod_of` returns the pod of this node that has an address now, and already
    /// had it at the given time.
    pub fn judge(&mut self, now: Instant, pod_of: impl Fn(&IpAddr, Instant) -> Option<String>) {
        for burst in self.waiting.extract_if(.., |burst| burst.is_due(now)) {
            let deletion = burst.judge(&pod_of);
            if deletion.rules + deletion.routes + deletion.default_routes > 0 {
                self.reported.push_back((now, deletion));
            }
        }
        while self.reported.len() > KEPT
            || (self.reported.front()).is_some_and(|(at, _)| now.duration_since(*at) > KEPT_FOR)
        {
            self.reported.pop_front();
        }
    }

    /// The deletions that may break traffic, oldest first.
    pub fn reported(&self) -> impl Iterator<Item = &RouteDeletion> {
        self.reported.iter().map(|(_, deletion)| deletion)
    }
}

impl Burst {
    fn is_due(&self, now: Instant) -> bool {
        now.duration_since(self.last) >= SETTLE
    }

    fn judge(self, pod_of: impl Fn(&IpAddr, Instant) -> Option<String>) -> RouteDeletion {
        let mut found = RouteDeletion {
            time: self.time,
            by: self.by,
            rules: 0,
            routes: 0,
            default_routes: 0,
            pods: BTreeSet::new(),
        };
        let mut general_rules = 0;
        for ((what, _), address) in &self.deleted {
            let pod = address.and_then(|address| pod_of(&address, self.first));
            let is_of_pod = pod.is_some();
            found.pods.extend(pod);
            match (what, address) {
                (RouteKind::DefaultRoute, _) => found.default_routes += 1,
                (RouteKind::Route, _) => found.routes += u64::from(is_of_pod),
                (RouteKind::Rule, None) => general_rules += 1,
                (RouteKind::Rule, Some(_)) => found.rules += u64::from(is_of_pod),
            }
        }
        if found.pods.len() > MOST_PODS {
            found.pods.clear();
        }
        if general_rules >= MANY {
            found.rules += general_rules;
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: [u8; 4] = [10, 0, 3, 7];
    const GONE: [u8; 4] = [10, 0, 3, 8];

    fn deleted(what: RouteKind, number: u8, address: Option<[u8; 4]>) -> Change {
        Change {
            is_deleted: true,
            what,
            address: address.map(IpAddr::from),
            identity: vec![number],
            sender: 814,
        }
    }

    /// The reports for these changes: the numbers of rules, routes and default routes.
    fn reported(changes: impl IntoIterator<Item = Change>) -> Vec<(u64, u64, u64)> {
        let mut deletions = RouteDeletions::default();
        let now = Instant::now();
        for change in changes {
            deletions.note(change, now, |_| None);
        }
        let has_pod =
            |address: &IpAddr, _| (*address == IpAddr::from(POD)).then(|| "shop/cart".to_owned());
        deletions.judge(now + SETTLE / 2, has_pod);
        assert_eq!(deletions.reported().count(), 0, "too early");
        deletions.judge(now + SETTLE, has_pod);
        let found = deletions.reported();
        found
            .map(|deletion| (deletion.rules, deletion.routes, deletion.default_routes))
            .collect()
    }

    #[test]
    fn routes_and_rules_of_a_pod_that_ends_are_normal() {
        let deletions = |address| {
            [
                deleted(RouteKind::Route, 1, Some(address)),
                deleted(RouteKind::Rule, 2, Some(address)),
            ]
        };
        assert_eq!(reported(deletions(GONE)), []);
        assert_eq!(reported(deletions(POD)), [(1, 1, 0)]);
        // Many pods at once, on a node that is drained.
        let drained = (0..200).map(|number| deleted(RouteKind::Rule, number, Some(GONE)));
        assert_eq!(reported(drained), []);
    }

    #[test]
    fn many_rules_and_default_routes_are_reported() {
        let rules = |count| (0..count).map(|number| deleted(RouteKind::Rule, number, None));
        assert_eq!(reported(rules(4)), []);
        assert_eq!(reported(rules(112)), [(112, 0, 0)]);
        let default = deleted(RouteKind::DefaultRoute, 1, None);
        assert_eq!(reported([default]), [(0, 0, 1)]);
        // A node that has left the cluster.
        assert_eq!(reported([deleted(RouteKind::Route, 1, None)]), []);
    }

    #[test]
    fn replaced_route_is_not_reported_as_deleted() {
        let default = deleted(RouteKind::DefaultRoute, 1, None);
        let added = Change {
            is_deleted: false,
            sender: 0,
            ..default.clone()
        };
        assert_eq!(reported([default, added]), []);
    }

    #[test]
    fn each_process_has_its_own_report() {
        let mut deletions = RouteDeletions::default();
        let now = Instant::now();
        for (sender, at) in [(814, now), (815, now), (814, now + GAP * 2)] {
            let change = Change {
                sender,
                ..deleted(RouteKind::DefaultRoute, 1, None)
            };
            deletions.note(change, at, |sender| {
                (sender == 814).then(|| "dhcpcd".to_owned())
            });
        }
        deletions.judge(now + GAP * 2 + SETTLE, |_, _| None);
        let by: Vec<_> = deletions
            .reported()
            .map(|deletion| deletion.by.as_deref())
            .collect();
        assert_eq!(by, [Some("dhcpcd"), None, Some("dhcpcd")]);
        deletions.judge(now + KEPT_FOR * 2, |_, _| None);
        assert_eq!(deletions.reported().count(), 0);
    }
}
