//! Stand-ins that give the cluster the shape of a platform. None of the products runs.

pub mod node_dns;
pub mod node_ingress;
pub mod socket_balancer;
pub mod vpc;
