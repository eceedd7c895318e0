//! tracer finds network failures inside the kernel of a Kubernetes node, and shows which pod was
//! hit, on which node, and why. The binary only calls [`commands::main`].

pub mod agent;
pub mod aggregate;
pub mod bpf;
pub mod client;
pub mod commands;
pub mod config;
pub mod doctor;
pub mod engine;
pub mod export;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
pub mod history;
pub mod hooks;
pub mod host;
pub mod keep_alive;
pub mod moment;
pub mod output;
pub mod pods;
mod promql;
#[cfg(test)]
mod skip;
pub mod sys;
pub mod top;
