//! What Kubernetes says about pods and nodes, and whether a node's daemons run.

pub mod daemons;
pub mod kills;
pub mod words;
