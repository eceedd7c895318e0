//! Bounds on searches, so that a flood of events does not make a verdict slow.

/// Most events of a symptom that are searched for something that only some have, such as the name of a policy.
pub const SEARCHED_EVENTS: usize = 2000;
/// Most events of a symptom that are searched for the cluster's other kinds of policies. Those are the same in every event
/// that has them.
pub const SEARCHED_FOR_POLICY_KINDS: usize = 100;
/// Most packets with the same two ports that a lookup is compared with. Some clients use one port for all lookups.
pub const COMPARED_PACKETS: usize = 32;
/// Most sightings under one key that are compared with a client's calls. Thousands of clients may share a server.
pub const COMPARED_SIGHTINGS: usize = 64;
/// So many client ports stand for all. Both ends take the lowest, so they pick the same ones however many calls fail.
pub const COMPARED_PORTS: usize = 8;
/// Most addresses of one fault at which the other pods of a workload are checked for failures. A scan may have thousands.
pub const COMPARED_SERVERS: usize = 20;
/// Most Services and addresses for which failing calls are compared with working ones. Those of the question come first.
pub const COMPARED_TARGETS: usize = 64;
/// Most failing calls of one pod that are considered as the cause of its clients' failures. A proxy may have hundreds.
pub const CHAIN_CANDIDATES: usize = 16;
