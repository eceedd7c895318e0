//! The plugin's binary against a simulated API server. `cargo xtask cluster` tries it with a real one.
#![cfg(unix)]

mod access;
mod agents;
mod cluster;
mod complaints;
mod context;
mod corefile;
mod debug_pod;
mod kubeconfigs;
mod kuberc;
mod late;
mod local;
mod mcp;
mod names;
mod one_node;
mod past;
mod peers;
mod record;
mod several_nodes;
mod standin;
mod states;
mod streams;
#[cfg(target_os = "linux")]
mod terminal;
#[cfg(target_os = "linux")]
mod top;
mod viewer;
