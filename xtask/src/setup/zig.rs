//! What builds for macOS, Windows and an old glibc: cargo-zigbuild, with zig as the C compiler and the linker. Rust's standard library
//! comes from rustup, or else is compiled from its sources.

use std::{path::PathBuf, process::Command};

use anyhow::{Context as _, Result};

use super::{cross, rustc::Compiler};
use crate::{arch::Arch, disk, sh};

/// The frameworks of macOS that the plugin uses, to read the system's certificates.
const FRAMEWORKS: [&str; 2] = ["CoreFoundation", "Security"];

/// A toolchain for one target.
pub struct Zig {
    cargo_zigbuild: PathBuf,
    /// The sources of the C libraries that zig links, with their licenses.
    pub libraries: PathBuf,
    /// The compiler with the sources of the standard library, if the one in use has no library for the target.
    from_sources: Option<Compiler>,
}

impl Zig {
    /// Finds it. The error names what to install.
    pub fn find(target: &str) -> Result<Self> {
        let missing =
            |program| format!("{program} is not in PATH; `pip install cargo-zigbuild` installs it");
        let cargo_zigbuild =
            sh::which("cargo-zigbuild").with_context(|| missing("cargo-zigbuild"))?;
        let zig = sh::which("python-zig")
            .or_else(|| sh::which("zig"))
            .with_context(|| missing("zig"))?;
        let settings = sh::output(Command::new(zig).arg("env"))?;
        let libraries = libraries(&settings)
            .context("`zig env` prints no lib_dir")?
            .into();
        let mut from_sources = None;
        if !cross::has_std(target)?
            && let Err(error) = cross::add_std(target)
        {
            from_sources = Some(Compiler::with_sources().with_context(|| format!("{error:#}"))?);
            sh::step(format!("{error:#}; using the library's sources instead"));
        }
        Ok(Self {
            cargo_zigbuild,
            libraries,
            from_sources,
        })
    }

    /// `cargo rustc` for the target, with these arguments of cargo.
    pub fn cargo_rustc(&self, target: &str, arguments: &[&str]) -> Result<Command> {
        let mut cargo = sh::like_cargo(&self.cargo_zigbuild);
        cargo.args(["rustc", "--target", target]).args(arguments);
        if let Some(compiler) = &self.from_sources {
            sh::without_rustup(&mut cargo)
                .arg("-Zbuild-std")
                .env("CARGO", sh::cargo_path())
                .env("RUSTC", &compiler.rustc)
                .env("RUSTC_BOOTSTRAP", "1");
        }
        if target.ends_with("-darwin") {
            let folder = format!("-Lframework={}", frameworks()?.display());
            cargo.args(["--", &folder, "-Clink-arg=-Wl,-undefined,dynamic_lookup"]);
        }
        Ok(cargo)
    }

    /// The compiler that [`Self::cargo_rustc`] takes.
    pub fn compiler(&self) -> Command {
        let Some(compiler) = &self.from_sources else {
            return cross::compiler(Arch::HOST);
        };
        let mut command = Command::new(&compiler.rustc);
        sh::without_rustup(&mut command);
        command
    }
}

/// The value of `lib_dir` in the output of `zig env`, which is JSON before zig 0.15.
fn libraries(settings: &str) -> Option<&str> {
    settings
        .lines()
        .find(|line| line.contains("lib_dir"))?
        .rsplit('"')
        .nth(1)
}

/// Writes a text file for each framework that only names its path on a Mac. Apple's SDK may not be used on Linux, and with
/// these files it is not needed: macOS loads the frameworks when the program starts, and looks the symbols up then.
fn frameworks() -> Result<PathBuf> {
    let folder = sh::target().join("macos-frameworks");
    for name in FRAMEWORKS {
        let framework = folder.join(format!("{name}.framework"));
        disk::create_dir_all(&framework)?;
        let path = format!("/System/Library/Frameworks/{name}.framework/Versions/A/{name}");
        let text = format!(
            "--- !tapi-tbd\ntbd-version: 4\ntargets: [ x86_64-macos, arm64-macos ]\ninstall-name: '{path}'\n...\n"
        );
        disk::write(framework.join(format!("{name}.tbd")), text)?;
    }
    Ok(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_libraries_are_found_in_both_formats_of_zig_env() {
        for line in [
            r#"    .lib_dir = "/opt/zig/lib","#,
            r#" "lib_dir": "/opt/zig/lib","#,
        ] {
            assert_eq!(libraries(&format!("{{\n{line}\n}}")), Some("/opt/zig/lib"));
        }
        assert_eq!(libraries("{}"), None);
    }
}
