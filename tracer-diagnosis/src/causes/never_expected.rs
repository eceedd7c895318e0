//! Causes that are never part of normal work, however few calls fail.

use super::explanation::Cause;
use super::{
    name::forwarding_loop, node::conntrack_invalid, node::neighbour_table, server_pod::cpu_bursts,
};

pub const CAUSES: [Cause; 4] = [
    neighbour_table::CAUSE,
    forwarding_loop::CAUSE,
    conntrack_invalid::CAUSE,
    cpu_bursts::CAUSE,
];
