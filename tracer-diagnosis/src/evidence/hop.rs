//! The hops of a call's path.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};

/// A part of the path, in the order in which a call passes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Hop {
    /// The answer to a lookup.
    Name,
    /// The client's sockets, routes and firewall.
    ClientPod,
    /// The translation of a Service's address to a pod's.
    Service,
    /// Forwarding, firewall, tables and devices of the client's node.
    ClientNode,
    /// All between the two nodes.
    Network,
    /// The same as on the client's node, for arriving packets.
    ServerNode,
    /// The server's firewall, sockets and process.
    ServerPod,
}

impl Hop {
    /// As in JSON and metrics. Never changes.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Name => "name",
            Self::ClientPod => "client_pod",
            Self::Service => "service",
            Self::ClientNode => "client_node",
            Self::Network => "network",
            Self::ServerNode => "server_node",
            Self::ServerPod => "server_pod",
        }
    }

    /// For people.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Name => "name",
            Self::ClientPod => "client pod",
            Self::Service => "Service",
            Self::ClientNode => "client's node",
            Self::Network => "network",
            Self::ServerNode => "server's node",
            Self::ServerPod => "server pod",
        }
    }
}

impl Serialize for Hop {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}
