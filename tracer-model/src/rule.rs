//! The kinds of symptom, by their names in the interface. A rule says what fails, and a cause says why.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use crate::event::FieldValue;

macro_rules! rules {
    ($($(#[$doc:meta])* $rule:ident = $name:literal,)*) => {
        /// A rule of `tracer why`. `docs/how-it-works/verdicts.md` describes them.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Rule {
            $($(#[$doc])* $rule,)*
        }

        impl Rule {
            /// All rules. A finding with several symptoms has the first of their rules.
            pub const ALL: &[Self] = &[$(Self::$rule,)*];

            /// As in JSON, metrics and the history. Never changes.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$rule => $name,)*
                }
            }
        }
    };
}

rules! {
    /// New neighbour entries are refused, because the table is full.
    TableFull = "table-full",
    /// The table of connection tracking is full or nearly full.
    ConntrackFull = "conntrack-full",
    /// Neighbour entries are evicted and created again at once.
    TableThrashes = "table-thrashes",
    /// A neighbour table will be full soon.
    TableFills = "table-fills",
    /// Pods fail since somebody deleted routes or routing rules.
    RoutesDeleted = "routes-deleted",
    /// Packets of lookups are dropped on this node.
    DnsKilledHere = "dns-killed-here",
    /// A pod cannot ask a DNS server over TCP.
    DnsOverTcpBlocked = "dns-over-tcp-blocked",
    /// Datagrams are lost in a full receive buffer.
    ReceiveBufferFull = "receive-buffer-full",
    /// A pod keeps connecting to an address that never answers.
    DeadEndpoint = "dead-endpoint",
    /// Connections to the pod that was asked for fail.
    ClientsFail = "clients-fail",
    /// Packets are dropped although no failure of a client is known.
    PacketsDropped = "packets-dropped",
    /// Large packets are lost, and small ones arrive.
    LargePacketsLost = "large-packets-lost",
    /// The other end of established connections has stopped answering.
    SilentPeer = "silent-peer",
    /// A server accepts connections and sends nothing.
    ConnectionsUnanswered = "connections-unanswered",
    /// Clients give up requests that a server on this node has not read.
    RequestsUnread = "requests-unread",
    /// A DNS server on this node leaves queries unanswered. Stands before what its clients see of it.
    ServerDoesNotAnswer = "server-does-not-answer",
    /// Lookups fail, and nothing on this node is seen to be the cause.
    DnsKilledElsewhere = "dns-killed-elsewhere",
    /// Applications get no address for a name.
    NameUnresolved = "name-unresolved",
    /// TCP connects fail.
    ConnectsFail = "connects-fail",
    /// Lookups succeed slowly.
    DnsSlow = "dns-slow",
    /// TCP connects succeed only at the second try or later.
    ConnectsSlow = "connects-slow",
    /// The other end resets established connections.
    ConnectionsReset = "connections-reset",
    /// A failing pod has an IPv6 address that another host has too.
    DuplicateAddress = "duplicate-address",
    /// A pod has no route for its connects or datagrams.
    PodCannotSend = "pod-cannot-send",
    /// Packets to an address are lost or delayed, and no call fails yet.
    PathDegraded = "path-degraded",
    /// A pod's search list sends its calls to the wrong host, or wastes its queries.
    SearchList = "search-list",
    /// A neighbour table was full within the last hour.
    WasFull = "was-full",
    /// Kubernetes shows a fault of a pod, a node or a Service, and no failed call is known.
    ObjectState = "object-state",
    /// Connections work, but carry error answers, refused logins or failed TLS handshakes.
    ProtocolErrors = "protocol-errors",
}

impl FieldValue for Rule {
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }

    fn parse(text: &str) -> Option<Self> {
        let mut rules = Self::ALL.iter().copied();
        rules.find(|rule| rule.name() == text)
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl<'de> Deserialize<'de> for Rule {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        Self::parse(&name).ok_or_else(|| D::Error::custom("unknown rule"))
    }
}

impl Serialize for Rule {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}
