//! The open findings, as metrics show them.

use std::{collections::BTreeSet, net::IpAddr};

use serde::Serialize;

/// A finding that has not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct OpenFinding {
    /// The rule's name.
    pub rule: String,
    /// The rules of its other symptoms.
    pub other_rules: Vec<String>,
    /// The id of its cause.
    pub cause: String,
    /// How much the cause explains, as in [`tracer_model::history::Ties::rank`].
    pub rank: u8,
    /// Where the path is broken.
    pub hop: String,
    /// The cause in a few words.
    pub headline: String,
    /// Namespace of the only pod that is affected; empty for several.
    pub namespace: String,
    /// The name of that pod.
    pub pod: String,
    /// Namespace of the only pod at which the calls fail; else empty.
    pub blamed_namespace: String,
    /// The name of that pod.
    pub blamed_pod: String,
    /// `info`, `warning` or `critical`.
    pub severity: &'static str,
    /// True while it gives the state `fails` or `sick`.
    pub is_failing: bool,
    /// Where its fault is.
    pub about: About,
    /// The pods that it affects.
    pub affected: Vec<AffectedPod>,
    /// The addresses of the clients of the failing calls, as far as this node has seen them.
    pub clients: BTreeSet<IpAddr>,
}

/// The workloads or Services that a finding is about: its subjects. All nodes that see one fault give it the same subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct About {
    /// `NS/NAME` of each. Empty for a fault of a node, or of the network between nodes.
    pub subjects: Vec<String>,
    /// True if they are the servers of the failing calls, and not the clients.
    pub are_servers: bool,
    /// The node of these servers, if there is only one.
    pub server_node: String,
}

/// Links a pod's failures to a subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct AffectedPod {
    /// `NS/NAME`.
    pub pod: String,
    /// `ip:port` of the dead endpoint that it calls, or empty.
    pub destination: String,
    /// One of [`About::subjects`], or empty.
    pub subject: String,
}

impl OpenFinding {
    /// Its subject, if it has exactly one.
    pub fn only_subject(&self) -> &str {
        match &*self.about.subjects {
            [only] => only,
            _ => "",
        }
    }
}
