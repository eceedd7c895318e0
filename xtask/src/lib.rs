//! The parts of xtask that build, download and pack. The cluster's tests (`tests/cluster`) use them too.
#![allow(missing_docs)] // only this workspace uses it

pub mod apt;
pub mod arch;
pub mod build;
pub mod disk;
pub mod dist;
pub mod e2e;
pub mod ebpf;
pub mod manifests;
mod object;
pub mod setup;
pub mod sh;
pub mod tests_lock;
pub mod vm;
