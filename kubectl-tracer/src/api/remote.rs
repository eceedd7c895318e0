//! What a command in a pod needs and gives, however it is started.

use bytes::Bytes;

/// The name of the container, in an agent's pod and in a debug pod.
pub const CONTAINER: &str = "tracer";

/// A pod that runs tracer.
#[derive(Clone, Debug)]
pub struct PodName {
    pub namespace: String,
    pub name: String,
}

/// What the command's standard input is.
#[derive(Clone, Copy, PartialEq)]
pub enum Input {
    None,
    Pipe,
    /// Its stderr then arrives as stdout.
    Terminal,
}

pub enum Event {
    Stdout(Bytes),
    Stderr(Bytes),
    Exit(i32),
}
