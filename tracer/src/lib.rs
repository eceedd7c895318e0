//! tracer finds network failures inside the kernel of a Kubernetes node, and shows which pod was
//! hit, on which node, and why. The binary only calls [`commands::main`].
//!
//! This crate has the commands and the agent's services. `tracer-collector` collects the evidence, and `tracer-diagnosis`
//! judges it.

pub mod agent;
pub mod client;
pub mod commands;
pub mod config;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
pub mod history;
pub mod keep_alive;
pub mod output;
mod promql;
pub mod top;
