//! Follows conntrack's counter of invalid packets. It grows before the call fails, so it is followed all the time.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use tracer_model::facts::InvalidPackets;

use crate::host::conntrack;

/// A client may wait this long after the packet that ended its connection.
const LONGEST_WAIT: Duration = Duration::from_mins(2);

#[derive(Default)]
pub struct Invalid {
    last: Option<u64>,
    /// When the counter grew, and by how much.
    steps: VecDeque<(Instant, u64)>,
}

impl Invalid {
    pub fn note(&mut self, counter: Option<u64>, now: Instant, window: Duration) {
        let before = std::mem::replace(&mut self.last, counter);
        let grown = counter
            .zip(before)
            .map_or(0, |(now, before)| now.saturating_sub(before));
        self.steps.extend((grown > 0).then_some((now, grown)));
        self.steps
            .retain(|(at, _)| now - *at <= window + LONGEST_WAIT);
    }

    pub fn fact(&self) -> Option<InvalidPackets> {
        (!self.steps.is_empty()).then(|| InvalidPackets {
            grown: self.steps.iter().map(|(_, grown)| grown).sum(),
            be_liberal: conntrack::is_liberal(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_growth_is_reported() {
        let (mut invalid, start) = (Invalid::default(), Instant::now());
        let grown = [(0, 70), (1, 72), (100, 73), (200, 73), (300, 0)].map(|(second, counter)| {
            invalid.note(
                Some(counter),
                start + Duration::from_secs(second),
                Duration::from_mins(1),
            );
            invalid.fact().map(|fact| fact.grown)
        });
        assert_eq!(grown, [None, Some(2), Some(3), Some(1), None]);
    }
}
