//! What a `fine` rests on.

use std::collections::BTreeMap;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::Serialize;
use tracer_model::{flow::Side, protocol::ErrorCount};

/// What was seen of a pod, a workload or a Service for which nothing fails.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Proof {
    /// Its main servers, then its main clients.
    pub peers: Vec<Peer>,
    /// The number of peers beyond those in `peers`.
    pub peers_omitted: usize,
    /// Other facts, in whole sentences.
    pub notes: Vec<String>,
    /// What the figures do not show.
    pub not_watched: Vec<String>,
    /// The command that shows the log of a container that has exited.
    #[serde(skip)]
    pub log: Option<String>,
}

/// The connections with one other end.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Peer {
    /// The end that the subject is.
    pub side: Side,
    /// `service`, `pod`, `workload`, `node`, `address`, `own_node` or `others`.
    pub kind: &'static str,
    /// The name of the Service, pod or node, or the workload of several pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The peer's address, if it has only one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// The server's port.
    pub port: u16,
    /// True if a proxy in the subject's pod has answered.
    pub via_proxy: bool,
    /// All connections, ended or open.
    pub connections: u64,
    /// The connections that have ended, by outcome.
    pub outcomes: BTreeMap<String, u64>,
    /// The open connections.
    pub open: u64,
    /// The open connections that wait for an answer.
    pub waiting: u64,
    /// How often data of the server followed data of the client.
    pub answers: u64,
    /// Error answers and failed handshakes that are no finding.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<ErrorCount>,
    /// The mean time until an answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answer_seconds: Option<f64>,
    /// The mean of the connections' shortest round trips.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round_trip_seconds: Option<f64>,
    /// These figures in a sentence.
    pub text: String,
    /// True if answers are missing, or are errors.
    #[serde(skip)]
    pub has_failures: bool,
}

impl Proof {
    /// All of it for people.
    pub fn sentences(&self) -> impl Iterator<Item = String> {
        let facts = self.peers.iter().map(|of| &of.text).chain(&self.notes);
        facts
            .cloned()
            .chain([format!("Not watched: {}.", self.not_watched.join("; "))])
    }
}
