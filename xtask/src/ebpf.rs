//! The eBPF object. It is in git, so that building tracer takes no eBPF toolchain. `cargo xtask build` makes it again
//! when its sources change; a unit test notices when somebody forgot to, and CI checks that the sources make this object.
//! It is not compressed, because git could not store differences then.

use std::{
    collections::{BTreeMap, BTreeSet},
    env::consts::ARCH,
    fmt::Write as _,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use object::{Endianness, Object as _, ObjectSection as _, read::elf::ElfFile64};
use serde::{Deserialize, Serialize};
use toml::{Table, Value};

use crate::{
    disk, object as checks,
    setup::{self, Toolchain},
    sh,
};

/// One object is for all architectures of a byte order; both that tracer supports are little-endian.
const TARGET: &str = "bpfel-unknown-none";

/// What the crate is compiled with, besides what depends on the machine ([`machine_flags`]).
const FLAGS: &[&str] = &["-Cdebuginfo=2", "-Clink-arg=--btf"];

/// The crates that the object is made of.
const CRATES: &[&str] = &["tracer-ebpf", "tracer-common"];

/// What the committed object was built from and with: `tracer-collector/bpf/tracer-ebpf.toml`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    /// SHA-256 of the sources and everything else that decides what is compiled.
    inputs: String,
    /// SHA-256 of the object.
    object: String,
    /// `rustc --version`
    rustc: String,
    /// `bpf-linker --version`
    linker: String,
}

/// Builds the object again if its sources have changed since it was built. Only this needs an eBPF toolchain.
pub fn ensure_current() -> Result<()> {
    if why_stale()?.is_some() {
        let toolchain = setup::ensure()?;
        // Before the build: somebody may save a source meanwhile.
        let inputs = inputs()?;
        let bytes = build(&toolchain)?;
        keep(&toolchain, inputs, &bytes)?;
    }
    Ok(())
}

/// Fails if the sources have changed since the committed object was built.
pub fn require_current() -> Result<()> {
    if let Some(why) = why_stale()? {
        anyhow::bail!(
            "{why}; run `cargo xtask build` and commit {}",
            folder().display()
        );
    }
    Ok(())
}

/// The SHA-256 of the object.
pub fn sha256() -> Result<String> {
    sh::sha256(&disk::read(object())?)
}

/// The same, unless this binary holds another object.
pub fn sha256_if_in(binary: &Path) -> Result<Option<String>> {
    let object = disk::read(object())?;
    let found = memchr::memmem::find(&disk::read(binary)?, &object);
    found.map(|_| sh::sha256(&object)).transpose()
}

/// Fails if the committed object is not what its sources make. The user's cache remembers a success, so this compiles only
/// after the sources, the object or the toolchain have changed.
pub fn verify_committed() -> Result<()> {
    require_current()?;
    let toolchain = setup::ensure()?;
    let recorded = record()?;
    let (rustc, linker) = versions(&toolchain)?;
    let checked = format!("{recorded:?}\n{rustc}\n{linker}\n");
    let note = setup::unpacked::base()?.join("verified-object");
    if disk::read(&note).is_ok_and(|noted| noted == checked.as_bytes()) {
        sh::step("this eBPF object was compared with its sources before");
        return Ok(());
    }
    let bytes = build(&toolchain)?;
    if (&rustc, &linker) != (&recorded.rustc, &recorded.linker) {
        sh::step(format!(
            "NOT COMPARED with the committed object: it was built with {} and {}, this machine has {rustc} and {linker}",
            recorded.rustc, recorded.linker
        ));
        return Ok(());
    }
    let different = differences(&disk::read(object())?, &bytes)?;
    ensure!(
        different.is_empty(),
        "the committed eBPF object differs from what its sources make, in {}",
        different.join(", ")
    );
    sh::step("the committed eBPF object is what its sources make");
    disk::create_dir_all(setup::unpacked::base()?)?;
    disk::write(note, checked)
}

/// Builds programs that log what they see, into a folder of their own: the committed object never logs. Gives the
/// object's path.
pub fn build_logging() -> Result<PathBuf> {
    let toolchain = setup::ensure()?;
    let bytes = compile(&toolchain, &["--features", "log"])?;
    let path = sh::target().join("ebpf-log.o");
    disk::write(&path, bytes)?;
    Ok(path)
}

/// Where the object and its record are. tracer's build script takes the object from here.
fn folder() -> PathBuf {
    sh::root().join("tracer-collector/bpf")
}

fn object() -> PathBuf {
    folder().join("tracer-ebpf.o")
}

fn record() -> Result<Record> {
    let path = folder().join("tracer-ebpf.toml");
    let text = String::from_utf8(disk::read(&path)?)?;
    toml::from_str(&text).with_context(|| format!("failed to read {}", path.display()))
}

/// Why the committed object does not fit its sources, if so.
fn why_stale() -> Result<Option<&'static str>> {
    if !object().exists() {
        return Ok(Some("there is no eBPF object"));
    }
    // A merge may have left marks in it.
    let Ok(recorded) = record() else {
        return Ok(Some("the record of the eBPF object cannot be read"));
    };
    Ok(if recorded.inputs != inputs()? {
        Some("the sources of the eBPF object have changed since it was built")
    } else if recorded.object != sha256()? {
        Some("the eBPF object is not the one that its record describes")
    } else {
        None
    })
}

/// Puts a new object and its record into their places.
fn keep(toolchain: &Toolchain, inputs: String, bytes: &[u8]) -> Result<()> {
    let (rustc, linker) = versions(toolchain)?;
    let record = Record {
        inputs,
        object: sh::sha256(bytes)?,
        rustc,
        linker,
    };
    let text = format!(
        "# What tracer-ebpf.o was built from and with. `cargo xtask build` writes both files.\n{}",
        toml::to_string(&record)?
    );
    disk::create_dir_all(folder())?;
    disk::write(object(), bytes)?;
    disk::write(folder().join("tracer-ebpf.toml"), text)
}

fn versions(toolchain: &Toolchain) -> Result<(String, String)> {
    let mut rustc = Command::new(&toolchain.compiler.rustc);
    let rustc = sh::output(sh::without_rustup(&mut rustc).arg("--version"))?;
    Ok((rustc, setup::linker_version(&toolchain.linker)?))
}

fn build(toolchain: &Toolchain) -> Result<Vec<u8>> {
    compile(toolchain, &[])
}

/// Compiles, removes what nobody reads, and checks. `options` are cargo's.
fn compile(toolchain: &Toolchain, options: &[&str]) -> Result<Vec<u8>> {
    sh::run(cargo(toolchain)?.args(options)).context("the eBPF object could not be built")?;
    let built = target().join(TARGET).join("bpf/tracer-ebpf");
    let unfit = || format!("the eBPF object {} is not usable", built.display());
    let bytes = checks::strip(&disk::read(&built)?).with_context(unfit)?;
    let summary = checks::check(&bytes).with_context(unfit)?;
    sh::step(format!("eBPF object: {summary}"));
    Ok(bytes)
}

/// A folder of its own, because the flags differ; so the two builds do not wait for each other either.
fn target() -> PathBuf {
    sh::target().join("ebpf")
}

fn cargo(toolchain: &Toolchain) -> Result<Command> {
    let (compiler, cargo) = (&toolchain.compiler, sh::cargo_path());
    let mut flags: Vec<String> = FLAGS.iter().map(ToString::to_string).collect();
    flags.extend(machine_flags(toolchain)?);
    let mut command = Command::new(&cargo);
    sh::without_rustup(&mut command)
        .current_dir(sh::root())
        .args(["build", "--package", "tracer-ebpf", "--profile", "bpf"])
        .args(["--target", TARGET, "-Zbuild-std=core", "--target-dir"])
        .arg(target())
        .env("CARGO", &cargo)
        .env("RUSTC", &compiler.rustc)
        // Opens -Z on a stable compiler. For this one command only: build scripts of common
        // crates would take it for a nightly.
        .env("RUSTC_BOOTSTRAP", "1")
        // Incremental builds need more stack, which Linux 6.1 and 6.12 refuse.
        .env("CARGO_INCREMENTAL", "0")
        .env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
    Ok(command)
}

/// Flags with paths of this machine. None of these paths gets into the object: rustc replaces them.
fn machine_flags(toolchain: &Toolchain) -> Result<Vec<String>> {
    let sysroot = toolchain.compiler.sysroot.display();
    let registry = sh::cargo_home()?.join("registry/src");
    let mut flags = vec![
        format!("--cfg=bpf_target_arch=\"{ARCH}\""),
        // The target's own linker is found through PATH; naming it here makes cargo build anew when another one is taken.
        format!("-Clinker={}", toolchain.linker.display()),
        format!("--remap-path-prefix={}=tracer", sh::root().display()),
        format!("--remap-path-prefix={sysroot}/lib/rustlib/src/rust=rust"),
    ];
    // One folder for each registry, named after the registry's address.
    if registry.is_dir() {
        for entry in disk::read_dir(&registry)? {
            let path = entry?.path();
            flags.push(format!("--remap-path-prefix={}=registry", path.display()));
        }
    }
    Ok(flags)
}

/// The sections that the kernel or the loader would read differently. Names of types and lines are not among them:
/// they depend on more than the sources.
fn differences(committed: &[u8], built: &[u8]) -> Result<Vec<String>> {
    if committed == built {
        return Ok(Vec::new());
    }
    let [committed, built] = [committed, built].map(sections);
    let (committed, built) = (committed?, built?);
    let names: BTreeSet<&String> = committed.keys().chain(built.keys()).collect();
    Ok(names
        .into_iter()
        .filter(|name| committed.get(*name) != built.get(*name))
        .cloned()
        .collect())
}

fn sections(bytes: &[u8]) -> Result<BTreeMap<String, Vec<u8>>> {
    let file = ElfFile64::<Endianness>::parse(bytes).context("it is no 64-bit ELF file")?;
    let mut sections = BTreeMap::new();
    for section in file.sections() {
        let name = section.name()?.to_owned();
        let describes = [".BTF", ".symtab", ".strtab", ".shstrtab"];
        if !describes.iter().any(|prefix| name.starts_with(prefix)) {
            sections.insert(name, section.data()?.to_owned());
        }
    }
    Ok(sections)
}

/// One sum of everything that decides what is compiled: the sources, the versions and features of what they use, the
/// profile, the flags.
fn inputs() -> Result<String> {
    let mut text = format!("{TARGET} {FLAGS:?}\n");
    let mut used = BTreeSet::new();
    for name in CRATES {
        let folder = sh::root().join(name);
        for file in files(&folder)? {
            let path = file.strip_prefix(sh::root())?.display().to_string();
            writeln!(text, "{path} {}", sh::sha256(&disk::read(&file)?)?)?;
        }
        used.extend(used_by(&table(&folder.join("Cargo.toml"))?));
    }
    let workspace = table(&sh::root().join("Cargo.toml"))?;
    let entry = |path: &[&str]| {
        path.iter()
            .try_fold(&Value::Table(workspace.clone()), |value, key| {
                value.get(key)
            })
            .map_or_default(ToString::to_string)
    };
    for path in [
        &["workspace", "package", "edition"][..],
        &["profile", "release"],
        &["profile", "bpf"],
    ] {
        writeln!(text, "{} {}", path.join("."), entry(path))?;
    }
    for name in &used {
        writeln!(
            text,
            "{name} {}",
            entry(&["workspace", "dependencies", name])
        )?;
    }
    for package in locked(&table(&sh::root().join("Cargo.lock"))?, &used) {
        writeln!(text, "{package}")?;
    }
    sh::sha256(text.as_bytes())
}

fn table(path: &Path) -> Result<Table> {
    let text = String::from_utf8(disk::read(path)?)?;
    text.parse()
        .with_context(|| format!("failed to read {}", path.display()))
}

/// The sources and manifests below a folder, in order. Editors keep files of their own there.
fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in disk::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(files(&path)?);
        } else if is_source(&path) {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

fn is_source(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    !name.starts_with('.') && (name.ends_with(".rs") || name == "Cargo.toml")
}

/// The crates that a manifest always uses: optional ones are for user space, or for debugging.
fn used_by(manifest: &Table) -> BTreeSet<String> {
    let dependencies = manifest.get("dependencies").and_then(Value::as_table);
    let is_optional = |value: &Value| value.get("optional").and_then(Value::as_bool) == Some(true);
    dependencies
        .into_iter()
        .flatten()
        .filter(|(name, value)| !is_optional(value) && !CRATES.contains(&name.as_str()))
        .map(|(name, _)| name.clone())
        .collect()
}

/// The packages that belong to the wanted ones by name (`aya-ebpf-bindings` to `aya-ebpf`), with versions and checksums.
/// What else these use, such as `syn`, runs while they are compiled: a new version of it hardly changes the object.
fn locked(lock: &Table, wanted: &BTreeSet<String>) -> BTreeSet<String> {
    let packages = lock.get("package").and_then(Value::as_array);
    let text = |package: &Value, key: &str| {
        let value = package.get(key).and_then(Value::as_str);
        value.unwrap_or_default().to_owned()
    };
    let is_wanted = |package: &&Value| {
        let name = text(package, "name");
        wanted
            .iter()
            .any(|wanted| name.starts_with(wanted.as_str()))
    };
    let packages = packages.into_iter().flatten().filter(is_wanted);
    packages
        .map(|package| {
            ["name", "version", "checksum"]
                .map(|key| text(package, key))
                .join(" ")
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_committed_object_fits_its_sources() {
        assert_eq!(why_stale().unwrap(), None, "run `cargo xtask build`");
    }

    #[test]
    fn the_committed_object_has_the_programs_and_maps_of_the_lists() {
        checks::check(&disk::read(object()).unwrap()).unwrap();
    }

    #[test]
    fn the_committed_object_holds_no_path_of_the_machine_that_built_it() {
        let bytes = disk::read(object()).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        for path in [
            "/home/",
            "/root/",
            "/.cargo/",
            "/.rustup/",
            "/registry/src/",
        ] {
            assert!(!text.contains(path), "{path}");
        }
        assert!(!text.contains(sh::root().to_str().unwrap()));
    }

    #[test]
    fn only_versions_of_what_is_linked_are_inputs() {
        let lock: Table = r#"
            package = [
                { name = "aya-ebpf", version = "1", checksum = "x", dependencies = ["syn"] },
                { name = "aya-ebpf-bindings", version = "2", checksum = "y" },
                { name = "aya", version = "1", checksum = "z" },
                { name = "syn", version = "1", checksum = "c" },
            ]
        "#
        .parse()
        .unwrap();
        let found = locked(&lock, &["aya-ebpf".to_owned()].into());
        assert_eq!(
            found.iter().collect::<Vec<_>>(),
            ["aya-ebpf 1 x", "aya-ebpf-bindings 2 y"]
        );
    }

    #[test]
    fn editor_temporary_files_are_not_sources() {
        for name in [".drops.rs.swp", ".#drops.rs", "drops.rs~"] {
            assert!(!is_source(Path::new(name)), "{name}");
        }
        assert!(is_source(Path::new("src/drops.rs")) && is_source(Path::new("Cargo.toml")));
    }

    #[test]
    fn optional_crates_are_not_in_the_object() {
        let manifest = "[dependencies]\nx.workspace = true\ny = { workspace = true, optional = true }\n\
                        tracer-common.workspace = true";
        let used = used_by(&manifest.parse().unwrap());
        assert_eq!(used.iter().collect::<Vec<_>>(), ["x"]);
    }
}
