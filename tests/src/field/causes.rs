//! The ids of causes, in brackets, so that they can stand among the words that a finding must have.

macro_rules! causes {
    ($($name:ident = $id:literal,)*) => {
        $(#[doc = concat!("`", $id, "`.")] pub const $name: &str = concat!("[", $id, "]");)*
    };
}

causes! {
    ACCEPT_QUEUE = "accept-queue-full",
    ANSWERS_STALL = "answers-stall",
    CHECKSUM = "bad-checksum",
    CLOSED_PORT = "port-closed",
    CONNTRACK_FULL = "conntrack-full",
    CONNTRACK_INVALID = "conntrack-invalid",
    CONNTRACK_NEARLY_FULL = "conntrack-nearly-full",
    CPU_LIMIT = "cpu-throttled",
    CPU_STARVED = "cpu-starved",
    DELETED_ROUTE = "routes-deleted",
    DEVICE_DOWN = "device-down",
    DNS_CACHE = "dns-cache-down",
    MESH_DOWN = "mesh-proxy-not-listening",
    PLUGIN_FILTER = "plugin-filter",
    REFUSED_AT_SOCKET = "refused-at-socket",
    DNS_ERROR = "dns-server-error",
    DNS_LOOP = "dns-forwarding-loop",
    DUPLICATE = "duplicate-address",
    FALLBACK = "address-fallback",
    FIREWALL = "firewall-rule",
    FIRST_SILENT = "first-nameserver-silent",
    FORGOTTEN = "idle-connections-forgotten",
    IDLE_TIMEOUT = "server-idle-timeout",
    LARGE_PACKETS = "large-packets-lost",
    LATE_NAME = "name-appeared-late",
    LOOPBACK = "listens-on-loopback",
    LOSSY_PATH = "path-loses-packets",
    MALFORMED = "name-malformed",
    MANY_NAMES = "many-names-not-found",
    MASQUERADE_PORTS = "snat-ports-exhausted",
    NDOTS = "ndots-wastes-queries",
    NEXT_NODE = "next-node-silent",
    NO_MASQUERADE = "masquerade-missing",
    NO_NAME = "name-not-found",
    OPTIONAL_NAME = "optional-name",
    OTHER_BINDING = "listens-on-other-address",
    OTHER_PORT = "listens-on-other-port",
    OUT_OF_FILES = "out-of-file-descriptors",
    POD_ROUTE = "pod-without-route",
    PROCESS_STOPPED = "process-stopped",
    RESET_BY_SERVER = "reset-by-server",
    REVERSE_PATH = "reverse-path-filter",
    ROUTE_MISSING = "route-missing",
    SLOW_PATH = "path-delays-packets",
    STALE_ENTRY = "stale-conntrack-entry",
    STOPPED_LISTENING = "stopped-listening",
    TOO_BIG = "packet-too-big",
    TUNNEL = "tunnel-silent",
    UNKNOWN = "unknown",
    UNREAD = "requests-unread",
    UNTRANSLATED = "untranslated-answers",
    WILDCARD = "wildcard-search-domain",
    WRONG_DNS = "wrong-dns-address",
    WRONG_MAC = "wrong-mac-address",
}

/// The ways in which a finding reports this number of failures.
pub fn failed(count: usize) -> String {
    format!(", {count} of |; {count} of |, {count} established|; {count} established")
}
