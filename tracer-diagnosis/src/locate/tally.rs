//! Compares two shares of failures.

use crate::thresholds::CONFIDENCE_Z;

/// Calls of one side of a comparison.
#[derive(Clone, Copy, Default)]
pub(super) struct Tally {
    pub failed: u64,
    pub all: u64,
}

impl Tally {
    /// The range in which the true share of failures lies, with a confidence of 95 % (Wilson's score interval).
    pub fn interval(self) -> [f64; 2] {
        const Z: f64 = CONFIDENCE_Z;
        let all = self.all.max(self.failed).max(1) as f64;
        let share = self.failed as f64 / all;
        let middle = share + Z * Z / (2.0 * all);
        let spread = Z * (share * (1.0 - share) / all + Z * Z / (4.0 * all * all)).sqrt();
        [middle - spread, middle + spread].map(|of| of / (1.0 + Z * Z / all))
    }

    /// True if chance does not explain that these fail more often than the others.
    pub fn fails_more_than(self, others: Self) -> bool {
        self.interval()[0] > others.interval()[1]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_counts_only_if_chance_does_not_explain_it() {
        let differs = |[failed, all]: [u64; 2], working| {
            Tally { failed, all }.fails_more_than(Tally {
                failed: 0,
                all: working,
            })
        };
        assert!(differs([12, 12], 20));
        assert!(differs([50, 1000], 2000));
        assert!(!differs([12, 12], 1));
        assert!(!differs([5, 1000], 200));
    }
}
