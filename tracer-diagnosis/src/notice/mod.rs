//! What the team of one pod may learn about a fault: the content of a Kubernetes Event.
//!
//! A notice has no free text, only numbers, choices and [`Name`]s. So the agent cannot leak another namespace through a
//! sentence, and a forged Event cannot put a sentence or a command into the plugin's answer. `select` decides which names
//! get in, and `words` makes the text, in the agent and in the plugin.

mod key;
mod name;
mod parts;
mod select;
mod titles;
mod words;

use std::time::Duration;

pub use self::{
    key::FaultKey,
    name::Name,
    parts::{Detail, Failed, Hit, MOST, Notice, PodNotice, Target},
    select::of_fault,
};

/// The annotation of an Event that has the notice as JSON.
pub const ANNOTATION: &str = "tracer/notice";
/// The message of an Event begins with this once its fault is over.
pub const OVER: &str = "This is over. Before: ";
/// An agent renews the Event of a fault that goes on after this time.
pub const RENEWAL: Duration = Duration::from_mins(10);
