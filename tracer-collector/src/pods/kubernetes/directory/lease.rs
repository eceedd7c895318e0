//! Which object has an address of the cluster, and since when.

use std::{
    collections::BTreeSet,
    net::IpAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

use super::spec::Spec;

/// Most owners of one address that are remembered.
const MOST: usize = 4;
/// How long a Service counts as one without ready endpoints after the API server has shown that.
pub(super) const NOT_READY: Duration = Duration::from_secs(5);

/// The time range of a failure, from the first packet to the end.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// When it began.
    pub from: SystemTime,
    /// When it failed.
    pub to: SystemTime,
}

/// An object that has an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holder {
    /// A Service.
    Service {
        /// `NAMESPACE/NAME`.
        name: String,
        /// `None`: not known.
        endpoints: Option<Arc<Endpoints>>,
        /// Its ports, selector and policies.
        spec: Arc<Spec>,
    },
    /// A pod with a network of its own.
    Pod {
        /// `NAMESPACE/NAME`.
        name: String,
        /// Where it runs.
        node: Option<String>,
    },
    /// A node.
    Node(String),
}

/// The endpoints of a Service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoints {
    /// The endpoints have not changed since this time.
    pub since: SystemTime,
    /// When they were read from the API server.
    pub read: SystemTime,
    /// True if at least one is ready.
    pub any_ready: bool,
    /// The pods behind the Service, ready or not. Empty if there are many.
    pub pods: Vec<(IpAddr, Holder)>,
    /// The address and the `NAMESPACE/NAME` of the first and the last ready pod.
    pub samples: Vec<(IpAddr, String)>,
    /// The number of endpoints, ready or not.
    pub all: usize,
    /// How many are ready.
    pub ready: usize,
    /// The nodes of the ready endpoints. `None` if an endpoint does not name its node.
    pub nodes: Option<BTreeSet<String>>,
    /// The Service's ports that have ready endpoints: each port's name, and its number on the endpoints.
    pub ports: BTreeSet<(String, u16)>,
    /// True if they have changed since they were first written.
    pub was_updated: bool,
    /// True if the Service has never had other pods than these.
    pub are_first: bool,
}

impl Endpoints {
    /// True if none was ready at this time.
    pub fn lacked_ready(&self, at: SystemTime) -> bool {
        !self.any_ready && self.since <= at && at <= self.read + NOT_READY
    }

    /// True if they are known to have changed after this time. For an object without a timestamp, `since` is `read`.
    pub fn changed_after(&self, time: SystemTime) -> bool {
        self.was_updated && self.since != self.read && self.since > time
    }
}

/// An address, and the object that has it or had it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    pub holder: Holder,
    /// The holder certainly had the address at this time. It may have got it earlier.
    pub since: SystemTime,
    /// The holder did not have the address before this time.
    pub not_before: SystemTime,
    /// `None`: it still has the address.
    pub until: Option<SystemTime>,
}

/// The holder of an address at the time of a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// The object that had the address.
    pub holder: Holder,
    /// True if the holder no longer had the address when the failure ended, and no other object had it.
    pub is_gone: bool,
}

impl Holder {
    /// True for a Service that is known to have no ready endpoint.
    pub(super) fn lacks_endpoints(&self) -> bool {
        matches!(self, Self::Service { endpoints: Some(known), .. } if !known.any_ready)
    }

    /// True if both are the same object, whatever has changed about it.
    fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Service { name, .. }, Self::Service { name: other, .. })
            | (Self::Pod { name, .. }, Self::Pod { name: other, .. })
            | (Self::Node(name), Self::Node(other)) => name == other,
            _ => false,
        }
    }
}

/// All known leases of one address, the latest last.
#[derive(Clone, Debug, Default)]
pub(super) struct Leases(Vec<Lease>);

impl Leases {
    /// The current or last lease.
    pub fn latest(&self) -> Option<&Lease> {
        self.0.last()
    }

    /// Merges in the leases that the API server shows at this time.
    pub fn update(&mut self, mut current: Vec<Lease>, now: SystemTime) {
        for old in self.0.drain(..) {
            let mut same = current
                .iter_mut()
                .filter(|new| new.holder.is_same(&old.holder));
            match same.next() {
                // After a container restarts, the pod's object no longer shows its first start. So keep the earlier time.
                Some(new) if old.until.is_none() => new.since = new.since.min(old.since),
                Some(_) => {}
                None => {
                    let until = old.until.or(Some(now));
                    current.push(Lease { until, ..old });
                }
            }
        }
        current.sort_by_key(|lease| lease.since);
        let surplus = current.len().saturating_sub(MOST);
        current.drain(..surplus);
        self.0 = current;
    }

    /// The object that had the address during all of this time, or had it last. `None` if there is none, or if the address
    /// got another owner meanwhile.
    pub fn at(&self, span: Span) -> Option<Held> {
        let last = self.0.iter().rposition(|l| l.since <= span.to)?;
        let (last, later) = (&self.0[last], &self.0[last + 1..]);
        let is_gone = last.until.is_some_and(|until| until < span.to);
        // The next holder may have got the address before its `since`.
        let is_replaced = is_gone && later.iter().any(|l| l.not_before <= span.to);
        (last.since <= span.from && !is_replaced).then(|| Held {
            holder: last.holder.clone(),
            is_gone,
        })
    }

    /// The object that has the address now.
    pub fn current(&self) -> Option<&Holder> {
        let last = self.0.last()?;
        last.until.is_none().then_some(&last.holder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    fn span(from: u64, to: u64) -> Span {
        Span {
            from: at(from),
            to: at(to),
        }
    }

    fn lease(name: &str, since: u64) -> Lease {
        let holder = Holder::Pod {
            name: name.to_owned(),
            node: None,
        };
        Lease {
            holder,
            since: at(since),
            not_before: at(since),
            until: None,
        }
    }

    fn named(leases: &Leases, from: u64, to: u64) -> Option<(String, bool)> {
        let held = leases.at(span(from, to))?;
        let Holder::Pod { name, .. } = held.holder else {
            panic!("{held:?}");
        };
        Some((name, held.is_gone))
    }

    #[test]
    fn address_is_named_after_its_owner_at_the_time_of_failure() {
        let mut leases = Leases::default();
        leases.update(vec![lease("a/old", 10)], at(20));
        let old = |is_gone| Some(("a/old".to_owned(), is_gone));
        assert_eq!(named(&leases, 12, 15), old(false));
        assert_eq!(named(&leases, 9, 15), None, "it came meanwhile");
        assert_eq!(named(&leases, 5, 9), None, "it came later");

        // The address has no owner, and then belongs to another pod.
        leases.update(Vec::new(), at(30));
        assert_eq!(named(&leases, 25, 29), old(false));
        assert_eq!(named(&leases, 25, 35), old(true));
        assert_eq!(leases.current(), None);
        leases.update(vec![lease("a/new", 40)], at(50));
        assert_eq!(named(&leases, 31, 35), old(true));
        assert_eq!(named(&leases, 31, 45), None, "it changed meanwhile");
        assert_eq!(named(&leases, 41, 45), Some(("a/new".to_owned(), false)));
    }

    #[test]
    fn pod_with_unknown_start_is_not_confused_with_its_predecessor() {
        let job = Lease {
            until: Some(at(20)),
            ..lease("a/job", 10)
        };
        let restarted = Lease {
            not_before: at(30),
            ..lease("a/restarted", 100)
        };
        let mut leases = Leases::default();
        leases.update(vec![job, restarted], at(110));
        assert_eq!(named(&leases, 24, 25), Some(("a/job".to_owned(), true)));
        assert_eq!(named(&leases, 50, 51), None);
        let restarted = Some(("a/restarted".to_owned(), false));
        assert_eq!(named(&leases, 101, 102), restarted);
    }

    #[test]
    fn lack_of_ready_endpoints_is_valid_only_near_the_time_it_was_read() {
        let mut endpoints = Endpoints {
            are_first: false,
            since: at(10),
            read: at(20),
            any_ready: false,
            pods: Vec::new(),
            all: 0,
            ready: 0,
            nodes: None,
            ports: BTreeSet::new(),
            samples: Vec::new(),
            was_updated: false,
        };
        for (time, expected) in [(9, false), (10, true), (22, true), (40, false)] {
            assert_eq!(endpoints.lacked_ready(at(time)), expected, "{time}");
        }
        endpoints.any_ready = true;
        assert!(!endpoints.lacked_ready(at(20)));
    }

    #[test]
    fn few_owners_of_one_address_are_remembered() {
        let mut leases = Leases::default();
        for n in 0..100 {
            leases.update(vec![lease(&format!("a/{n}"), 10 * n)], at(10 * n + 1));
        }
        assert_eq!(leases.0.len(), MOST);
        assert_eq!(named(&leases, 990, 995), Some(("a/99".to_owned(), false)));
    }
}
