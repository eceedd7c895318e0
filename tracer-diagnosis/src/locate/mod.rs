//! Where calls fail, whatever the cause is.
//!
//! - [`route`] finds the caller, the translations and the server.
//! - [`traced`] gives a symptom the place at which a trace has seen its packets end.
//! - [`calls`] gives calls a form in which two nodes can compare them.
//! - [`contrast`] finds the smallest group that fails while the rest works.
//! - [`links`] finds the node or the pair of nodes at which lost or delayed packets gather.
//! - [`lookups`] follows a lookup to the server that first fails it.
//! - [`next_hops`] checks the neighbour entries on the way.
//! - `past` finds what the calls did before.
//! - [`refusing`] finds the host that cannot answer for such an entry, because its table is full.

pub mod calls;
pub mod client;
pub mod contrast;
pub mod links;
pub mod locator;
pub mod lookups;
pub mod next_hops;
pub(crate) mod past;
mod rate;
pub mod refusing;
pub mod route;
mod tally;
pub mod traced;
