//! Links explained symptoms into findings, in this order:
//!
//! 1. [`merge`] joins the symptoms of a node into faults, and [`fault`] weighs them.
//! 2. `objects` and `protocol_errors` add the faults that are no failed calls.
//! 3. [`incident`] joins the faults of all nodes.
//! 4. [`upstream`] adds the incidents at the subject's servers, and [`chain`] follows each incident to its root.
//! 5. `changes` finds what changed shortly before a fault.

pub mod chain;
pub(crate) mod changes;
pub mod fault;
pub mod incident;
pub mod involved;
pub mod merge;
pub(crate) mod objects;
mod overload;
pub(crate) mod protocol_errors;
pub mod standing;
pub mod upstream;
