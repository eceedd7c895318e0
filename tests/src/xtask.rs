//! xtask, as a developer runs it.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{check, tracer_path};

/// `cargo xtask VERB…`: the one that runs these tests, else cargo finds it.
pub fn xtask(arguments: &[&str]) -> Command {
    let mut command = if let Some(program) = env::var_os("TRACER_XTASK") {
        Command::new(program)
    } else {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["run", "--quiet", "--package", "xtask", "--"]);
        cargo
    };
    command.args(arguments);
    command
}

/// `cargo xtask dist` with the binaries under test, into a folder.
pub fn dist(arguments: &[&str], folder: &Path) {
    let scratch = tempfile::tempdir().expect("temporary folders can be made");
    let mut command = xtask(&["dist", "--output"]);
    command.arg(folder).args(arguments);
    command.env(
        "TRACER_BIN",
        stripped(&tracer_path(), &scratch.path().join("tracer")),
    );
    if !arguments.contains(&"--only") {
        let plugin = env::var_os("KUBECTL_TRACER_BIN").map_or_else(
            || Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/debug/kubectl-tracer"),
            PathBuf::from,
        );
        assert!(
            plugin.exists(),
            "there is no {}; run `cargo build --package kubectl-tracer`",
            plugin.display()
        );
        command.env(
            "KUBECTL_TRACER_BIN",
            stripped(&plugin, &scratch.path().join("kubectl-tracer")),
        );
    }
    check(&mut command);
}

/// Copies a binary without its symbols and debug information, which are most of it.
fn stripped<'a>(binary: &Path, copy: &'a Path) -> &'a Path {
    check(
        Command::new("strip")
            .args(["--strip-all", "-o"])
            .arg(copy)
            .arg(binary),
    );
    copy
}
