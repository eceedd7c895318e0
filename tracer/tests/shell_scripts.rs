//! The shell scripts in `deploy`, and the tests' sandbox.

#[path = "../../tracer-collector/src/skip.rs"]
mod skip;

use std::{io::ErrorKind, path::Path, process::Command};

#[test]
fn the_shell_scripts_pass_shellcheck() {
    let mut shellcheck = Command::new("shellcheck");
    shellcheck
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy"))
        .args(["--norc", "kubectl-tracer"])
        .args(["debian/postinst", "debian/postrm", "debian/prerm"])
        .args(["node-problem-detector/tracer.sh", "../tests/sandbox.sh"]);
    let said = match shellcheck.output() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            skip::skip("shellcheck is not installed");
            return;
        }
        said => said.unwrap(),
    };
    assert!(
        said.status.success(),
        "{}{}",
        String::from_utf8_lossy(&said.stdout),
        String::from_utf8_lossy(&said.stderr)
    );
}
