//! Which eBPF object has passed the core tests on which kernels. An old kernel's verifier may refuse what a new one accepts,
//! so a changed object must not go in without them.

use std::{collections::BTreeSet, path::PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::{disk, ebpf, sh};

/// Debian's kernels that are booted where none is named: the oldest that its users run, and the
/// newest that its stable release offers.
pub const KERNELS: &[&str] = &["6.1", "6.12"];

const FILE: &str = "tests/passed.toml";

#[derive(Default, Serialize, Deserialize)]
struct Passed {
    /// SHA-256 of the object.
    object: String,
    /// Their series, such as `6.1`.
    kernels: BTreeSet<String>,
}

impl Passed {
    /// What the file has about this object.
    fn parse(text: &str, object: String) -> Self {
        let noted: Option<Self> = toml::from_str(text).ok();
        noted.filter(|of| of.object == object).unwrap_or(Self {
            object,
            ..Self::default()
        })
    }

    fn read(object: String) -> Result<Self> {
        let text = disk::read(path()).unwrap_or_default();
        Ok(Self::parse(&String::from_utf8(text)?, object))
    }

    fn missing(&self) -> Vec<&'static str> {
        let all = KERNELS.iter().copied();
        all.filter(|of| !self.kernels.contains(*of)).collect()
    }
}

fn path() -> PathBuf {
    sh::root().join(FILE)
}

/// Fails unless today's object has passed on all [`KERNELS`].
pub fn require() -> Result<()> {
    let missing = Passed::read(ebpf::sha256()?)?.missing();
    ensure!(
        missing.is_empty(),
        "this eBPF object has not passed the tests on Linux {}; run `cargo xtask test --all` or `cargo xtask vm`, and commit {FILE}",
        missing.join(" and ")
    );
    Ok(())
}

/// Notes that the object with this SHA-256 has passed on kernels with these releases.
pub fn note<'a>(object: String, releases: impl Iterator<Item = &'a str>) -> Result<()> {
    let mut passed = Passed::read(object)?;
    for release in releases {
        let (major, rest) = release.split_once('.').context("it is no release")?;
        let minor = rest.split(|c: char| !c.is_ascii_digit()).next();
        (passed.kernels).insert(format!("{major}.{}", minor.unwrap_or_default()));
    }
    let top = "# The eBPF object that last passed the core tests in virtual machines. `cargo xtask vm` writes this file.";
    disk::write(path(), format!("{top}\n{}", toml::to_string(&passed)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_object_counts_as_passed() {
        let missing = |text, object: &str| Passed::parse(text, object.to_owned()).missing();
        let text = "object = 'a'\nkernels = ['5.10', '6.12']";
        assert_eq!(missing(text, "a"), ["6.1"]);
        assert_eq!(missing(text, "b"), KERNELS);
        assert_eq!(missing("<<<<<<< HEAD", "a"), KERNELS);
    }
}
