//! Files of a release: written with their folders, dated, and packed so that the same contents make the same bytes.

use std::{
    env, fs,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result};

use crate::{disk, sh, vm::Layers};

/// Seconds since 1970 that everything inside is dated with: `SOURCE_DATE_EPOCH`
/// (<https://reproducible-builds.org/specs/source-date-epoch/>), else the last commit's, else 1970.
pub fn date() -> Result<u64> {
    if let Ok(date) = env::var("SOURCE_DATE_EPOCH") {
        return date
            .parse()
            .with_context(|| format!("SOURCE_DATE_EPOCH: {date:?} is no number of seconds"));
    }
    let commit =
        sh::output(
            Command::new("git")
                .current_dir(sh::root())
                .args(["log", "-1", "--format=%ct"]),
        );
    Ok(commit
        .ok()
        .and_then(|date| date.parse().ok())
        .unwrap_or_default())
}

/// What the binary prints, such as its manual page.
pub fn printed(binary: &Path, layers: &Layers, arguments: &[&str]) -> Result<String> {
    Ok(sh::output(layers.run(binary)?.args(arguments))? + "\n")
}

/// An archive of a folder's `entry` that depends on names, modes and contents only.
pub fn tar(folder: &Path, entry: &str, archive: &Path) -> Result<()> {
    sh::quietly(
        Command::new("tar")
            .args(["--format=gnu", "--sort=name", "--owner=0", "--group=0"])
            .args(["--numeric-owner", "--mode=u+rwX,go+rX,go-w"])
            .arg("--exclude-backups")
            .arg(format!("--mtime=@{}", date()?))
            .arg("-cf")
            .arg(archive)
            .arg("-C")
            .arg(folder)
            .arg(entry),
    )
}

/// The same, compressed.
pub fn tar_gz(folder: &Path, entry: &str, archive: &Path) -> Result<()> {
    let plain = archive.with_extension("plain");
    tar(folder, entry, &plain)?;
    gzip(&plain, archive)?;
    disk::remove_file(plain)
}

/// Unpacks an archive into a folder.
pub fn untar(archive: &Path, folder: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xf"]).arg(archive);
    sh::quietly(tar.arg("-C").arg(folder))
}

/// Without name and time of the file.
pub fn gzip(from: &Path, to: &Path) -> Result<()> {
    sh::run(
        Command::new("gzip")
            // A tenth larger than by default, in a third of the time.
            .args(["--fast", "--no-name", "--stdout"])
            .stdin(Stdio::from(fs::File::open(from)?))
            .stdout(Stdio::from(disk::create(to)?)),
    )
}

/// Makes a folder that holds nothing.
pub fn empty(folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder)
            .with_context(|| format!("failed to empty {}", folder.display()))?;
    }
    fs::create_dir_all(folder).with_context(|| format!("failed to make {}", folder.display()))
}

/// Writes a file and the folders above it.
pub fn write(path: &Path, contents: impl AsRef<[u8]>) -> Result<()> {
    let failed = || format!("failed to write {}", path.display());
    fs::create_dir_all(path.with_file_name("")).with_context(failed)?;
    fs::write(path, contents).with_context(failed)
}

/// Copies a program, and makes the folders above it.
pub fn copy_program(from: &Path, to: &Path) -> Result<()> {
    let failed = || format!("failed to copy {} to {}", from.display(), to.display());
    fs::create_dir_all(to.with_file_name("")).with_context(failed)?;
    fs::copy(from, to).with_context(failed)?;
    fs::set_permissions(to, fs::Permissions::from_mode(0o755)).with_context(failed)
}
