//! `cargo xtask test --quick`: the checks that find most mistakes, in minutes.

use std::{
    env, fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    path::PathBuf,
    process::Command,
};

use anyhow::{Result, ensure};

use super::{
    Run, host,
    jobs::Job,
    lints,
    load::Width,
    plan, sandbox,
    stages::{beside, use_idle_time_only},
    tools,
};
use crate::{
    arch::Arch,
    build, disk,
    e2e::{self, Suite},
    ebpf, sh, tests_lock,
};

/// The end-to-end tests that it runs.
pub const LIVE: &str = include_str!("../../../tests/quick.txt");

/// The packages whose unit tests it runs.
const UNIT_TESTS: [&str; 2] = ["--package=tracer-collector", "--package=tracer-common"];
/// Selecting these too gives the dependencies the same features as in a build of the whole workspace, so that nothing is
/// compiled twice. They have no library, so `--lib` builds nothing of them.
const SAME_FEATURES: [&str; 2] = ["--package=kubectl-tracer", "--package=score"];
/// The test programs that it runs: those of the judge, and of the rules for TCP segments.
const TEST_PROGRAMS: [&str; 2] = ["--test=judge", "--test=replay"];

/// The judge's folder, and its tests that take long because they vary every recording or draw many cases.
const JUDGE: &str = "tracer-diagnosis/";
const SLOW_OF_JUDGE: [&str; 5] = [
    "redaction::",
    "never_fine::",
    "advice::a_setting_that_is_set_already",
    "cluster::one_node_alone",
    "recorded::the_same_evidence",
];

const LEFT_OUT: &str = "the cluster, other kernels, releases, the chart and its alerts, the manual, the plugin, `top`, \
                        the history, the judge's property tests, and the unit tests and lints of other crates";

impl Run<'_> {
    pub(super) fn quick(&self) -> Result<()> {
        let (stages, results) = (&self.stages, &self.results);
        let has_new_programs = ebpf::is_stale()?;
        if self.options.verify_object {
            ebpf::require_current()?;
        }
        self.format()?;
        let why_unfit = host::why_unfit()?;
        if let Some(why) = &why_unfit {
            ensure!(
                env::var_os("CI").is_none(),
                "end-to-end tests cannot run on this kernel ({why}), and with CI set they have to"
            );
            results.skip(
                "end-to-end tests",
                &format!("{why}; `cargo xtask vm` runs some in virtual machines"),
            );
        }
        let sources = hash_without_judge();
        let only_judge = sources.is_some() && sources == fs::read_to_string(last_pass()).ok();
        let (suite, ()) = beside(
            || {
                stages.run("build", || {
                    ebpf::ensure_current()?;
                    sh::run(&mut binaries())?;
                    Suite::build(Arch::HOST, |binary| Ok(Command::new(binary)))
                })
            },
            || {
                stages.run("setup", || {
                    why_unfit.as_ref().map_or_else(tools::for_quick, |_| Ok(()))
                })
            },
        )?;
        let mut chosen = live_tests(&suite)?;
        chosen.retain(|job| why_unfit.is_none() && (!only_judge || job.name.starts_with("why")));
        let (together, alone): (Vec<Job>, Vec<Job>) =
            chosen.into_iter().partition(|job| job.is_sandboxed);
        let left_out = suite.tests().count() - together.len() - alone.len();
        let test_alone = || {
            if why_unfit.is_none() {
                sandbox::remove_abandoned()?;
            }
            stages.run("tests that need the whole kernel", || {
                results.run(alone, Width::ONE, stages)
            })
        };
        let compute = || {
            use_idle_time_only()?;
            let unit = stages.run("build the unit tests", || unit_tests(only_judge))?;
            stages.run("clippy", || {
                lints::require_no_warnings(binaries())?;
                for mut cargo in unit_test_builds() {
                    cargo.arg("--no-run");
                    lints::require_no_warnings(cargo)?;
                }
                if has_new_programs {
                    lints::clippy_ebpf()
                } else {
                    Ok(())
                }
            })?;
            Ok(unit)
        };
        let ((), unit) = beside(test_alone, compute)?;
        let lock = tests_lock::share()?;
        stages.run("tests side by side", || {
            results.run(unit.into_iter().chain(together), self.width(), stages)
        })?;
        drop(lock);
        if only_judge {
            sh::step(
                "only the judge has changed since the last pass: only its tests and the live `why` tests were run",
            );
        }
        sh::step(format!(
            "left out: {left_out} end-to-end tests, {LEFT_OUT}. `cargo xtask test` runs everything"
        ));
        self.conclude()?;
        match sources {
            Some(hash) if why_unfit.is_none() => disk::write(last_pass(), hash),
            _ => Ok(()),
        }
    }
}

/// Builds tracer and the end-to-end tests.
fn binaries() -> Command {
    let mut cargo = build::workspace("build", Arch::HOST);
    cargo.args(["--bin=tracer", "--test=e2e"]);
    cargo
}

fn unit_test_builds() -> [Command; 2] {
    let mut libraries = build::for_tests("test", Arch::HOST);
    libraries.arg("--lib").args(UNIT_TESTS).args(SAME_FEATURES);
    let mut programs = build::workspace("test", Arch::HOST);
    programs.args(TEST_PROGRAMS);
    [libraries, programs]
}

fn unit_tests(only_judge: bool) -> Result<Vec<Job>> {
    let mut jobs = Vec::new();
    for cargo in unit_test_builds() {
        jobs.extend(plan::programs(cargo, &[])?);
    }
    jobs.retain(|job| !only_judge || job.name.starts_with(JUDGE));
    for job in jobs.iter_mut().filter(|job| job.name.starts_with(JUDGE)) {
        job.arguments = SLOW_OF_JUDGE.map(|test| format!("--skip={test}")).into();
    }
    Ok(jobs)
}

fn live_tests(suite: &Suite) -> Result<Vec<Job>> {
    let mut jobs = plan::end_to_end(suite, &[])?;
    plan::require_all_exist("tests/quick.txt", LIVE, suite)?;
    jobs.retain(|job| plan::entries(LIVE).any(|entry| e2e::is_named(entry, &job.name)));
    Ok(jobs)
}

/// Has the result of [`hash_without_judge`] at the last run that passed.
fn last_pass() -> PathBuf {
    sh::target().join("quick-passed")
}

/// A hash of the kernel's release and of all files, except the judge and the manual. `None` outside a git repository.
fn hash_without_judge() -> Option<String> {
    let mut git = Command::new("git");
    git.current_dir(sh::root()).args([
        "ls-files",
        "-z",
        "--cached",
        "--others",
        "--exclude-standard",
        "--",
    ]);
    git.args([&format!(":!{JUDGE}"), ":!*.md"]);
    let mut hasher = DefaultHasher::new();
    fs::read("/proc/sys/kernel/osrelease")
        .ok()?
        .hash(&mut hasher);
    for file in sh::output(&mut git).ok()?.split('\0') {
        (file, fs::read(sh::root().join(file)).ok()).hash(&mut hasher);
    }
    Some(hasher.finish().to_string())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_unit_tests_share_their_dependencies_with_the_workspace() {
        let features = |selection: &[&str]| -> BTreeSet<String> {
            let mut cargo = sh::cargo();
            cargo.args(["tree", "--frozen", "--prefix=none", "--format={p} {f}"]);
            let tree = sh::output(cargo.args(selection)).unwrap();
            tree.lines()
                .map(|line| line.trim_end_matches(" (*)").to_owned())
                .collect()
        };
        let (own, all) = (
            features(&[UNIT_TESTS, SAME_FEATURES].concat()),
            features(&build::WORKSPACE),
        );
        assert_eq!(own.difference(&all).collect::<Vec<_>>(), [""; 0]);
    }
}
