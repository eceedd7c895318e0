//! Divides the plugin's memory among the nodes of a question.
//!
//! Above 1,536 nodes, an even share is too small for a failing node. But most nodes are healthy, and need less.

use std::cell::Cell;

use tracer_model::observation::{LEAST_LIMIT, LEAST_SHARE, LIMIT};

/// What the observations of all nodes share.
const SHARED: usize = 24 << 20;
/// So many nodes may exceed an even share. The judge's memory grows with each.
const RESERVE: usize = 256;

/// See the module.
pub struct Share {
    even: usize,
    exceeded: Cell<usize>,
}

impl Share {
    pub fn among(nodes: usize) -> Self {
        Self {
            even: (SHARED / nodes.max(1)).clamp(LEAST_LIMIT, LIMIT),
            exceeded: Cell::new(0),
        }
    }

    /// The limit for the next node.
    pub fn limit(&self) -> usize {
        if self.exceeded.get() < RESERVE {
            self.even.max(LEAST_SHARE)
        } else {
            self.even
        }
    }

    /// Notes the size of an answer.
    pub fn charge(&self, size: usize) {
        self.exceeded
            .update(|nodes| nodes + usize::from(size > self.even));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_large_answers_lower_the_limit() {
        for (nodes, last) in [(1_536, LEAST_SHARE), (10_000, LEAST_LIMIT)] {
            let share = Share::among(nodes);
            (0..nodes).for_each(|_| share.charge(LEAST_LIMIT));
            for _ in 0..RESERVE {
                assert_eq!(share.limit(), LEAST_SHARE);
                share.charge(LEAST_SHARE);
            }
            assert_eq!(share.limit(), last);
        }
    }
}
