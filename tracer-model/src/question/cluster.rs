//! The cluster that a question has gone to.

use schemars::JsonSchema;
use serde::Serialize;

/// An answer with the cluster that it is about.
#[derive(Serialize, JsonSchema)]
pub struct OfCluster<T> {
    /// The answer's own fields.
    #[serde(flatten)]
    pub answer: T,
    /// From `kubectl tracer`: the context of the kubeconfig, if it has used one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub context: Option<String>,
    /// From `kubectl tracer`: the host and port of the API server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_server: Option<String>,
}
