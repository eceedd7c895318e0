//! The locks of the agent, in the order in which a thread may take them.
//!
//! The collector owns its state alone, without a lock. What threads share is behind these:
//!
//! 1. The text of `/metrics` (`export/exposition.rs`), one lock for each format. Held while the text is made, so that
//!    others who want the same text wait for it. Making it takes no other lock of this list.
//! 2. The resolver ([`crate::pods::Resolver`]). The collector holds it while it attributes a reading, the ring's reader
//!    while it looks up the pod of one event. Either may refresh the resolver, which then asks the pod sources. The thread
//!    that looks up source ports and the one that names other ends hold it for the owner of one address.
//! 3. The state that a pod source, the list of nodes or the directory of names shares with its own task (`pods/cri`,
//!    `pods/kubernetes`).
//! 4. The latest report (`engine/reports.rs`), the latest facts (`engine/node_facts.rs`), the events that are held
//!    (`export/events.rs`), the clues to failed lookups (`engine/clues.rs`), the handles of the workers, the latest
//!    assessment and the pods that have series (`engine.rs`), the finished traces (`engine/traces.rs`), the history of findings
//!    (`history/journal.rs`) and the list of HTTP connections (`agent/serve.rs`). Each is held for a moment, and none
//!    together with another of these.
//! 5. The programs that are still to be verified (`bpf/load/verify.rs`), at the start only. Held while the next one is
//!    taken.
//! 6. Log lines that are held back (`tracer_top::held_log`): a thread may log whatever it holds.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks. What a holder that panicked leaves behind is still plain figures.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
