//! The end-to-end tests, as the virtual machines run them: one binary, with a module for each file of `tests/tests`.
//! Each file runs in a process of its own, so that a crash, or what a failed test leaves running, does not reach the others.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::{arch::Arch, build::workspace, sh};

/// The binary, and what to run of it.
#[derive(Debug, PartialEq, Eq)]
pub struct Suite {
    pub binary: PathBuf,
    /// Tests by file; each has the file in its name, as in `dns_nat::NAME`.
    pub files: BTreeMap<String, Vec<String>>,
}

impl Suite {
    /// Builds the tests for an architecture. `run` makes the command that runs a program of that architecture here.
    pub fn build(arch: Arch, run: impl FnOnce(&Path) -> Result<Command>) -> Result<Self> {
        let binary = build(arch)?;
        let listed = sh::output(run(&binary)?.args(["--list", "--format", "terse"]))?;
        let tests = listed
            .lines()
            .filter_map(|line| line.strip_suffix(": test"));
        Ok(Self::of(&binary, tests))
    }

    /// These tests of a binary.
    pub fn of<'a>(binary: &Path, tests: impl IntoIterator<Item = &'a str>) -> Self {
        let mut files = BTreeMap::<_, Vec<_>>::new();
        for test in tests {
            let file = test.split("::").next().unwrap_or_default();
            let tests = files.entry(file.to_owned()).or_default();
            tests.push(test.to_owned());
        }
        Self {
            binary: binary.to_owned(),
            files,
        }
    }

    pub fn tests(&self) -> impl Iterator<Item = &str> {
        self.files.values().flatten().map(String::as_str)
    }

    /// The tests that are wanted.
    #[must_use]
    pub fn only(&self, is_wanted: impl Fn(&str) -> bool) -> Self {
        Self::of(&self.binary, self.tests().filter(|test| is_wanted(test)))
    }
}

/// True if an entry is the name of a test, or of its file.
pub fn is_named(entry: &str, test: &str) -> bool {
    test.strip_prefix(entry)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// True if a filter names the test or its file, is a part of the test's own name, or begins its whole name (`dns::an`).
pub fn fits(filter: &str, test: &str) -> bool {
    let own = test.split_once("::").map_or(test, |(_, own)| own);
    is_named(filter, test)
        || own.contains(filter)
        || filter.contains("::") && test.starts_with(filter)
}

fn build(arch: Arch) -> Result<PathBuf> {
    let mut cargo = workspace("test", arch);
    cargo
        .args(["--test", "e2e", "--no-run"])
        .arg("--message-format=json-render-diagnostics")
        // The compiler's messages go to the user.
        .stderr(Stdio::inherit());
    let output = cargo
        .output()
        .with_context(|| format!("failed to start `{}`", sh::shown(&cargo)))?;
    ensure!(
        output.status.success(),
        "`{}` failed ({})",
        sh::shown(&cargo),
        output.status
    );
    binary(&String::from_utf8_lossy(&output.stdout)).context("cargo names no test binary")
}

/// The test binary in cargo's messages (The Cargo Book, "External tools").
fn binary(messages: &str) -> Option<PathBuf> {
    messages
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
        .find(|message| {
            message["reason"] == "compiler-artifact" && message["target"]["kind"][0] == "test"
        })
        .and_then(|message| Some(message["executable"].as_str()?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_is_a_file_or_part_of_a_test() {
        let tests = ["gc::forced", "neigh::ipv4_overflows", "neigh_live::gc_runs"];
        let suite = Suite::of(Path::new("/e2e"), tests);
        let fit = |filter| {
            let suite = suite.only(|test| fits(filter, test));
            suite.tests().map(str::to_owned).collect::<Vec<_>>()
        };
        assert_eq!(fit("neigh"), ["neigh::ipv4_overflows"]);
        assert_eq!(fit("gc"), ["gc::forced", "neigh_live::gc_runs"]);
        assert_eq!(fit("gc::forced"), ["gc::forced"]);
        assert_eq!(fit(""), tests);
        assert!(fit("nothing").is_empty());
    }

    #[test]
    fn the_test_binary_is_found_in_cargos_messages() {
        let messages = r#"
{"reason":"compiler-artifact","target":{"kind":["lib"],"name":"tests"},"executable":null}
{"reason":"compiler-artifact","target":{"kind":["test"],"name":"e2e"},"executable":"/t/e2e-2"}
{"reason":"build-finished","success":true}"#;
        assert_eq!(binary(messages), Some("/t/e2e-2".into()));
    }

    /// A file that is no module would never run.
    #[test]
    fn each_test_file_is_a_module_of_the_binary() {
        let folder = sh::root().join("tests/tests");
        let main = std::fs::read_to_string(folder.join("main.rs")).unwrap();
        for entry in folder.read_dir().unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_stem().unwrap().to_str().unwrap();
            let is_module = main.lines().any(|line| line == format!("mod {name};"));
            assert!(
                is_module || name == "main",
                "tests/tests/main.rs lacks {name}"
            );
        }
    }
}
