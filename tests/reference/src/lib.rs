//! Keeps the generated parts of the manual current.
//!
//! Each part has a test named `reference_of_…`, which fails if the part is stale. `cargo xtask reference` runs these tests
//! with `TRACER_UPDATE_REFERENCE` set, and then they write it. They are tests so that they can use private types and
//! samples, and so that the binaries carry none of this code.

#[cfg(test)]
mod chart;
pub mod files;
pub mod markdown;
pub mod metrics;
pub mod schema;
mod validate;
