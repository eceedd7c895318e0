//! The API server: source `kubernetes`, which watches this node's pods, the names of nodes, and the names of other
//! addresses. Only the source is required; it needs the rights to get, list and watch pods.

mod access;
mod annotation;
mod directory;
mod failure;
#[cfg(feature = "fuzz")]
pub(crate) mod fuzz;
mod names;
mod nodes;
mod object;
mod source;
mod status;
mod store;
mod times;

pub use self::{
    access::Access,
    directory::{
        Direction, Directory, Endpoints, Held, Holder, Name, Named, Port, SelectedPod, Selection,
        Span, Spec, Traffic, pairs,
    },
    failure::{describe, is_denied},
    nodes::Nodes,
    source::{Kubernetes, examine, is_named_so},
};
