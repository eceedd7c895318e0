//! Stand-ins that set the cluster up like a platform. The real products do not run.

pub mod node_dns;
pub mod node_ingress;
pub mod socket_balancer;
pub mod vpc;
