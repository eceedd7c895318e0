//! What is wrong with a pod, a node or a cluster, from measured figures only. One judge serves one node or thousands, and each
//! step uses only those before it:
//!
//! 1. [`evidence`] indexes the snapshot and the events of a node, and [`symptoms`] groups its failures by kind, client and
//!    server.
//! 2. [`locate`] finds where the calls end, by a [`trace`] or other witnesses on all nodes, and which group of calls fails.
//! 3. [`causes`] explain each symptom, and `choose` prefers an observation to an inference.
//! 4. [`merge`] joins the symptoms of a node into faults, and [`fault`] weighs them. [`incident`] joins the faults of all
//!    nodes.
//! 5. [`chain`] follows incidents to their root. [`upstream`] adds those at the servers that the [`traffic`] of a subject
//!    leads to.
//! 6. [`render`] and [`text`] put the result into words. No decision reads those.

mod alone;
mod answers;
pub mod bar;
pub mod causes;
pub mod chain;
mod changes;
mod choose;
pub mod cluster;
pub mod command;
pub mod drops;
pub mod evidence;
pub mod explain;
pub mod explanation;
pub mod fault;
pub mod finding;
pub mod hop;
pub mod incident;
pub mod judge;
pub mod locate;
pub mod merge;
pub mod nodes;
pub mod notice;
pub mod now;
mod objects;
mod plugin;
pub mod proof;
mod protocol_errors;
pub mod recordings;
pub mod render;
pub mod saved;
mod states;
pub mod symptoms;
#[cfg(test)]
mod tests;
pub mod text;
pub mod thresholds;
pub mod timeline;
pub mod trace;
pub mod tracing;
pub mod traffic;
pub mod upstream;
pub mod verdict;
pub mod view;
pub mod words;

pub use alone::{judge, reported};
pub use answers::{Answer, Answers, Lead};
pub use verdict::{Health, Verdict};
