//! What `cargo xtask dist` makes of the binary under test, as its users unpack and run it.
//!
//! These tests run without a sandbox, so they start no agent and send no packet.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use object::elf;
use object::read::elf::{ElfFile64, ProgramHeader as _};
use tests::process::{check, run, tracer_path};
use tests::xtask::{dist, glibc_files, xtask};

const LIMIT: Duration = Duration::from_mins(10);
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// As Debian and the container runtimes call it.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// Names in a folder.
fn names(folder: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(folder).expect("folder can be read").flatten();
    entries
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect()
}

#[test]
#[ignore = "slow: packs every file of a release"]
fn a_release_has_all_that_it_promises() {
    let arch = architecture();
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let folder = folder.path();
    dist(&[], folder);

    check(
        Command::new("sha256sum")
            .args(["--check", "--strict", "SHA256SUMS"])
            .current_dir(folder),
    );
    let sums = read(&folder.join("SHA256SUMS"));
    let summed: BTreeSet<_> = sums.lines().map(|line| line[66..].to_owned()).collect();
    let mut files = names(folder);
    // The image's root stays beside the image.
    assert!(files.remove("image") && files.remove("SHA256SUMS"));
    assert_eq!(files, summed);
    let image = format!("tracer-{VERSION}-{arch}.oci.tar");
    assert!(files.contains(&image), "{files:?}");
    let notes = read(&folder.join("RELEASE-NOTES.md"));
    let newest = read(Path::new(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../CHANGELOG.md"
    )));
    let newest = newest.lines().skip_while(|line| !line.starts_with("## "));
    let first = newest.skip(1).find(|line| !line.is_empty());
    assert!(
        notes.starts_with(first.expect("there is a section")),
        "{notes}"
    );

    let chart = folder.join("chart");
    unpack(&folder.join(format!("tracer-{VERSION}.tgz")), &chart);
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/helm/tracer");
    check(
        Command::new("diff")
            .args(["-r", source])
            .arg(chart.join("tracer")),
    );

    krew_can_install_the_plugin(folder, &sums);

    let tarball = folder.join("tarball");
    unpack(&folder.join(format!("tracer-{arch}.tar.gz")), &tarball);
    let tarball = tarball.join(format!("tracer-{arch}"));
    assert!(read(&tarball.join("tracer.1")).contains("redact"));
    assert_eq!(names(&tarball.join("completions")).len(), 3);
    assert!(read(&tarball.join("tracer.service")).contains("ExecStart=/usr/bin/tracer agent"));
    every_license_is_there(
        &tarball,
        "tracer",
        &["GNU LESSER GENERAL PUBLIC LICENSE", "glibc.txt"],
    );
    the_notice_names_the_complete_source(&tarball.join("licenses"), folder);
    runs_without_libraries(&tarball.join("tracer"));

    let package = folder.join("package");
    let deb = folder.join(format!("tracer_{VERSION}_{arch}.deb"));
    check(Command::new("dpkg-deb").arg("-x").arg(deb).arg(&package));
    the_package_is_complete(&package);
    for root in [&package, &folder.join("image")] {
        let licenses = root.join("usr/share/doc/tracer/licenses");
        check(
            Command::new("diff")
                .arg("-r")
                .arg(tarball.join("licenses"))
                .arg(licenses),
        );
    }
}

/// Does what krew does with the manifest: checks the archive's sum, unpacks it, and runs the binary.
fn krew_can_install_the_plugin(folder: &Path, sums: &str) {
    let manifest = read(&folder.join("kubectl-tracer.yaml"));
    let value = |key: &str| {
        let mut values = manifest
            .lines()
            .filter_map(|line| line.trim().strip_prefix(key));
        let value = values
            .next()
            .unwrap_or_else(|| panic!("{key} is missing: {manifest}"));
        assert_eq!(
            values.next(),
            None,
            "only one platform was packed: {manifest}"
        );
        value.trim_matches('"')
    };
    assert_eq!(
        value("matchLabels: "),
        format!("{{os: linux, arch: {}}}", architecture())
    );
    let (_, archive) = value("uri: ").rsplit_once('/').expect("it is a URL");
    for name in [archive, "kubectl-tracer.tar.gz"] {
        let line = format!("{}  {name}", value("sha256: "));
        assert!(
            sums.lines().any(|other| other == line),
            "{line} is missing: {sums}"
        );
    }
    let plugin = folder.join("plugin");
    unpack(&folder.join(archive), &plugin);
    let version = run(
        Command::new(plugin.join(value("bin: "))).args(["version", "--client"]),
        LIMIT,
    );
    assert!(
        version.status.success() && version.stdout.contains(VERSION),
        "{version:?}"
    );
    every_license_is_there(&plugin, "kubectl-tracer", &["as a shared library"]);
    // Such a crate would need the source archive, which the plugin's notice does not name.
    assert_eq!(lgpl_crates(&plugin.join("licenses")), [""; 0]);
}

/// The names of the listed crates that are only under the LGPL. Also checks that its text is there.
fn lgpl_crates(licenses: &Path) -> Vec<String> {
    assert!(read(&licenses.join("LGPL-2.1")).contains("6. As an exception"));
    let list = read(&licenses.join("third-party.txt"));
    // `NAME VERSION: LICENSE`
    let lines = list.lines().map(|line| line.split(' ').collect::<Vec<_>>());
    lines
        .filter(|words| matches!(words[..], [_, version, license] if version.ends_with(':') && license.starts_with("LGPL")))
        .map(|words| words[0].to_owned())
        .collect()
}

/// What section 6 of the LGPL requires for a static binary.
fn the_notice_names_the_complete_source(licenses: &Path, release: &Path) {
    assert_eq!(lgpl_crates(licenses), ["btf-rs"]);
    let notice = read(&licenses.join("third-party.txt"));
    assert!(notice.starts_with("tracer uses btf-rs and the GNU C Library."));
    let name = format!("tracer-{VERSION}-{}.source", architecture());
    let archive = format!("{name}.tar.gz");
    assert!(notice.contains(&archive), "{archive} is not named");

    unpack(&release.join(archive), &release.join("source"));
    let source = release.join("source").join(name);
    assert_eq!(names(&source.join("glibc")), glibc_files().into());
    let settings = ".cargo/vendor.toml";
    assert!(read(&source.join("RELINKING.txt")).contains(settings));
    let workspace = source.join("tracer");
    for path in [
        "tracer/src/main.rs",
        "tracer-ebpf/src/main.rs",
        "Cargo.lock",
    ] {
        let own = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
        assert_eq!(read(&workspace.join(path)), read(&own), "{path}");
    }
    // Without the network and the user's cache, cargo finds each crate, and takes a changed btf-rs.
    let patch = "patch.crates-io.btf-rs.path='vendor/btf-rs'";
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--offline", "--package=tracer"]);
    cargo.args(["--config", settings, "--config", patch]);
    cargo.env("CARGO_HOME", release.join("empty"));
    let tree = run(cargo.current_dir(&workspace), LIMIT);
    assert!(tree.stdout.contains("tracer/vendor/btf-rs)"), "{tree:?}");
}

fn unpack(archive: &Path, folder: &Path) {
    fs::create_dir(folder).expect("folders can be made");
    check(
        Command::new("tar")
            .arg("-xzf")
            .arg(archive)
            .arg("-C")
            .arg(folder),
    );
}

/// The commit follows the version, unless the sources are neither a checkout nor an archive of git.
fn assert_version(printed: &str) {
    let rest = printed.trim().strip_prefix(&format!("tracer {VERSION}"));
    let commit = rest.expect(printed).trim_matches([' ', '(', ')']);
    let is_checkout = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../.git")
        .exists();
    let is_hash = commit.len() == 8 && u32::from_str_radix(commit, 16).is_ok();
    assert!(is_hash || commit.is_empty() && !is_checkout, "{printed}");
}

fn the_package_is_complete(root: &Path) {
    let mut version = Command::new(root.join("usr/bin/tracer"));
    let version = run(version.arg("--version"), LIMIT);
    assert_version(&version.stdout);
    let unit = read(&root.join("usr/lib/systemd/system/tracer.service"));
    assert!(unit.contains("ExecStart=/usr/bin/tracer agent"), "{unit}");
    for (path, word) in [
        ("bash-completion/completions/tracer", "redact-names"),
        ("zsh/vendor-completions/_tracer", "redact-names"),
        ("fish/vendor_completions.d/tracer.fish", "redact-names"),
        ("doc/tracer/copyright", "MIT"),
    ] {
        let text = read(&root.join("usr/share").join(path));
        assert!(text.contains(word), "{path}");
    }
    let page = Command::new("gzip")
        .args(["--decompress", "--stdout"])
        .arg(root.join("usr/share/man/man1/tracer.1.gz"))
        .output()
        .expect("gzip can be run");
    assert!(String::from_utf8_lossy(&page.stdout).contains("redact"));
    // The configuration that it brings is one that the agent takes.
    let mut man = Command::new(root.join("usr/bin/tracer"));
    man.args(["man", "--config"])
        .arg(root.join("etc/tracer/tracer.toml"));
    assert!(run(&mut man, LIMIT).status.success());
}

/// Panics name the file of a crate's source that they come from: whatever the binary names must be listed.
fn every_license_is_there(folder: &Path, program: &str, more_texts: &[&str]) {
    let list = read(&folder.join("licenses/third-party.txt"));
    let binary = fs::read(folder.join(program)).expect("the binary can be read");
    let binary = String::from_utf8_lossy(&binary);
    let linked: BTreeSet<&str> = binary
        .split("/registry/src/index.crates.io-")
        .skip(1)
        .filter_map(|path| path.split('/').nth(1))
        .collect();
    assert!(linked.len() > 20, "{linked:?}");
    // `NAME VERSION: LICENSE`
    let listed: BTreeSet<String> = list
        .lines()
        .filter_map(|line| Some(line.split_once(": ")?.0.replace(' ', "-")))
        .collect();
    let missing: Vec<_> = linked
        .iter()
        .filter(|name| !listed.contains(**name))
        .collect();
    assert!(missing.is_empty(), "linked, but not listed: {missing:?}");
    for text in ["Permission is hereby granted", "rust."]
        .iter()
        .chain(more_texts)
    {
        assert!(list.contains(text), "{text}");
    }
}

/// In a folder with nothing but the binary.
fn runs_without_libraries(binary: &Path) {
    let bytes = fs::read(binary).expect("the binary can be read");
    let file = ElfFile64::<object::Endianness>::parse(&*bytes).expect("it is a program");
    let mut segments = file.elf_program_headers().iter();
    if segments.any(|segment| segment.p_type(file.endian()) == elf::PT_INTERP) {
        tests::skip(&format!(
            "the run without libraries: {} is linked dynamically; `cargo xtask build` links it statically",
            tracer_path().display()
        ));
        return;
    }
    let root = tempfile::tempdir().expect("temporary folders can be made");
    let root = root.path();
    fs::copy(binary, root.join("tracer")).expect("files can be copied");
    let ended = run(
        Command::new("chroot")
            .arg(root)
            .args(["/tracer", "--version"]),
        LIMIT,
    );
    assert_version(&ended.stdout);
}

#[test]
fn the_same_input_gives_the_same_image() {
    // Any program with libraries will do, and a small one is packed sooner.
    let program = Path::new("/bin/true");
    let made = ["022", "077"].map(|umask| {
        let folder = tempfile::tempdir().expect("temporary folders can be made");
        let script = format!("umask {umask}; exec \"$@\"");
        let pack = xtask(&["dist", "--only", "image", "--output"]);
        check(
            Command::new("sh")
                .args(["-c", &script, "sh"])
                .arg(pack.get_program())
                .args(pack.get_args())
                .arg(folder.path())
                .env("TRACER_BIN", program),
        );
        let image = format!("tracer-{VERSION}-{}.oci.tar", architecture());
        fs::read(folder.path().join(image)).expect("the archive can be read")
    });
    assert!(made[0] == made[1], "two archives of one input differ");
}
