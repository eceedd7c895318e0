//! Serializes an [`Instant`] so that another process can read it, for serde's `with`. It is stored as nanoseconds of
//! `CLOCK_MONOTONIC`, which is the same for all processes until the machine reboots.

use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::host::clock::monotonic;

/// An [`Instant`] and the `CLOCK_MONOTONIC` time of the same moment. Both clocks run at the same rate, so one pair is
/// enough, and converting two moments never changes their order. The fastest of several samples is used, because the process
/// may be preempted between reading the two clocks.
static ANCHOR: LazyLock<(Instant, Duration)> = LazyLock::new(|| {
    let look = || {
        let (before, clock, after) = (Instant::now(), monotonic(), Instant::now());
        (after - before, (before, clock))
    };
    let narrowest = (0..16).map(|_| look()).min_by_key(|(width, _)| *width);
    narrowest.expect("there are some").1
});

fn to_ns(moment: Instant) -> u64 {
    let (now, clock) = *ANCHOR;
    let at = match now.checked_duration_since(moment) {
        Some(age) => clock.saturating_sub(age),
        None => clock + moment.duration_since(now),
    };
    u64::try_from(at.as_nanos()).unwrap_or(u64::MAX)
}

/// Converts a `CLOCK_MONOTONIC` time in nanoseconds, as `bpf_ktime_get_ns` gives it. A time in the future becomes now.
pub fn from_ns(ns: u64) -> Instant {
    let (now, clock) = *ANCHOR;
    let at = Duration::from_nanos(ns);
    let moment = if at < clock {
        now.checked_sub(clock.saturating_sub(at))
    } else {
        now.checked_add(at.saturating_sub(clock))
    };
    let now = Instant::now();
    moment.map_or(now, |moment| moment.min(now))
}

/// Writes an [`Instant`] as nanoseconds.
pub fn serialize<S: Serializer>(moment: &Instant, to: S) -> Result<S::Ok, S::Error> {
    to_ns(*moment).serialize(to)
}

/// Reads an [`Instant`] from nanoseconds.
pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Instant, D::Error> {
    u64::deserialize(from).map(from_ns)
}

/// The same functions for an optional [`Instant`].
pub mod option {
    use super::{Deserialize, Deserializer, Instant, Serialize, Serializer, from_ns, to_ns};

    /// Writes an optional [`Instant`].
    pub fn serialize<S: Serializer>(moment: &Option<Instant>, to: S) -> Result<S::Ok, S::Error> {
        moment.map(to_ns).serialize(to)
    }

    /// Reads an optional [`Instant`].
    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Instant>, D::Error> {
        Ok(Option::deserialize(from)?.map(from_ns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instant_round_trips_through_nanoseconds() {
        let before = Instant::now();
        let moment = before
            .checked_sub(Duration::from_millis(1500))
            .expect("the machine has run for longer");
        assert_eq!(from_ns(to_ns(moment)), moment);
        assert_eq!(from_ns(to_ns(before)), before);
    }

    #[test]
    fn future_instant_is_clamped_to_now() {
        let before = Instant::now();
        let moment = from_ns(to_ns(before + Duration::from_mins(1)));
        assert!(before <= moment && moment <= Instant::now());
        assert!(from_ns(u64::MAX) <= Instant::now());
    }
}
