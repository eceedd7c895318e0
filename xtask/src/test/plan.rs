//! Which jobs there are, and which of them need the kernel to themselves.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::jobs::{CLUSTER, Job};
use crate::{
    arch::Arch,
    build, cluster,
    e2e::{self, Suite},
    sh,
};

/// Files and tests that cannot run in a sandbox or beside others.
const EXCLUSIVE: &str = include_str!("../../../tests/exclusive.txt");

/// Prefixes of the slow jobs that only compute. They send no packet and have no short deadline.
const OFFLINE: &[&str] = &[
    "tracer-common/",
    "tracer-diagnosis/",
    "tracer-model/",
    "tracer-top/",
    "tracer/tests/manual/",
    "manifests::",
    "release::",
    "rules::promtool_accepts_",
    "rules::dead_endpoint_callers_",
];

/// Unit tests of which only these slow modules just compute. The modules get a job of their own, with [`OFFLINE_SUFFIX`].
const OFFLINE_MODULES: [(&str, &[&str]); 2] = [
    ("tracer/src/lib.rs", &["fuzz::", "history::tests::"]),
    ("tracer-collector/src/lib.rs", &["aggregate::"]),
];
const OFFLINE_SUFFIX: &str = "::offline";

/// True if the job may run in the idle time beside a test that needs the whole kernel.
pub fn is_offline(name: &str) -> bool {
    name.ends_with(OFFLINE_SUFFIX) || OFFLINE.iter().any(|start| name.starts_with(start))
}

/// The entries of a list, without comments.
pub fn entries(list: &str) -> impl Iterator<Item = &str> {
    let lines = list.lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Fails if the list in this file names a test or a file that does not exist.
pub fn require_all_exist(file: &str, list: &str, suite: &Suite) -> Result<()> {
    for entry in entries(list) {
        ensure!(
            suite.tests().any(|test| e2e::is_named(entry, test)),
            "{file} names {entry}, but there is no such file or test"
        );
    }
    Ok(())
}

/// A job for each end-to-end test that fits a filter, or for all without filters.
pub fn end_to_end(suite: &Suite, filters: &[String]) -> Result<Vec<Job>> {
    require_all_exist("tests/exclusive.txt", EXCLUSIVE, suite)?;
    let job = |test: &str| Job {
        name: test.to_owned(),
        program: suite.binary.clone(),
        arguments: vec!["--exact".to_owned(), test.to_owned()],
        folder: sh::root().join("tests"),
        is_sandboxed: !is_offline(test)
            && !entries(EXCLUSIVE).any(|entry| e2e::is_named(entry, test)),
        may_run_again: true,
    };
    let wanted = suite.tests().filter(|test| is_wanted(test, filters));
    Ok(wanted.map(job).collect())
}

/// The jobs that run the scenes that match the filters. Each job starts its own cluster.
pub struct Scenes {
    /// Scenes that fail if tracer reports anything, such as a server that is slow because other tests use the CPUs.
    pub quiet: Option<Job>,
    pub others: Option<Job>,
}

impl Scenes {
    pub fn of(filters: &[String]) -> Result<Self> {
        let job = |name: String, mut scenes: Vec<String>| {
            scenes.retain(|scene| is_wanted(scene, filters));
            (!scenes.is_empty()).then(|| Job {
                name,
                program: build::cluster_tests(),
                arguments: [vec!["cluster".to_owned()], scenes].concat(),
                folder: sh::root().join("tests"),
                is_sandboxed: false,
                may_run_again: true,
            })
        };
        let [quiet, others] = cluster::scene_names()?;
        Ok(Self {
            quiet: job(format!("{CLUSTER}::quiet"), quiet),
            others: job(CLUSTER.to_owned(), others),
        })
    }

    pub fn is_empty(&self) -> bool {
        self.quiet.is_none() && self.others.is_none()
    }
}

/// True if a filter fits the test, or there is no filter.
fn is_wanted(test: &str, filters: &[String]) -> bool {
    filters.is_empty() || filters.iter().any(|filter| e2e::fits(filter, test))
}

/// The programs with unit tests.
pub struct UnitTests {
    /// Those of the package `tests`, which make labs and change settings of the machine.
    pub of_lab: Vec<Job>,
    pub others: Vec<Job>,
}

impl UnitTests {
    /// Builds them. libtest applies the filters.
    pub fn build(filters: &[String]) -> Result<Self> {
        let jobs = programs(build::workspace("test", Arch::HOST), filters)?;
        let lab = sh::root().join("tests");
        let (mut of_lab, mut others): (Vec<Job>, Vec<Job>) =
            jobs.into_iter().partition(|job| job.folder == lab);
        for job in &mut of_lab {
            job.arguments.push("--test-threads=1".to_owned());
        }
        // libtest cannot combine two sets of filters.
        if filters.is_empty() {
            for (name, modules) in OFFLINE_MODULES {
                let job = others.iter_mut().find(|job| job.name == name);
                let offline = job.map(|job| split_off(job, modules));
                others.extend(offline);
            }
        }
        others.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Self { of_lab, others })
    }
}

fn split_off(job: &mut Job, modules: &[&str]) -> Job {
    job.arguments = modules
        .iter()
        .map(|module| format!("--skip={module}"))
        .collect();
    Job {
        name: format!("{}{OFFLINE_SUFFIX}", job.name),
        arguments: modules.iter().copied().map(String::from).collect(),
        ..job.clone()
    }
}

/// Builds the test programs of a `cargo test`, and returns a job for each, except for the end-to-end tests.
pub fn programs(mut cargo: Command, filters: &[String]) -> Result<Vec<Job>> {
    cargo
        .args(["--no-run", "--message-format=json-render-diagnostics"])
        .stderr(Stdio::inherit());
    let messages = sh::output(&mut cargo).context("the tests could not be built")?;
    let messages = messages
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    Ok(messages
        .filter_map(|message| unit_tests(&message, filters))
        .collect())
}

/// The job for one of cargo's messages, if that is about a test program (The Cargo Book, "External tools").
fn unit_tests(message: &Value, filters: &[String]) -> Option<Job> {
    if message["profile"]["test"] != true || message["target"]["name"] == "e2e" {
        return None;
    }
    let source = Path::new(message["target"]["src_path"].as_str()?);
    Some(Job {
        name: source
            .strip_prefix(sh::root())
            .unwrap_or(source)
            .display()
            .to_string(),
        program: message["executable"].as_str()?.into(),
        arguments: filters.to_vec(),
        folder: Path::new(message["manifest_path"].as_str()?)
            .parent()?
            .to_owned(),
        is_sandboxed: false,
        may_run_again: false,
    })
}

/// Runs the examples in the documentation. They are compiled each time, so cargo has to run them.
pub fn doc_tests() -> Result<()> {
    sh::run(build::workspace("test", Arch::HOST).args(["--doc", "--quiet"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exclusive_test_that_does_not_exist_is_an_error() {
        let suite = Suite::of(Path::new("/e2e"), ["only::this"]);
        let error = end_to_end(&suite, &[]).unwrap_err().to_string();
        assert!(error.contains("there is no such file or test"), "{error}");
    }

    #[test]
    fn each_offline_entry_names_a_folder_or_a_test() {
        for entry in OFFLINE {
            let exists = match entry.split_once("::") {
                Some((file, test)) => {
                    let path = sh::root().join(format!("tests/tests/{file}.rs"));
                    std::fs::read_to_string(path).is_ok_and(|of| of.contains(&format!("fn {test}")))
                }
                None => sh::root().join(entry).is_dir(),
            };
            assert!(exists, "{entry}");
        }
    }

    #[test]
    fn only_the_listed_tests_run_without_a_sandbox() {
        let listed = entries(EXCLUSIVE).map(|entry| format!("{entry}::test"));
        let tests: Vec<String> = listed.chain(["new::test".to_owned()]).collect();
        let suite = Suite::of(Path::new("/e2e"), tests.iter().map(String::as_str));
        let jobs = end_to_end(&suite, &[]).unwrap();
        let sandboxed = jobs.iter().filter(|job| job.is_sandboxed);
        assert!(sandboxed.map(|job| &job.name).eq(["new::test"]));
    }
}
