//! Debian packages with all that they depend on, unpacked into one folder of the user's cache. A container can mount it
//! in place of an image. No script of a package runs, so no daemon starts.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Result;

use super::unpacked;
use crate::{apt::Packages, arch::Arch, disk, sh};

/// Lists what the folder was made from.
const STAMP: &str = "tracer-packages";

/// Makes the cache's folder `name`, unless it is there. `files` are added to those of the packages, as path and content.
pub fn ensure(name: &str, packages: &[&str], files: &[(&str, &str)]) -> Result<PathBuf> {
    let folder = unpacked::cache()?.join(name);
    let wanted = format!("{packages:?}\n{files:?}\n");
    let is_complete = || disk::read(folder.join(STAMP)).is_ok_and(|has| has == wanted.as_bytes());
    if is_complete() {
        return Ok(folder);
    }
    let _lock = unpacked::lock()?;
    // Another xtask may have made it meanwhile.
    if !is_complete() {
        sh::step(format!(
            "unpacking {} and their dependencies into {}",
            packages.join(", "),
            folder.display()
        ));
        let downloads = folder.with_added_extension("partial");
        let archives = download(packages, &downloads)?;
        unpack(&archives, &folder)?;
        disk::remove_dir_all(downloads)?;
        for (path, content) in files {
            disk::write(folder.join(path), content)?;
        }
        disk::write(folder.join(STAMP), &wanted)?;
    }
    Ok(folder)
}

fn download(packages: &[&str], folder: &Path) -> Result<Vec<PathBuf>> {
    unpacked::fresh(folder)?;
    // With lists of its own, apt also selects the dependencies that this machine has installed.
    let apt = Packages::foreign(Arch::HOST, &folder.join("apt"))?;
    apt.update()?;
    apt.download_all(&apt.closure(packages)?, folder)
}

fn unpack(archives: &[PathBuf], folder: &Path) -> Result<()> {
    unpacked::fresh(folder)?;
    // Before Debian 13, packages have files both in these folders and below usr.
    for part in ["bin", "sbin", "lib", "lib64"] {
        let merged = Path::new("usr").join(part);
        disk::create_dir_all(folder.join(&merged))?;
        disk::symlink(merged, folder.join(part))?;
    }
    // `dpkg -x` would replace those links with folders.
    let script = r#"for archive; do dpkg-deb --fsys-tarfile "$archive" | tar -x --keep-directory-symlink; done"#;
    let mut shell = Command::new("sh");
    shell.args(["-ec", script, "sh"]).args(archives);
    sh::quietly(shell.current_dir(folder))
}
