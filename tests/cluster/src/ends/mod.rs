//! The grid of ends: plain faults of a server, on routes that differ in who calls, what is called and who serves.
//! `cargo xtask score ends` draws a sample. `docs/dev/grids.md` is the manual.

pub mod cell;
mod fault;
mod grade;
pub mod play;
mod stage;
