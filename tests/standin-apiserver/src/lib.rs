//! A stand-in for the Kubernetes API server, with the faults that a real one does not make on demand.
//! `cargo xtask cluster` tests against a real one.
#![forbid(unsafe_code)]

mod command;
mod controls;
mod discovery;
mod exec;
mod lab;
mod large;
mod list;
mod request;
mod response;
mod routes;
mod server;
mod spdy;
mod state;
mod store;
pub mod tls;

pub use self::{
    command::{End, Exec, Reply},
    lab::{LONG_AGO, TOKEN, kubeconfig, kubeconfig_of},
    request::Seen,
    server::StandinApiserver,
    state::{Fault, State},
    store::Store,
};

/// The address of node `lab`.
pub const NODE: &str = "172.30.0.11";
