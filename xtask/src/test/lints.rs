//! The checks that the build for tests does not make by itself.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};

use crate::{build, sh};

pub fn format() -> Result<()> {
    sh::run(sh::cargo().args(["fmt", "--all", "--check"])).context("run `cargo fmt --all`")
}

/// Fails if another package or a test turns on a feature in one of tracer's dependencies. Users build tracer alone: it
/// might not compile then, or behave differently from the binary that was tested.
pub fn features() -> Result<()> {
    let alone = dependencies(&[
        "--package=tracer",
        "--package=tracer-collector",
        "--package=tracer-common",
        "--package=tracer-diagnosis",
        "--package=tracer-model",
        "--package=tracer-top",
        "--edges=normal",
    ])?;
    let tested = dependencies(&build::WORKSPACE)?;
    // The feature `fuzz` only adds functions that the product does not call.
    let without_fuzz = |line: &String| line.trim_end_matches(" fuzz").to_owned();
    let tested: BTreeSet<String> = tested.iter().map(without_fuzz).collect();
    let fewer: Vec<&String> = alone.difference(&tested).collect();
    ensure!(
        fewer.is_empty(),
        "tracer is tested with more features than these; turn them on in [workspace.dependencies]: {fewer:#?}"
    );
    Ok(())
}

/// The direct dependencies of some packages, each with its features.
fn dependencies(selection: &[&str]) -> Result<BTreeSet<String>> {
    let mut cargo = sh::cargo();
    cargo.args([
        "tree",
        "--locked",
        "--offline",
        "--depth=1",
        "--no-dedupe",
        "--prefix=none",
        "--format={p} {f}",
    ]);
    let tree = sh::output(cargo.args(selection))?;
    Ok(tree.lines().map(|line| line.trim().to_owned()).collect())
}

/// The eBPF crate for the host: clippy comes with rustup's stable only, and one toolchain's lints
/// are enough. `--profile bpf` aborts on panic.
pub fn clippy_ebpf() -> Result<()> {
    let mut cargo = sh::cargo();
    cargo
        .args(["clippy", "--package", "tracer-ebpf", "--profile", "bpf"])
        .args(["--target-dir", "target/ebpf-lint", "--", "-D", "warnings"])
        .env(
            "CARGO_ENCODED_RUSTFLAGS",
            format!("--cfg=bpf_target_arch=\"{}\"", std::env::consts::ARCH),
        );
    sh::run(&mut cargo)
}
