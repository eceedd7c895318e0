//! Which series of a pod exist with the value 0.
//!
//! `increase()` sees the first failure only if an earlier scrape saw 0. But a 0 for every value of every label would be twice
//! as many series as a healthy pod needs. So:
//! - a pod without traffic of a [`Kind`] has no series of that kind;
//! - a pod with traffic shows the usual failures of that kind with 0 ([`Expected::USUAL`]), the others from their first
//!   count;
//! - once something of that kind has failed, the pod shows all series of the kind, so that a new sort of failure is an
//!   increase.
//!
//! The node's series always exist.

use tracer_common::{
    dns::{self, Cause},
    neigh::{self, Gc},
    tcp,
};

/// The value of a label that is known in advance.
pub trait Expected: Copy + PartialEq + 'static {
    /// The values that exist with 0 once a pod has had traffic of their kind.
    const USUAL: &'static [Self];
}

impl Expected for dns::Outcome {
    /// Failed outcomes are missing here, because the causes show them.
    const USUAL: &'static [Self] = &[Self::NoError];
}

impl Expected for Cause {
    const USUAL: &'static [Self] = &[
        Self::NoAnswer,
        Self::Server,
        Self::NeighbourTableFull,
        Self::NeighbourUnresolved,
        Self::Netfilter,
        Self::PortUnreachable,
    ];
}

impl Expected for tcp::Outcome {
    const USUAL: &'static [Self] = &[
        Self::Established,
        Self::Refused,
        Self::Timeout,
        Self::Unreachable,
    ];
}

impl Expected for Gc {
    const USUAL: &'static [Self] = &[];
}

/// Decides which series of one kind a pod shows. Each address family is a kind of its own.
#[derive(Clone, Copy)]
pub struct Kind {
    has_failed: bool,
}

impl Kind {
    /// Lookups.
    pub fn dns(counts: &dns::Counts) -> Self {
        Self {
            has_failed: counts.failed() > 0,
        }
    }

    /// Connections.
    pub fn tcp(counts: &tcp::Counts) -> Self {
        Self {
            has_failed: counts.failed() > 0,
        }
    }

    /// Neighbours of one family. Entries evicted from a full table count as failures.
    pub fn neighbours(counts: &neigh::Counts) -> Self {
        let forced = counts.evictions[Gc::Forced as usize];
        Self {
            has_failed: counts.table_full + counts.forced_gc + forced > 0,
        }
    }

    /// The values of a metric that are shown, with their counts.
    pub fn shown<T: Expected>(
        self,
        counted: impl IntoIterator<Item = (T, u64)>,
    ) -> impl Iterator<Item = (T, u64)> {
        counted
            .into_iter()
            .filter(move |(value, n)| self.shows(*n) || T::USUAL.contains(value))
    }

    /// Decides whether to show a counter that a healthy pod does not need: only if it is above 0, or this kind has failed.
    pub fn shows(self, n: u64) -> bool {
        n > 0 || self.has_failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn causes(counts: &dns::Counts) -> Vec<(&'static str, u64)> {
        Kind::dns(counts)
            .shown(Cause::ALL.into_iter().zip(counts.causes))
            .map(|(cause, n)| (cause.name(), n))
            .collect()
    }

    #[test]
    fn common_causes_start_at_zero_and_all_appear_after_a_failure() {
        let mut counts = dns::Counts::default();
        counts.outcomes[dns::Outcome::NxDomain as usize] = 7; // no failure
        let healthy = causes(&counts);
        assert!(healthy.iter().all(|(_, n)| *n == 0), "{healthy:?}");
        assert_eq!(healthy.len(), Cause::USUAL.len());
        counts.outcomes[dns::Outcome::Timeout as usize] = 1;
        counts.causes[Cause::SocketBufferFull as usize] = 1;
        let failing = causes(&counts);
        assert_eq!(failing.len(), Cause::ALL.len());
        assert!(failing.contains(&("socket_buffer_full", 1)));
    }

    #[test]
    fn rare_series_appear_with_their_first_count() {
        let mut counts = neigh::Counts::default();
        let shown = |counts: &neigh::Counts| {
            let of_each = Gc::ALL.into_iter().zip(counts.evictions);
            Kind::neighbours(counts)
                .shown(of_each)
                .map(|(gc, n)| (gc.name(), n))
                .collect::<Vec<_>>()
        };
        assert_eq!(shown(&counts), []);
        counts.evictions[Gc::Periodic as usize] = 2;
        assert_eq!(shown(&counts), [("periodic", 2)]);
        counts.table_full = 1;
        assert_eq!(
            shown(&counts),
            [("forced", 0), ("periodic", 2), ("other", 0)]
        );
    }
}
