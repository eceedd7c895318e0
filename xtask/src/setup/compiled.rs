//! Compiles test clients with the compilers of a [root folder](super::root_folder), and keeps them there.

use std::{path::Path, process::Command};

use anyhow::Result;

use super::unpacked;
use crate::{disk, sh};

/// Runs `script` in the root folder, with the `sources` in its folder `build`, unless the result is in the cache. Returns the
/// folder with the result, as a pod sees it.
pub fn ensure(root: &Path, name: &str, script: &str, sources: &[(&str, &str)]) -> Result<String> {
    // All clones share the cache, and their sources may differ.
    let version = sh::sha256(format!("{script}{sources:?}").as_bytes())?;
    let path = format!("usr/{name}-{version:.12}");
    let folder = root.join(&path);
    if !folder.exists() {
        compile(root, &folder, script, sources)?;
    }
    Ok(format!("/{path}"))
}

fn compile(root: &Path, folder: &Path, script: &str, sources: &[(&str, &str)]) -> Result<()> {
    let _lock = unpacked::lock()?;
    // Another xtask may have compiled them meanwhile.
    if folder.exists() {
        return Ok(());
    }
    sh::step(format!("compiling test clients into {}", folder.display()));
    let build = root.join("build");
    unpacked::fresh(&build)?;
    for (name, source) in sources {
        disk::write(build.join(name), source)?;
    }
    let mut shell = Command::new("unshare");
    shell.args(["--mount", "--net", "sh", "-ec", script]);
    sh::quietly(shell.current_dir(root))?;
    disk::rename(build, folder)
}
