//! `cargo xtask reference`: writes the generated parts of the manual. The crate `tracer-reference` explains how.

use anyhow::Result;

use crate::{arch::Arch, build, sh};

/// Selects the same packages as `cargo xtask test`, so that both share one build.
pub fn run() -> Result<()> {
    sh::run(
        build::workspace("test", Arch::HOST)
            .args(["--quiet", "--no-fail-fast"])
            .args([
                "--lib",
                "--bin=kubectl-tracer",
                "--test=manual",
                "reference_of_",
            ])
            .env("TRACER_UPDATE_REFERENCE", "1"),
    )
}
