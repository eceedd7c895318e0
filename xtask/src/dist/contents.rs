//! The files of a release, with their notes and checksums.

use std::{path::Path, process::Command};

use anyhow::Result;

use super::{
    chart, deb, files, notes, oci,
    plugin::{self, Platform},
    sbom, tarball,
};
use crate::{arch::Arch, disk, sh};

pub const SUMS: &str = "SHA256SUMS";

/// The names of the files that contain a program.
pub fn programs(version: &str) -> Vec<String> {
    let of_agent = |arch| {
        [
            tarball::name(arch),
            oci::name(version, arch),
            deb::name(version, arch),
        ]
    };
    let agents = Arch::RELEASED.into_iter().flat_map(of_agent);
    agents.chain(Platform::ALL.map(Platform::archive)).collect()
}

/// Writes the notes, which end with `more_notes`, and the checksums. Returns the names of all files of the release.
pub fn describe(output: &Path, version: &str, more_notes: &str) -> Result<Vec<String>> {
    // Those of the other architecture may have been made before, or on another machine.
    let mut files = programs(version);
    let archives = files.iter().filter(|name| name.ends_with(".tar.gz"));
    let sboms: Vec<String> = archives.map(|name| sbom::name(name)).collect();
    files.push(chart::name(version));
    files.extend([plugin::ARCHIVE, plugin::MANIFEST].map(str::to_owned));
    files.extend(sboms);
    files.retain(|name| output.join(name).exists());
    let changelog = disk::read(sh::root().join("CHANGELOG.md"))?;
    let notes = notes::write(&String::from_utf8_lossy(&changelog), version, &files)?;
    files::write(&output.join(notes::NAME), notes + more_notes)?;
    files.push(notes::NAME.to_owned());
    let sums = sh::output(Command::new("sha256sum").args(&files).current_dir(output))?;
    let path = output.join(SUMS);
    files::write(&path, sums + "\n")?;
    sh::step(format!("{}: {} files", path.display(), files.len()));
    files.push(SUMS.to_owned());
    Ok(files)
}
