//! The words by which a verdict names each cause, in lower case. `|` separates alternatives.

macro_rules! causes {
    ($($name:ident = $words:literal,)*) => {
        $(#[doc = $words] pub const $name: &str = $words;)*
        /// A verdict may name only those of them that the test expects.
        pub(super) const ALL: &[&str] = &[$($name,)*];
    };
}

causes! {
    ACCEPT_QUEUE = "accept queue",
    BACKLOG = "netdev_max_backlog|queue of received packets",
    BOUND_PORT = "fixed local port",
    CHECKSUM = "checksum",
    CLOSED_PORT = "nobody listens|nothing listens",
    CONNTRACK_FULL = "connection tracking has",
    CPU_LIMIT = "cpu limit throttles",
    DELETED_ROUTE = "route to a pod|routes to pods|routing rule|default route",
    DUPLICATE = "duplicate address",
    FIREWALL = "netfilter on this node|netfilter in the network namespace",
    HANGS = "but does not answer before|were accepted, but got no answer",
    LARGE_PACKETS = "large packets|larger than the mtu",
    LOCAL_PORTS = "no local port",
    MASQUERADE_PORTS = "source port",
    OTHER_ADDRESS = "answers come from|translated back|translate them back",
    QDISC = "qdisc",
    REVERSE_PATH = "reverse path filter",
    STALE_ENTRY = "connection tracking still sends",
    STALE_RULE = "still send packets",
    TC_POLICY = "tc filter",
    UPSTREAM = "of its own lookups",
    WRONG_MAC = "mac address|neighbour entry",
}

/// The ways in which a verdict reports this number of failures.
pub fn failed(count: usize) -> String {
    format!("({count} of | {count} attempts| {count} connect|({count} connect|({count} times")
}
