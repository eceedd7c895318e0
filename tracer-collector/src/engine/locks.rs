//! The locks of the agent, in the order in which a thread may take them.
//!
//! The collector does not share its state, so it needs no lock. These locks protect the shared state:
//!
//! 1. The text of `/metrics` (`export/exposition.rs`), one lock for each format. Held while the text is built, so that
//!    other requests for the same text wait for it. Building it takes no other lock of this list.
//! 2. The resolver ([`crate::pods::Resolver`]). The collector holds it while it attributes a reading, the ring's reader
//!    while it looks up the pod of one event. Either may refresh the resolver, which then asks the pod sources. The
//!    `port_holders` and `peer_names` threads hold it while they look up the owner of one address.
//! 3. The state that a pod source, the list of nodes or the directory of names shares with its own task (`pods/cri`,
//!    `pods/kubernetes`).
//! 4. The latest report (`engine/reports.rs`), the latest facts (`engine/node_facts.rs`), the events that are held
//!    (`export/events.rs`), the clues to failed lookups (`engine/clues.rs`), the handles of the workers, the latest
//!    assessment and the pods that have series (`engine.rs`), the finished traces (`engine/traces.rs`), the questions that wait for facts
//!    (`engine/node_facts/questions.rs`), the history of findings
//!    (`history/journal.rs`) and the list of HTTP connections (`agent/serve.rs`). Each is held for a moment, and none
//!    together with another of these.
//! 5. The programs that are still to be verified (`bpf/load/verify.rs`), at the start only. Held while a thread takes the
//!    next program.
//! 6. Log lines that are held back (`tracer_top::held_log`). A thread may log while it holds any other lock.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex, even a poisoned one: a holder that panicked leaves only plain figures, which are still usable.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
