//! What the user asks about.

mod pod_name;
mod scope;
mod span;
mod subject;
mod workload;

pub use self::{pod_name::PodName, scope::Scope, span::Span, subject::Subject};
