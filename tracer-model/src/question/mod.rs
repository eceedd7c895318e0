//! What the user asks about.

mod cluster;
mod pod_name;
mod scope;
mod span;
mod subject;
mod workload;

pub use self::{
    cluster::OfCluster, pod_name::PodName, scope::Scope, span::Span, subject::Subject,
    workload::is_named_like_pod_of,
};

/// The value of `--trace`.
pub type TraceTime = Span<0, { crate::trace::LONGEST.as_millis() as u64 }>;
