//! The questions for the API server, and what it has answered.

use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::AtomicU64},
    time::{Duration, Instant, SystemTime},
};

use super::{
    budget::Budget,
    lease::{Holder, Leases, NOT_READY},
    occupant::Occupancy,
    policy::Labels,
    requests::named::Named,
    selection::Selection,
    traffic::{Blocked, Traffic},
    turns::Turns,
};
use crate::pods::record::{Annotated, Declarer};

/// Most addresses that are remembered.
const REMEMBERED: usize = 1000;

pub(super) struct Shared {
    pub answers: Mutex<Answers>,
    /// The number of questions that have ended.
    pub ended: AtomicU64,
}

pub(super) struct Answers {
    pub known: HashMap<Question, Answer>,
    pub budget: Budget,
    pub turns: Turns<Question>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Question {
    /// The object that has this address.
    Address(IpAddr),
    /// The Service that has this node port. The flag is true for IPv4.
    NodePort(u16, bool),
    /// The Service with a load balancer at this node address and TCP port.
    Balancer(SocketAddr),
    /// The pods of this namespace that have these labels. The time is when their endpoints last changed.
    Pods(String, Labels, SystemTime),
    /// The Services that this namespace and name may stand for.
    Named(String, String),
    /// The expected failures that the object with this kind, namespace and name declares.
    Annotated(Declarer, String, String),
    /// The policies that do not allow this traffic.
    Traffic(Traffic),
    /// The cluster's kinds of policies other than NetworkPolicies.
    PolicyKinds,
}

#[derive(Default)]
pub(super) struct Answer {
    pub leases: Leases,
    pub occupancy: Occupancy,
    pub is_unallocated: bool,
    /// True if the server was searched, and no object has the address.
    pub has_no_holder: bool,
    pub blocked: Option<Blocked>,
    pub selection: Option<Arc<Selection>>,
    pub named: Option<Arc<Named>>,
    pub annotated: Option<Arc<Annotated>>,
    pub policy_kinds: Vec<String>,
    /// When the server answered, and how long the answer is valid.
    pub at: Option<(Instant, Duration)>,
    pub is_pending: bool,
}

impl Shared {
    pub fn answers(&self) -> MutexGuard<'_, Answers> {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Answer {
    pub fn is_valid(&self, now: Instant) -> bool {
        self.at.is_some_and(|(at, valid_for)| now < at + valid_for)
    }

    /// True if the answer may be outdated although it is still valid:
    ///
    /// - a Service had no ready endpoints, and may have some by now;
    /// - a failure does not fit a Service's endpoints (`is_doubted`);
    /// - a pod may have ended.
    pub fn may_change(&self, now: Instant, is_doubted: bool) -> bool {
        let Some(Holder::Service {
            endpoints: Some(endpoints),
            ..
        }) = self.leases.current()
        else {
            return self.at.is_some_and(|(at, _)| {
                self.occupancy
                    .may_have_ended(now.saturating_duration_since(at))
            });
        };
        (is_doubted || !endpoints.any_ready) && self.at.is_some_and(|(at, _)| now >= at + NOT_READY)
    }
}

impl Answers {
    /// Removes the oldest answer if there are too many. Never removes the answer to `kept`.
    pub fn make_room(&mut self, kept: &Question) {
        if self.known.len() < REMEMBERED {
            return;
        }
        let ended = self
            .known
            .iter()
            .filter(|(question, answer)| !answer.is_pending && *question != kept);
        let oldest = ended.min_by_key(|(_, answer)| answer.at.map(|(at, _)| at));
        if let Some(oldest) = oldest.map(|(question, _)| question.clone()) {
            self.known.remove(&oldest);
        }
    }
}
