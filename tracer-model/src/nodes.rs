//! The nodes that were asked for a verdict, and why some gave no answer.

use std::{collections::HashSet, fmt};

use schemars::JsonSchema;
use serde::{Serialize, Serializer};

/// The nodes that were asked, and those that gave no evidence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Nodes {
    /// All nodes that were asked, whether they answered or not.
    pub asked: Vec<String>,
    /// The nodes without a usable answer.
    pub unanswered: Vec<Unanswered>,
    /// The nodes that were not asked, because of a time or size limit.
    pub left_out: Vec<String>,
}

impl Nodes {
    /// The names of those that are [down](Unanswered::is_down).
    pub fn down(&self) -> HashSet<&str> {
        let down = self.unanswered.iter().filter(|of| of.is_down());
        down.map(|of| &*of.node).collect()
    }
}

/// A node without a usable answer.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema)]
#[schemars(with = "UnansweredJson")]
pub struct Unanswered {
    /// Its name.
    pub node: String,
    /// Why there is no answer.
    pub reason: NoAnswer,
    /// True if Kubernetes shows that the node is not ready.
    pub not_ready: bool,
}

impl Unanswered {
    /// Of a node that is not known to be unready.
    pub fn new(node: &str, reason: NoAnswer) -> Self {
        Self {
            node: node.to_owned(),
            reason,
            not_ready: false,
        }
    }

    /// True if the control plane cannot reach the node. Any other reason, a deadline too, shows nothing about its network.
    pub const fn is_down(&self) -> bool {
        self.not_ready || matches!(self.reason, NoAnswer::Unreachable(_) | NoAnswer::NoRoute(_))
    }
}

#[derive(Serialize, JsonSchema)]
struct UnansweredJson {
    /// The node's name.
    node: String,
    /// Why there is no answer, in words.
    reason: String,
    /// The kind of the reason, such as `late`, `unreachable` or `no_agent`.
    kind: &'static str,
    /// True if Kubernetes shows that the node is not ready.
    not_ready: bool,
}

impl Serialize for Unanswered {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let json = UnansweredJson {
            node: self.node.clone(),
            reason: self.reason.to_string(),
            kind: self.reason.kind(),
            not_ready: self.not_ready,
        };
        json.serialize(serializer)
    }
}

/// Why a node gave no usable answer. It is shown as a sentence that calls the node "it".
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoAnswer {
    /// The deadline passed. The node, the API server or the user's own link may be slow.
    Late {
        /// How long the caller waited.
        seconds: u64,
    },
    /// The API server got no reaction from the kubelet. With the error, for people.
    Unreachable(String),
    /// The API server has no route to the kubelet. With the error, for people.
    NoRoute(String),
    /// No agent is scheduled there.
    NoAgent,
    /// Its agent's pod exists, and does not run.
    AgentNotRunning,
    /// Its agent cannot give this kind of answer yet.
    OlderAgent,
    /// Its agent answers in a format that this release does not know.
    NewerAgent,
    /// Its answer cannot be read.
    Malformed,
    /// Its answer is above a limit.
    TooLarge,
    /// Any other error, for people.
    Failed(String),
}

impl NoAnswer {
    /// The reasons that have no details.
    pub(crate) const PLAIN: [Self; 6] = [
        Self::NoAgent,
        Self::AgentNotRunning,
        Self::OlderAgent,
        Self::NewerAgent,
        Self::Malformed,
        Self::TooLarge,
    ];

    /// Classifies an error of the API server, which has only a message for it.
    pub fn of_error(message: String) -> Self {
        /// How the API server reports that its call to a kubelet has failed: with SPDY or protocol v4, and with v5.
        const KUBELET_CALLS: [&str; 2] = ["error dialing backend", "error sending request"];
        /// A node that refuses the call, or has a bad certificate, does answer.
        const TIMEOUTS: [&str; 3] = ["timeout", "timed out", "deadline exceeded"];

        let has = |phrases: &[&str]| phrases.iter().any(|phrase| message.contains(phrase));
        if !has(&KUBELET_CALLS) {
            Self::Failed(message)
        } else if has(&["no route to host"]) {
            Self::NoRoute(message)
        } else if has(&TIMEOUTS) {
            Self::Unreachable(message)
        } else {
            Self::Failed(message)
        }
    }

    /// Its name in JSON and in recordings.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Late { .. } => "late",
            Self::Unreachable(_) | Self::NoRoute(_) => "unreachable",
            Self::NoAgent => "no_agent",
            Self::AgentNotRunning => "agent_not_running",
            Self::OlderAgent => "older_agent",
            Self::NewerAgent => "newer_agent",
            Self::Malformed => "malformed",
            Self::TooLarge => "too_large",
            Self::Failed(_) => "failed",
        }
    }
}

impl fmt::Display for NoAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Late { seconds } => return write!(f, "it did not answer within {seconds} s"),
            Self::Unreachable(error) | Self::NoRoute(error) | Self::Failed(error) => error,
            Self::NoAgent => "it has no agent",
            Self::AgentNotRunning => "its agent does not run",
            Self::OlderAgent => "its agent is of an older release",
            Self::NewerAgent => "its agent is of a newer release",
            Self::Malformed => "its answer is malformed",
            Self::TooLarge => "its answer is too large",
        })
    }
}

impl std::error::Error for NoAnswer {}
