//! What was wrong on the node, and when: the history of findings, as `tracer why --since` prints it.
//!
//! ```text
//! events ─► failures ─┐
//! report ─► snapshot ─┴► observer ─► tracker ─► archive ─► /api/v1/findings
//!           (what is wrong now)   (what changed)
//! ```
//!
//! A finding counts nothing itself. It has `rows`, and the `ledger` gives it the calls that have `failed` in them.
//!
//! Each look also gives the metrics an `assessment`: which of the counted failures are harmless. And it gives the
//! snapshot the start of each fault, so that verdicts and the timeline agree. During a fault, some looks also
//! keep `observations`.

mod about;
mod active;
mod archive;
mod assessment;
mod blamed;
mod clock;
mod failed;
mod failures;
mod file;
mod journal;
mod labels;
mod ledger;
mod log;
mod observations;
mod observed;
mod observer;
mod overlap;
mod pace;
mod record;
mod replay;
mod rows;
mod saved;
mod schedule;
mod store;
#[cfg(test)]
mod tests;
mod ties;
mod totals;
mod tracker;
mod upgrade;
mod watcher;

pub use self::{
    file::delete,
    journal::History,
    observations::Observations,
    replay::replay,
    store::Store,
    watcher::{Asker, Watcher},
};
pub use active::LONG;
