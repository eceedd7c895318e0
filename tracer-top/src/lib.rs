//! The live view of `tracer top` and `kubectl tracer top`. It draws a node, a cluster, a recording and metrics, and asks nobody itself.
//!
//! A source sends [`live::Update`]s: the snapshots and events of one node, or an [`overview::Overview`] of several. The crate
//! builds on Linux, macOS and Windows.

pub mod answer;
pub mod column;
pub mod grid;
pub mod held_log;
pub mod live;
pub mod numbers;
pub mod overview;
pub mod plain;
mod rates;
pub mod screen;
pub mod table;
