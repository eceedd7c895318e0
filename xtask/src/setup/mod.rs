//! `cargo xtask setup`: finds or makes what builds eBPF. Every step that changes something is
//! reported in one line. If nothing is missing, it takes a tenth of a second and prints nothing.
//!
//! The build needs the current compiler, the sources of `core`, and a bpf-linker that uses that compiler's own LLVM.

pub mod cluster_programs;
pub mod compiled;
pub mod conda;
pub mod cross;
pub mod kubernetes;
mod linker;
pub mod lints;
pub mod mcp_sdk;
mod packaged_std;
pub mod real_programs;
pub mod root_folder;
mod rustc;
pub mod unpacked;
pub mod zig;

use std::path::PathBuf;

use anyhow::{Result, bail};

pub use self::{
    linker::{cache, version as linker_version},
    rustc::Compiler,
};
use crate::{apt, sh};

/// A compiler and a linker that fit each other.
#[derive(Debug)]
pub struct Toolchain {
    pub compiler: Compiler,
    pub linker: PathBuf,
}

/// A program that a verb needs, and Debian's package with it.
#[derive(Clone, Copy, Debug)]
pub struct Tool {
    pub program: &'static str,
    pub package: &'static str,
}

pub fn run() -> Result<()> {
    let Toolchain { compiler, linker } = ensure()?;
    sh::step(format!(
        "ready: rustc {} at {}, {}",
        compiler.release,
        compiler.rustc.display(),
        linker.display()
    ));
    Ok(())
}

/// Finds a toolchain for eBPF; installs what is missing.
pub fn ensure() -> Result<Toolchain> {
    let compiler = Compiler::with_sources()?;
    let linker = linker::ensure(&compiler)?;
    Ok(Toolchain { compiler, linker })
}

/// Finds the named tools; installs what is missing.
pub fn ensure_tools(tools: &[Tool]) -> Result<()> {
    let packages = missing(tools);
    if packages.is_empty() {
        return Ok(());
    }
    if !apt::exists() {
        bail!("programs are missing; install {}", packages.join(", "));
    }
    if !sh::is_root()? {
        bail!(
            "packages are missing; run `{}`",
            apt::install_command(&packages)
        );
    }
    apt::HOST.update()?;
    apt::install(&packages)
}

fn missing(tools: &[Tool]) -> Vec<String> {
    tools
        .iter()
        .filter(|tool| sh::which(tool.program).is_none())
        .map(|tool| tool.package.to_owned())
        .collect()
}
