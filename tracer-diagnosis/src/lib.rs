//! What is wrong with a pod, a node or a cluster, from measured figures only. One [judge](mod@judge) serves one node or
//! thousands. Each of its stages is a folder:
//!
//! 1. [`evidence`] indexes the snapshots, events, flows and traces of the nodes.
//! 2. [`symptoms`] groups the failures by kind, client and server.
//! 3. [`locate`] finds where the calls end, and which group of calls fails.
//! 4. [`causes`] explain each symptom.
//! 5. `corrections` finds the failures that are no failed calls.
//! 6. [`link`] joins symptoms into faults, incidents and chains, and decides by five facts which of them give `fails`.
//! 7. [`render`] puts the result into words, as a [`verdict`]. No decision reads those.
//!
//! [`query`] has the ways to ask. [`calls`] shows the evidence itself, whether a cause fits or not, and [`complaint`]
//! selects from it by the user's error.
//! [`timeline`] and [`notice`] show findings over time and as Kubernetes Events.

pub mod calls;
pub mod cause_id;
pub mod causes;
pub mod complaint;
mod corrections;
pub mod evidence;
pub mod judge;
pub mod link;
pub mod locate;
pub mod notice;
pub mod query;
pub mod recordings;
pub mod render;
pub mod symptoms;
pub mod thresholds;
pub mod timeline;
pub mod verdict;
pub mod words;

pub use query::answers::{Answer, Answers, Lead};
pub use query::single_node::{judge, reported};
pub use verdict::{Health, Verdict};
