//! bpf-linker, built once into the user's cache folder, where every clone finds it.

use std::{
    env, fs,
    io::IsTerminal as _,
    path::{Path, PathBuf},
    process::Command,
    time::Instant,
};

use anyhow::{Context as _, Result, ensure};

use super::rustc::Compiler;
use crate::sh;

const VERSION: &str = "0.13.0";

/// Names a bpf-linker of the user's own, where none can be built.
const OVERRIDE: &str = "TRACER_BPF_LINKER";

/// A linker that reads what this compiler writes. It is built against the compiler's own LLVM, because distributions seldom
/// have one that is as new.
pub fn ensure(compiler: &Compiler) -> Result<PathBuf> {
    if let Some(own) = env::var_os(OVERRIDE) {
        // rustc's message would not show where the name comes from.
        ensure!(
            Path::new(&own).is_file(),
            "{OVERRIDE} names {}, which is not a file",
            own.display()
        );
        return Ok(own.into());
    }
    let cache = cache()?;
    let folder = cache.join(format!("bpf-linker-{VERSION}-rustc-{}", compiler.release));
    let linker = folder.join("bin/bpf-linker");
    if runs(&linker).is_ok() {
        return Ok(linker);
    }
    fs::create_dir_all(&cache).with_context(|| format!("failed to make {}", cache.display()))?;
    let lock_path = cache.join("bpf-linker.lock");
    let lock = fs::File::create(&lock_path)
        .with_context(|| format!("failed to write {}", lock_path.display()))?;
    if lock.try_lock().is_err() {
        sh::step("waiting for another xtask that builds bpf-linker");
        lock.lock()
            .with_context(|| format!("failed to lock {}", lock_path.display()))?;
    }
    match runs(&linker) {
        Ok(()) => return Ok(linker),
        Err(error) if folder.exists() => {
            sh::step(format!(
                "the cached linker is of no use any more: {error:#}"
            ));
        }
        Err(_) => {}
    }

    sh::step(format!(
        "building bpf-linker {VERSION} into {} (about a minute, once)",
        folder.display()
    ));
    let start = Instant::now();
    // An interrupted build leaves this folder, and the next one goes on in it; what is in the
    // final place is always complete.
    let partial = folder.with_added_extension("partial");
    if let Err(error) = build(compiler, &partial) {
        // Nothing to go on from: a damaged folder must not fail every later build too.
        drop(fs::remove_dir_all(&partial));
        return Err(error.context(format!(
            "cannot build bpf-linker (or download one for LLVM {} from https://github.com/aya-rs/bpf-linker/releases, and set {OVERRIDE})",
            compiler.llvm
        )));
    }
    fs::remove_dir_all(partial.join("target")).context("failed to tidy up the linker's build")?;
    if folder.exists() {
        fs::remove_dir_all(&folder)
            .with_context(|| format!("failed to remove {}", folder.display()))?;
    }
    fs::rename(&partial, &folder)
        .with_context(|| format!("failed to put bpf-linker into {}", folder.display()))?;
    runs(&linker)?;
    sh::step(format!(
        "bpf-linker is ready after {} s",
        start.elapsed().as_secs()
    ));
    Ok(linker)
}

fn build(compiler: &Compiler, into: &Path) -> Result<()> {
    let library = compiler
        .llvm_library()
        .context("this compiler has no shared library of LLVM")?;
    let flags = format!(
        "-Clink-arg={}\x1f-Clink-arg=-Wl,-rpath,{}",
        library.display(),
        library.with_file_name("").display()
    );
    let mut install = sh::cargo();
    install
        .args(["install", "--locked", "--force"])
        .arg(format!("bpf-linker@{VERSION}"))
        .args(["--no-default-features", "--features"])
        .arg(format!("llvm-{},no-llvm-linking", compiler.llvm))
        .arg("--root")
        .arg(into)
        .arg("--target-dir")
        .arg(into.join("target"))
        .env("CARGO_ENCODED_RUSTFLAGS", flags)
        // LLVM does the linker's work, and is optimised already; the build takes 36 s instead of
        // 60 without optimisation of its shell.
        .env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0")
        .env("CARGO_PROFILE_RELEASE_DEBUG", "false")
        .env("CARGO_PROFILE_RELEASE_STRIP", "true");
    if !std::io::stderr().is_terminal() {
        install.arg("--quiet");
    }
    sh::run(&mut install)?;
    runs(&into.join("bin/bpf-linker"))
}

/// Fails if the linker cannot start, for example because its compiler's LLVM was removed.
fn runs(linker: &Path) -> Result<()> {
    version(linker).map(drop)
}

/// The output of `--version`. The user's own linker is marked, because it may have another LLVM.
pub fn version(linker: &Path) -> Result<String> {
    let version = sh::output(sh::without_rustup(&mut Command::new(linker)).arg("--version"))?;
    Ok(match env::var_os(OVERRIDE) {
        Some(_) => format!("{version} from {OVERRIDE}"),
        None => version,
    })
}

/// What is built or fetched once for all clones.
pub fn cache() -> Result<PathBuf> {
    let base = env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .filter(|path| path.is_absolute())
        .or_else(|| Some(PathBuf::from(env::var_os("HOME")?).join(".cache")))
        .context("neither XDG_CACHE_HOME nor HOME is set; set one, for the linker's cache")?;
    Ok(base.join("tracer"))
}
