//! Bounds on searches, so that a flood of events does not make a verdict slow.

/// Most events of a symptom that are searched for something that only some have, such as the name of a policy.
pub const SEARCHED_EVENTS: usize = 2000;
/// Most events of a symptom that are searched for the cluster's other kinds of policies. Those are the same in every event
/// that has them.
pub const SEARCHED_FOR_POLICY_KINDS: usize = 100;
/// Most packets, paths, servers or calls that one fault is compared with. A proxy may have hundreds, and a scan thousands.
pub const MOST_CANDIDATES: usize = 32;
/// The same for the sightings, traces and servers of all nodes. Thousands of clients may share a server.
pub const MOST_CLUSTER_CANDIDATES: usize = 64;
/// So many client ports stand for all. Both ends take the lowest, so they pick the same ones however many calls fail.
pub const COMPARED_PORTS: usize = 8;
/// Most clients whose lookups are followed each by itself. In an outage of the cluster's DNS, all pods fail alike.
pub const MOST_FOLLOWED: usize = 256;
/// Most servers of one route. If a Service has more endpoints, a fault of all of them shows at these too.
pub const MOST_SERVERS: usize = 8;
/// Most routes of one incident that the nodes look at, and most such nodes.
pub const LOOKED_AT_ROUTES: usize = 8;
/// See [`LOOKED_AT_ROUTES`].
pub const LOOKED_AT_NODES: usize = 12;
