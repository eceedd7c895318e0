//! Limits how many cells are between the start of their fault and their recording.

use std::sync::{Condvar, Mutex, PoisonError};

/// With more questions at once, the agents take so much CPU time that healthy lookups become slow.
const AT_ONCE: usize = 6;

#[derive(Default)]
pub struct Gate {
    inside: Mutex<usize>,
    freed: Condvar,
}

/// Dropping a slot frees it.
pub struct Slot<'a>(&'a Gate);

impl Gate {
    /// Waits for a free slot.
    pub fn enter(&self) -> Slot<'_> {
        let inside = self.inside.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.freed.wait_while(inside, |inside| *inside >= AT_ONCE);
        *waited.unwrap_or_else(PoisonError::into_inner) += 1;
        Slot(self)
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        *self.0.inside.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        self.0.freed.notify_one();
    }
}
