//! Replays of public bug reports. Except for `outside`, they were chosen and written without a look at what tracer can do.

pub mod between;
pub mod first;
pub mod outside;
pub mod second;
