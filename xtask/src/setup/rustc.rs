//! The compilers of this machine: the one in use, and the distribution's.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};

use crate::{apt::Candidate, sh};

/// The oldest release that our crates build with.
pub const OLDEST: &str = env!("CARGO_PKG_RUST_VERSION");

#[derive(Debug)]
pub struct Compiler {
    pub rustc: PathBuf,
    pub sysroot: PathBuf,
    /// Such as `1.100.1`.
    pub release: String,
    /// The major version of its LLVM.
    pub llvm: u32,
}

impl Compiler {
    /// The current compiler. Installs `rust-src` if it is missing, because `core` is not shipped for BPF.
    pub fn with_sources() -> Result<Self> {
        let rustc = env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
        let compiler = Self::of(Command::new(rustc).current_dir(sh::root()))?;
        let core = compiler.sysroot.join("lib/rustlib/src/rust/library/core");
        if !core.is_dir() {
            add_components(&["rust-src"])?;
            ensure!(
                core.is_dir(),
                "{} is missing; install the sources of this compiler",
                core.display()
            );
        }
        Ok(compiler)
    }

    /// The compiler that this command starts, perhaps through rustup.
    fn of(command: &mut Command) -> Result<Self> {
        let sysroot = PathBuf::from(sh::output(command.args(["--print", "sysroot"]))?);
        let rustc = sysroot.join("bin/rustc");
        let text = sh::output(sh::without_rustup(&mut Command::new(&rustc)).arg("-vV"))?;
        let (release, llvm) = parse_version(&text)
            .with_context(|| format!("{} gave no version: {text}", rustc.display()))?;
        Ok(Self {
            rustc,
            sysroot,
            release,
            llvm,
        })
    }

    /// Its LLVM as a shared library. `None` if LLVM is linked into the compiler.
    pub fn llvm_library(&self) -> Option<PathBuf> {
        let libraries =
            sh::output(sh::without_rustup(&mut Command::new("ldd")).arg(&self.rustc)).ok()?;
        let path = libraries.lines().find_map(|line| {
            let (name, rest) = line.split_once(" => ")?;
            name.contains("libLLVM").then(|| rest.rsplit_once(" (0x"))?
        });
        fs::canonicalize(path?.0).ok()
    }
}

/// The distribution's compiler, if one is installed that is new enough.
pub fn packaged() -> Option<Compiler> {
    distribution()
        .filter_map(|rustc| Compiler::of(sh::without_rustup(&mut Command::new(rustc))).ok())
        .find(|compiler| new_enough(&compiler.release, OLDEST))
}

/// Lets rustup add components to the toolchain in use.
pub fn add_components(components: &[&str]) -> Result<()> {
    let names = components.join(" ");
    let rustup = sh::which("rustup").with_context(|| {
        format!("{names}: missing; install the distribution's packages of these names")
    })?;
    sh::step(format!("rustup component add {names}"));
    ensure!(
        server_answers(&rustup),
        "{names}: missing, and rustup's server cannot be reached; run `rustup component add {names}` where it can"
    );
    let mut add = Command::new(rustup);
    // For the toolchain that runs this, which rustup names in the environment.
    add.args(["component", "add"])
        .args(components)
        .current_dir(sh::root());
    let status = sh::status_within(&mut add, DOWNLOAD_LIMIT)?;
    ensure!(status.success(), "`{}` failed ({status})", sh::shown(&add));
    Ok(())
}

/// Some megabytes.
pub const DOWNLOAD_LIMIT: Duration = Duration::from_mins(5);

/// Behind some firewalls rustup hangs for minutes instead of failing. A check may be ended at any
/// time, where an installation would leave a toolchain half changed.
pub fn server_answers(rustup: &Path) -> bool {
    const LIMIT: Duration = Duration::from_secs(10);
    const UPDATES_AVAILABLE: i32 = 100;

    let mut check = Command::new(rustup);
    check
        .arg("check")
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    sh::status_within(&mut check, LIMIT)
        .is_ok_and(|status| matches!(status.code(), Some(0 | UPDATES_AVAILABLE)))
}

/// The names under which distributions ship compilers: `rustc`, Debian's `rustc-web` (as new as
/// the browsers need it), Ubuntu's `rustc-1.96`.
pub const PACKAGES: &str = "^rustc(-web|-[0-9.]+)?$";

/// The package with the standard library for a compiler's package.
pub fn library_package(compiler: &str) -> String {
    format!("libstd-rust{}-dev", compiler.trim_start_matches("rustc"))
}

/// The newest of the packages, if it is new enough.
pub fn choose_package<'a>(candidates: &'a [Candidate], oldest: &str) -> Option<&'a str> {
    candidates
        .iter()
        .filter(|candidate| new_enough(&candidate.version, oldest))
        .max_by_key(|candidate| numbers(&candidate.version))
        .map(|candidate| candidate.name.as_str())
}

/// Compilers outside rustup.
fn distribution() -> impl Iterator<Item = PathBuf> {
    // Ubuntu's versioned packages live in folders such as /usr/lib/rust-1.89.
    let versioned = fs::read_dir("/usr/lib")
        .into_iter()
        .flatten()
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| {
            path.file_name()
                .is_some_and(|name| name.to_string_lossy().starts_with("rust-"))
        })
        .map(|path| path.join("bin/rustc"));
    ["/usr/bin/rustc", "/usr/local/bin/rustc"]
        .into_iter()
        .map(PathBuf::from)
        .chain(versioned)
        .filter(|rustc| {
            // A packaged rustup is a rustc by name only.
            fs::canonicalize(rustc)
                .is_ok_and(|real| real.file_name().is_some_and(|name| name == "rustc"))
        })
}

/// The release and the major version of LLVM in the output of `rustc -vV`.
fn parse_version(text: &str) -> Option<(String, u32)> {
    let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
    let llvm = field("LLVM version: ")?.split('.').next()?.parse().ok()?;
    Some((field("release: ")?.to_owned(), llvm))
}

fn new_enough(release: &str, oldest: &str) -> bool {
    numbers(release) >= numbers(oldest)
}

/// The leading numbers of a version: `1.96.0+dfsg1-1` is 1, 96, 0.
fn numbers(version: &str) -> Vec<u32> {
    let end = version
        .find(|character: char| character != '.' && !character.is_ascii_digit())
        .unwrap_or(version.len());
    version[..end]
        .split('.')
        .map_while(|part| part.parse().ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_read_from_rustc() {
        let text = "rustc 1.97.0-nightly (e50aa6fba 2026-05-19)
binary: rustc
commit-hash: e50aa6fba4e63ab34c72bf9acfd2c307c1155d1a
commit-date: 2026-05-19
host: x86_64-unknown-linux-gnu
release: 1.97.0-nightly
LLVM version: 22.1.4";
        assert_eq!(parse_version(text), Some(("1.97.0-nightly".to_owned(), 22)));
        assert_eq!(parse_version("rustc 1.97.0-nightly"), None);
    }

    #[test]
    fn old_compilers_are_refused() {
        for release in ["1.96", "1.97.0-nightly", "1.100.0", "2.0"] {
            assert!(new_enough(release, "1.96"), "{release}");
        }
        for release in ["1.63.0+dfsg1-2", "1.9.0", "unknown"] {
            assert!(!new_enough(release, "1.96"), "{release}");
        }
    }

    #[test]
    fn newest_package_is_taken_and_old_ones_never() {
        let candidate = |name: &str, version: &str| Candidate {
            name: name.to_owned(),
            version: version.to_owned(),
        };
        let old = candidate("rustc", "1.63.0+dfsg1-2");
        let web = candidate("rustc-web", "1.96.0+dfsg1-1~deb12u2");
        let versioned = candidate("rustc-1.99", "1.99.0+dfsg0ubuntu1");
        assert_eq!(choose_package(std::slice::from_ref(&old), "1.96"), None);
        let both = [old, web];
        assert_eq!(choose_package(&both, "1.96"), Some("rustc-web"));
        let [old, web] = both;
        assert_eq!(
            choose_package(&[versioned, web, old], "1.96"),
            Some("rustc-1.99")
        );
    }

    #[test]
    fn library_package_names_match_the_compiler() {
        assert_eq!(library_package("rustc"), "libstd-rust-dev");
        assert_eq!(library_package("rustc-web"), "libstd-rust-web-dev");
    }
}
