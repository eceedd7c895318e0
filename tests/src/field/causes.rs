//! The ids of causes, in brackets, so that they can stand among the words that a finding must have.

macro_rules! causes {
    ($($name:ident = $id:literal,)*) => {
        $(#[doc = concat!("`", $id, "`.")] pub const $name: &str = concat!("[", $id, "]");)*
    };
}

causes! {
    ACCEPT_QUEUE = "accept-queue-full",
    BACKLOG = "cpu-backlog-full",
    BRIEF = "brief-failure",
    CANCELLED = "cancelled-requests",
    CLIENT_EXIT = "client-exit",
    FALLBACK = "address-fallback",
    ONE_WAY = "one-way-client",
    OWN_PORT = "own-port-probe",
    STARTING = "pod-starting",
    UNREAD = "requests-unread",
    BOUND_PORT = "local-port-in-use",
    CHECKSUM = "bad-checksum",
    CLOSED_PORT = "port-closed",
    CONNTRACK_FULL = "conntrack-full",
    CONNTRACK_NEARLY_FULL = "conntrack-nearly-full",
    CPU_LIMIT = "cpu-throttled",
    CPU_STARVED = "cpu-starved",
    DELETED_BACKEND = "deleted-backend",
    DELETED_ROUTE = "routes-deleted",
    DNS_ERROR = "dns-server-error",
    DUPLICATE = "duplicate-address",
    FIREWALL = "firewall-rule",
    LARGE_PACKETS = "large-packets-lost",
    LOCAL_PORTS = "local-ports-exhausted",
    MASQUERADE_PORTS = "snat-ports-exhausted",
    NOT_FORWARDED = "not-forwarded",
    OTHER_ADDRESS = "answers-from-other-address",
    PORT_SCAN = "port-scan",
    QDISC = "send-queue-full",
    RESET_BY_SERVER = "reset-by-server",
    RESTART = "server-restart",
    REVERSE_PATH = "reverse-path-filter",
    STALE_ENTRY = "stale-conntrack-entry",
    STALE_RULE = "stale-service-rule",
    TC_POLICY = "bpf-filter",
    TOO_BIG = "packet-too-big",
    UNKNOWN_CONNECTION = "connection-unknown-to-server",
    UNTRANSLATED = "untranslated-answers",
    UPSTREAM = "dns-upstream-silent",
    WRONG_MAC = "wrong-mac-address",
    LOOPBACK = "listens-on-loopback",
    OTHER_BINDING = "listens-on-other-address",
    OTHER_PORT = "listens-on-other-port",
    STOPPED_LISTENING = "stopped-listening",
    NOT_YET = "not-listening-yet",
    TARGET_PORT = "wrong-target-port",
    PROCESS_STOPPED = "process-stopped",
    OUT_OF_FILES = "out-of-file-descriptors",
    SEND_ONLY = "send-only-socket",
    RECEIVE_BUFFER = "receive-buffer-full",
    IDLE_TIMEOUT = "server-idle-timeout",
    FORGOTTEN = "idle-connections-forgotten",
    REJECTED = "firewall-on-the-way",
    TUNNEL = "tunnel-silent",
    TUNNEL_MAC = "tunnel-wrong-mac",
    NEXT_NODE = "next-node-silent",
    LOSSY_PATH = "path-loses-packets",
    SLOW_PATH = "path-delays-packets",
    ROUTE_MISSING = "route-missing",
    NO_MASQUERADE = "masquerade-missing",
    FORWARDING = "forwarding-off",
    DEVICE_DOWN = "device-down",
    POD_ROUTE = "pod-without-route",
    HAIRPIN = "hairpin",
    UNKNOWN = "unknown",
}

/// A new pod that has no listener. Its cause gets more exact when the agent has read its sockets.
pub const NEW_AND_CLOSED: &str = "[port-closed]|[not-listening-yet]";

/// The words for a server that accepts connections and does not answer.
pub const HANGS: &str =
    "accepts connections but does not answer|accepted connections but did not answer";

/// The ways in which a finding reports this number of failures.
pub fn failed(count: usize) -> String {
    format!(", {count} of |; {count} of |, {count} established|; {count} established")
}
