//! The two ways to read a packet: [`direct`] access at a cgroup hook, and reads of [`kernel`] memory at a tracepoint.

mod direct;
pub mod kernel;

pub use direct::*;
