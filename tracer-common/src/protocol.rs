//! The protocols that tracer recognises by their headers, and the errors that they show. Only these numbers leave the kernel.

pub mod error;
mod hello;
mod http;
mod length;
mod login;
mod message;
mod names;
mod reader;
mod streams;
mod tls;

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

pub use self::{
    message::{HEAD, Head, Role},
    names::{Protocol, Step},
    reader::{Reader, Turn},
};

/// Length of the map `ERRORS`.
pub const ERRORS: u32 = 2048;

/// How often a flow has had one error: value of the map `ERRORS`. An entry may be evicted, like its flow.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Tally {
    /// When the entry was made, `CLOCK_MONOTONIC` nanoseconds; 0: it is free.
    pub created_ns: u64,
    /// [`crate::flow::Flow::created_ns`].
    pub flow_created_ns: u64,
    /// Added to atomically.
    pub count: u64,
    /// The flow's index in the map `FLOWS`.
    pub flow: u32,
    /// [`error::Error`].
    pub error: u32,
    /// When it last had an event, as the times of [`crate::exchange`].
    pub reported_at: u32,
    /// `count` at that time, wrapping around.
    pub reported: u32,
}
