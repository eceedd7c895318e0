//! The distribution's compiler with its standard library for another architecture: used where rustup cannot add one
//! to the compiler in use. The two must have the same version.

use std::{path::PathBuf, process::Command};

use anyhow::{Context as _, Result, bail, ensure};

use super::{
    rustc::{self, Compiler},
    unpacked,
};
use crate::{
    apt::{self, Packages},
    arch::Arch,
    disk, sh,
};

pub struct PackagedStd {
    pub rustc: PathBuf,
    /// The folder with the library.
    pub library: PathBuf,
}

/// What [`fetch`] left, unless the compiler is another by now.
pub fn find(arch: Arch) -> Option<PackagedStd> {
    let compiler = rustc::packaged()?;
    let library = folder(arch, &compiler).ok()?;
    library.is_dir().then_some(PackagedStd {
        rustc: compiler.rustc,
        library,
    })
}

/// Installs the compiler if it is missing, and unpacks the library into the user's cache.
pub fn fetch(arch: Arch) -> Result<()> {
    ensure!(apt::exists(), "there is no apt to get a compiler from");
    if rustc::packaged().is_none() {
        install_compiler()?;
    }
    let compiler = rustc::packaged().context("the installed compiler was not found")?;
    let package = apt::owner(&compiler.rustc)?;
    let library = rustc::library_package(&package.name);
    let folder = folder(arch, &compiler)?;
    let _lock = unpacked::lock()?;
    sh::step(format!(
        "unpacking {arch}'s {library} into {}",
        folder.display()
    ));
    let packages = Packages::foreign(arch, &unpacked::cache()?.join(format!("apt-{arch}")))?;
    packages.update()?;
    let partial = folder.with_added_extension("partial");
    unpacked::fresh(&partial)?;
    let archive = packages.download(&format!("{library}={}", package.version), &partial)?;
    let files = partial.join("files");
    sh::quietly(Command::new("dpkg").arg("-x").arg(archive).arg(&files))?;
    let unpacked = files
        .join("usr/lib/rustlib")
        .join(arch.triple())
        .join("lib");
    disk::rename(unpacked, &folder)?;
    disk::remove_dir_all(partial)
}

fn install_compiler() -> Result<()> {
    let is_root = sh::is_root()?;
    if is_root {
        apt::HOST.update()?;
    }
    let candidates = apt::candidates(&apt::HOST.search(rustc::PACKAGES)?)?;
    let compiler = rustc::choose_package(&candidates, rustc::OLDEST)
        .with_context(|| format!("the distribution has no rustc {} or newer", rustc::OLDEST))?;
    let packages = [compiler.to_owned()];
    if !is_root {
        bail!(
            "a package is missing; run `{}`",
            apt::install_command(&packages)
        );
    }
    apt::install(&packages)
}

fn folder(arch: Arch, compiler: &Compiler) -> Result<PathBuf> {
    let name = format!("rust-std-{}-{arch}", compiler.release);
    Ok(unpacked::cache()?.join(name))
}
