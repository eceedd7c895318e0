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

/// Most addresses that are remembered.
const REMEMBERED: usize = 1000;

pub(super) struct Shared {
    pub answers: Mutex<Answers>,
    /// Questions that have ended.
    pub ended: AtomicU64,
}

pub(super) struct Answers {
    pub known: HashMap<Question, Answer>,
    pub budget: Budget,
    pub turns: Turns<Question>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Question {
    /// Who has this address?
    Address(IpAddr),
    /// Which Service has this node port? True for IPv4.
    NodePort(u16, bool),
    /// Which load balancer has this address of a node, with this TCP port?
    Balancer(SocketAddr),
    /// Which pods of this namespace have these labels? The time is that of the last change of their endpoints.
    Pods(String, Labels, SystemTime),
    /// Which Services may this namespace and name stand for?
    Named(String, String),
    /// Which policies do not allow this?
    Traffic(Traffic),
    /// Which other kinds of policies does the cluster have?
    PolicyKinds,
}

#[derive(Default)]
pub(super) struct Answer {
    pub leases: Leases,
    pub occupancy: Occupancy,
    pub is_unallocated: bool,
    pub blocked: Option<Blocked>,
    pub selection: Option<Arc<Selection>>,
    pub named: Option<Arc<Named>>,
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

    /// True if a Service had no ready endpoints and may have some by now, or if a failure does not fit its endpoints. Also
    /// true if a pod may have ended.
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
    /// Forgets the oldest answer if there are too many, but not the one to this question.
    pub fn make_room(&mut self, kept: &Question) {
        if self.known.len() < REMEMBERED {
            return;
        }
        let ended = self
            .known
            .iter()
            .filter(|(question, of)| !of.is_pending && *question != kept);
        let oldest = ended.min_by_key(|(_, of)| of.at.map(|(at, _)| at));
        if let Some(oldest) = oldest.map(|(question, _)| question.clone()) {
            self.known.remove(&oldest);
        }
    }
}
