//! What nearly every cause needs.

pub use serde_json::json;
pub use tracer_common::{dns, tcp::Outcome};

pub use crate::command::{
    Command,
    line::{Needs, Program},
};
pub use crate::evidence::{Events, Evidence, Failure};
pub use crate::explanation::{
    Blame, Case, Cause, Description, Explained, Explanation, Object, blame_of_drop,
    blame_of_filter, figures, hop_of_drop,
};
pub use crate::hop::Hop;
pub(super) use crate::plugin;
pub use crate::symptoms::{Symptom, What};
pub use crate::thresholds::is_most;
pub use tracer_model::event::{DropReason, FailureKind};
pub use tracer_model::rule::Rule;
