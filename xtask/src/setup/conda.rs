//! Programs from conda-forge, which `micromamba` installs into the user's cache.

use std::{path::PathBuf, process::Command};

use anyhow::Result;

use super::unpacked;
use crate::{disk, sh};

/// Lists the packages of a folder. It is written last, so a folder without it is incomplete.
const STAMP: &str = "tracer-packages";

/// Installs the packages into the cache's folder `name`, unless they are there. Returns the folder with their programs,
/// or the reason why micromamba cannot provide them.
pub fn ensure(name: &str, packages: &[&str]) -> Result<Result<PathBuf, String>> {
    let folder = unpacked::cache()?.join(name);
    let wanted = packages.join("\n");
    let is_complete = || disk::read(folder.join(STAMP)).is_ok_and(|has| has == wanted.as_bytes());
    if is_complete() {
        return Ok(Ok(folder.join("bin")));
    }
    let Some(micromamba) = sh::which("micromamba") else {
        return Ok(Err("micromamba is not installed".to_owned()));
    };
    let _lock = unpacked::lock()?;
    // Another xtask may have installed them meanwhile.
    if !is_complete() {
        sh::step(format!(
            "installing {} from conda-forge into {}",
            packages.join(", "),
            folder.display()
        ));
        if folder.exists() {
            disk::remove_dir_all(&folder)?;
        }
        let mut create = Command::new(micromamba);
        create
            .args(["create", "--yes", "--quiet", "--override-channels"])
            .args(["--channel", "conda-forge", "--prefix"])
            .arg(&folder)
            .args(packages);
        if let Err(error) = sh::quietly(&mut create) {
            return Ok(Err(format!("{error:#}")));
        }
        disk::write(folder.join(STAMP), &wanted)?;
    }
    Ok(Ok(folder.join("bin")))
}
