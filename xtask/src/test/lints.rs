//! The format check and clippy.

use std::process::Command;

use anyhow::{Context as _, Result};

use crate::{build::WORKSPACE, sh};

pub fn format() -> Result<()> {
    sh::run(sh::cargo().args(["fmt", "--all", "--check"])).context("run `cargo fmt --all`")
}

pub fn clippy() -> Result<()> {
    let all = ["--all-targets", "--", "-D", "warnings"];
    sh::run(sh::cargo().arg("clippy").args(WORKSPACE).args(all))?;
    sh::run(&mut clippy_ebpf())
}

/// Fails if tracer compiles only with a feature that the tests turn on in a dependency. Users build it alone.
pub fn check_alone() -> Result<()> {
    sh::run(sh::cargo().args(["check", "--locked", "--package", "tracer"]))
}

/// The eBPF crate for the host: clippy comes with rustup's stable only, and one toolchain's lints
/// are enough. RUSTC_BOOTSTRAP for the crate's one unstable feature; `--profile bpf` aborts on panic.
fn clippy_ebpf() -> Command {
    let mut cargo = sh::cargo();
    cargo
        .args(["clippy", "--package", "tracer-ebpf", "--profile", "bpf"])
        .args(["--target-dir", "target/ebpf-lint", "--", "-D", "warnings"])
        .env("RUSTC_BOOTSTRAP", "1")
        .env(
            "CARGO_ENCODED_RUSTFLAGS",
            format!("--cfg=bpf_target_arch=\"{}\"", std::env::consts::ARCH),
        );
    cargo
}
