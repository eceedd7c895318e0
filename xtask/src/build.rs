//! `cargo xtask build`: the release binary. It holds the eBPF object ([`crate::ebpf`]).

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result};
use clap::Args;

use crate::{arch::Arch, ebpf, setup::cross, sh};

/// The profile for a first look.
const QUICK: &str = "quick";
/// The package and the binary of the kubectl plugin.
pub const PLUGIN: &str = "kubectl-tracer";
/// The binary with the cluster's tests.
const CLUSTER_TESTS: &str = "cluster-tests";
/// The binary of `cargo xtask score`.
const SCORE: &str = "score";

#[derive(Args)]
pub struct Options {
    /// For which machines: amd64 or arm64
    #[arg(long, default_value_t = Arch::HOST)]
    arch: Arch,
    /// Build only eBPF programs that log, into a file of their own, and print how to run them
    #[arg(long, conflicts_with = "arch")]
    log: bool,
    /// Build only the eBPF object that git has, if its sources have changed
    #[arg(long, conflicts_with_all = ["arch", "log"])]
    object: bool,
}

pub fn run(options: &Options) -> Result<()> {
    if options.object {
        return ebpf::ensure_current();
    }
    if !options.log {
        return build(options.arch);
    }
    let object = ebpf::build_logging()?;
    sh::step(format!(
        "{} logs; run it with\n    TRACER_EBPF={} cargo run --package tracer --features log -- agent --state-dir none",
        object.display(),
        object.display()
    ));
    Ok(())
}

/// Builds the release binary.
pub fn build(arch: Arch) -> Result<()> {
    build_binary(arch, "release", &binary(arch))
}

/// Builds the binary for a first look: compiled in a quarter of the time, slower at run time.
pub fn build_quick() -> Result<PathBuf> {
    let binary = cross::folder(Arch::HOST).join("quick/tracer");
    build_binary(Arch::HOST, QUICK, &binary)?;
    Ok(binary)
}

/// All packages that run on the machine. Every build for tests selects them, because cargo derives the features of
/// dependencies from the selection, and compiles them again for each other one.
pub const WORKSPACE: [&str; 3] = ["--workspace", "--exclude", "tracer-ebpf"];

/// `cargo VERB` for a build for tests.
pub fn workspace(verb: &str, arch: Arch) -> Command {
    let mut cargo = for_tests(verb, arch);
    cargo.args(WORKSPACE);
    cargo
}

/// The same, without a selection of packages.
///
/// clippy compiles our own crates, so one pass gives both the programs and the lints. `cargo clippy` would check all crates
/// and their dependencies again.
pub fn for_tests(verb: &str, arch: Arch) -> Command {
    let mut cargo = cross::cargo(verb, arch);
    if let Some(clippy) = clippy_driver().filter(|_| arch == Arch::HOST) {
        cargo.env("RUSTC_WORKSPACE_WRAPPER", clippy);
    }
    if arch == Arch::HOST {
        cargo.env("TRACER_TEST_NO_PIE", "1");
    }
    cargo
}

/// clippy's compiler, if this toolchain has it.
pub fn clippy_driver() -> Option<PathBuf> {
    Some(sh::cargo_path().with_file_name("clippy-driver")).filter(|path| path.is_file())
}

/// Builds the binary that the tests run, with overflow and debug assertions, and what else they run of the crate
/// (`tracer-collector/examples`).
pub fn build_for_tests(arch: Arch) -> Result<()> {
    if arch != Arch::HOST {
        // A static one, because the machine for another architecture has other libraries.
        build_binary(arch, "dev", &tested_binary(arch))?;
        // With tracer selected too, the dependencies keep its features.
        let examples = [
            "--package=tracer",
            "--package=tracer-collector",
            "--examples",
        ];
        return sh::run(cross::cargo("build", arch).args(examples))
            .context("the examples could not be built");
    }
    ebpf::ensure_current()?;
    let targets = ["--bin", "tracer", "--example", "schema_7", "--bin", PLUGIN];
    sh::run(workspace("build", Arch::HOST).args(targets)).context("the binary could not be built")
}

/// Builds only the kubectl plugin that the tests run.
pub fn build_tested_plugin() -> Result<PathBuf> {
    build_only(PLUGIN).map(|()| tested_plugin())
}

pub fn build_cluster_tests() -> Result<PathBuf> {
    build_only(CLUSTER_TESTS).map(|()| cluster_tests())
}

/// Also builds the cluster's tests, because that binary is process 1 of each node, and the workload of most pods.
pub fn build_score() -> Result<PathBuf> {
    build_cluster_tests()?;
    build_only(SCORE).map(|()| sh::target().join("debug").join(SCORE))
}

pub fn cluster_tests() -> PathBuf {
    sh::target().join("debug").join(CLUSTER_TESTS)
}

fn build_only(binary: &str) -> Result<()> {
    sh::run(workspace("build", Arch::HOST).args(["--bin", binary]))
        .with_context(|| format!("{binary} could not be built"))
}

pub fn tested_plugin() -> PathBuf {
    sh::target().join("debug").join(PLUGIN)
}

fn build_binary(arch: Arch, profile: &str, binary: &Path) -> Result<()> {
    ebpf::ensure_current()?;
    cross::ensure(arch)?;
    let mut cargo = cross::cargo("rustc", arch);
    cargo.args([
        "--package",
        "tracer",
        "--bin",
        "tracer",
        "--profile",
        profile,
    ]);
    // A static binary runs on every distribution. The quick one is the same as that of `cargo tracer`.
    if profile != QUICK && has_static_libc(arch) {
        cargo.args(["--", "-C", "target-feature=+crt-static"]);
    }
    sh::run(&mut cargo).context("the binary could not be built")?;
    let size = fs::metadata(binary)
        .with_context(|| format!("the build left no {}", binary.display()))?
        .len();
    sh::step(format!("{}: {size} bytes", binary.display()));
    Ok(())
}

/// False on distributions that have it in a package of its own, such as Fedora's glibc-static.
fn has_static_libc(arch: Arch) -> bool {
    // A file that is not found is printed without a path.
    sh::output(Command::new(cross::c_compiler(arch)).arg("-print-file-name=libc.a"))
        .is_ok_and(|path| path.starts_with('/'))
}

pub fn binary(arch: Arch) -> PathBuf {
    cross::folder(arch).join("release/tracer")
}

/// The one that the tests run.
pub fn tested_binary(arch: Arch) -> PathBuf {
    cross::folder(arch).join("debug/tracer")
}
