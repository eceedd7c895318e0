//! Which pods have failed for long, and still do. A finding may last although each of its pods has failed for a moment only:
//! one after the other.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use tracer_collector::{aggregate::NodeFigures, export::events::Follower};
use tracer_model::{event::Details, owner::Owner};

pub use crate::history::LONG;
/// Time without a failure after which the next one begins anew. The same as for the episodes in a pod's figures.
pub const CALM: Duration = Duration::from_mins(5);
/// Batches that are read at once, so that a flood of events does not keep the reader busy.
const BATCHES: usize = 100;

/// When each pod failed, by its events. The figures have no times for dropped packets and broken connections.
#[derive(Default)]
pub struct FailingPods {
    pods: HashMap<Arc<Owner>, Span>,
}

/// From the first failure to the last.
#[derive(Clone, Copy)]
struct Span {
    since: SystemTime,
    last: SystemTime,
}

impl Span {
    fn is_long(self) -> bool {
        let length = self.last.duration_since(self.since);
        length.is_ok_and(|length| length >= LONG)
    }

    fn goes_on(self, now: SystemTime) -> bool {
        self.age(now) < LONG
    }

    /// Time since the last failure, or until then if the clock was set back.
    fn age(self, now: SystemTime) -> Duration {
        let age = now.duration_since(self.last);
        age.unwrap_or_else(|ahead| ahead.duration())
    }
}

impl FailingPods {
    /// Takes the new events.
    pub fn update(&mut self, events: &mut Follower) {
        for _ in 0..BATCHES {
            let batch = events.ready().events;
            if batch.is_empty() {
                break;
            }
            for event in &batch {
                if let Some(at) = event.time.known() {
                    for pod in server(&event.details).into_iter().chain([&event.pod]) {
                        self.note(pod, *at);
                    }
                }
            }
        }
        let now = SystemTime::now();
        self.pods.retain(|_, span| span.age(now) < CALM);
    }

    fn note(&mut self, pod: &Arc<Owner>, at: SystemTime) {
        let new = Span {
            since: at,
            last: at,
        };
        let span = self.pods.entry(Arc::clone(pod)).or_insert(new);
        if at.duration_since(span.last).is_ok_and(|gap| gap >= CALM) {
            *span = new;
        }
        // Events are not strictly in order.
        span.last = span.last.max(at);
    }

    /// True if the pod, `NS/NAME`, has failed for long and still does. Its figures decide if they show what fails now.
    pub fn fails_for_long(&self, node: &NodeFigures, pod: &str, now: SystemTime) -> bool {
        let Some((namespace, name)) = pod.split_once('/') else {
            return false;
        };
        let owner = Owner::new(namespace, name);
        let figures = node.owners.get(&owner);
        let episodes = figures.map_or(&[][..], |figures| &figures.episodes);
        let episodes = episodes.iter().map(|episode| Span {
            since: episode.since,
            last: episode.last,
        });
        let mut present = episodes.filter(|span| span.goes_on(now)).peekable();
        if present.peek().is_some() {
            return present.any(Span::is_long);
        }
        let events = self.pods.get(&owner);
        events.is_some_and(|span| span.is_long() && span.goes_on(now))
    }
}

/// The pod of this node that a failed call was meant for.
fn server(details: &Details) -> Option<&Arc<Owner>> {
    match details {
        Details::ConnectFailure(connection) => connection.last_owner.as_ref()?.known(),
        Details::DnsFailure(lookup) => lookup.server_pod.as_ref()?.last_owner.known(),
        Details::Drop { last_owner, .. } => last_owner.as_ref()?.known(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use tracer_collector::aggregate::{Figures, episodes::Episode, window::Attempts};
    use tracer_model::event::FailureKind;

    fn at(second: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(second)
    }

    /// Figures in which shop/cart has these episodes: first and last failure.
    fn node(episodes: &[(u64, u64)]) -> NodeFigures {
        let episode = |&(since, last): &(u64, u64)| Episode {
            kind: FailureKind::SynLost,
            since: at(since),
            last: at(last),
            whole: Attempts::default(),
            recent: Attempts::default(),
            recent_since_failure: 0,
            last_success: None,
        };
        let figures = Figures {
            episodes: episodes.iter().map(episode).collect(),
            ..Figures::default()
        };
        NodeFigures {
            owners: BTreeMap::from([(Owner::new("shop", "cart"), figures)]),
            ..NodeFigures::default()
        }
    }

    #[test]
    fn only_a_long_ongoing_episode_counts_as_failing() {
        let fails = |episodes: &[(u64, u64)], now| {
            FailingPods::default().fails_for_long(&node(episodes), "shop/cart", at(now))
        };
        assert!(fails(&[(1000, 1030)], 1035));
        assert!(!fails(&[(1000, 1029)], 1035), "for a moment");
        assert!(!fails(&[(1000, 1030)], 1060), "it is over");
        assert!(
            !fails(&[(1000, 1900), (5000, 5001)], 5005),
            "the long one is over"
        );
        assert!(!fails(&[], 1035));
    }

    #[test]
    fn events_alone_can_mark_a_pod_as_failing() {
        let mut failing = FailingPods::default();
        let cart = Owner::new("shop", "cart");
        let fails = |failing: &FailingPods, now| {
            // The figures still show what failed long ago.
            failing.fails_for_long(&node(&[(1000, 1900)]), "shop/cart", at(now))
        };
        failing.note(&cart, at(5000));
        failing.note(&cart, at(5020));
        assert!(!fails(&failing, 5025), "for a moment");
        failing.note(&cart, at(5040));
        assert!(fails(&failing, 5045));
        assert!(!fails(&failing, 5070), "it is over");
        // After five minutes, the next failure begins anew.
        failing.note(&cart, at(5340));
        assert!(!fails(&failing, 5345));
        assert!(!failing.fails_for_long(&node(&[]), "shop/other", at(5045)));
    }
}
