//! Independent faults and healthy workloads at the same time, on nodes with many conntrack entries and a flood of events.
//! `docs/dev/grids.md` is the manual.

pub mod cell;
mod grade;
pub mod play;
