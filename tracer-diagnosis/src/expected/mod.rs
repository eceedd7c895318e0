//! Failures that need no action, such as those of a probe, a scan or a rollout.
//!
//! `lifecycle` runs after the causes, and replaces those that only report a missing server. Each other rule has an entry in
//! the list of causes, because a cause that stands before it must win.

pub mod agent_paused;
pub mod fallback;
pub mod lifecycle;
pub mod port_scan;
pub mod restart;
pub mod retried;
pub mod rollout;
pub mod send_only;
pub mod starting;
pub mod unanswered;
