//! The output of the agent: metrics, snapshots and the stream of events.

pub mod assessment;
pub mod events;
pub mod exposition;
pub mod findings;
pub mod metrics;
pub mod negotiate;
mod news;
pub mod pauses;
pub mod report;
pub mod time_of_day;
pub mod to_snapshot;
