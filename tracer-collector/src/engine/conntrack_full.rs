//! Remembers when conntrack dropped packets while its table was full. Conntrack also drops packets for other reasons.

use std::time::{Duration, Instant};

use crate::host::conntrack::Conntrack;

/// Must get every reading, because the table may be full in only one of them.
#[derive(Default)]
pub struct FullConntrack {
    before: Option<Conntrack>,
    last: Option<Instant>,
}

impl FullConntrack {
    /// Adds a reading. Returns when the full table last dropped packets, if that is in the window.
    pub fn note(&mut self, table: Conntrack, now: Instant, window: Duration) -> Option<Instant> {
        let before = self.before.replace(table)?;
        let is_full = |reading: Conntrack| {
            reading.limit > 0 && 100 * u64::from(reading.entries) >= 95 * u64::from(reading.limit)
        };
        if table.counters?.drops > before.counters?.drops && (is_full(table) || is_full(before)) {
            self.last = Some(now);
        }
        self.last.filter(|at| now.duration_since(*at) <= window)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::conntrack::Counters;

    #[test]
    fn drops_near_a_full_reading_mark_the_table_full_for_one_window() {
        let (start, mut full) = (Instant::now(), FullConntrack::default());
        let at = |second: u64| start + Duration::from_secs(second);
        for (second, entries, drops, expected) in [
            (0, 10, 5, None),
            (1, 10, 6, None),
            (2, 100, 6, None),
            (3, 10, 9, Some(3)),
            (4, 10, 10, Some(3)),
            (64, 10, 10, None),
        ] {
            let counters = Some(Counters {
                drops,
                ..Counters::default()
            });
            let table = Conntrack {
                entries,
                limit: 100,
                counters,
            };
            let noted = full.note(table, at(second), Duration::from_mins(1));
            assert_eq!(noted, expected.map(at), "{second}");
        }
    }
}
