//! Installs and starts cargo-nextest.

use std::{collections::BTreeSet, env, fs, process::Command};

use anyhow::Result;

use crate::{arch::Arch, build, setup, sh};

/// Pinned, because a mirror of the registry may have a new release before it has that release's libraries.
const PACKAGE: &str = "cargo-nextest@0.9.154";

/// The one in the user's cache, else the one in `PATH`.
fn command(verb: &str) -> Result<Command> {
    let mut cargo = build::for_tests("nextest", Arch::HOST);
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = [setup::cache()?.join("nextest/bin")].into_iter();
    // Without this, cargo would look into its own folder first.
    let folders = folders
        .chain(env::split_paths(&path))
        .chain([sh::cargo_home()?.join("bin")]);
    cargo.env("PATH", env::join_paths(folders)?).arg(verb);
    Ok(cargo)
}

/// Builds it into the user's cache, unless there is one that is new enough for `.config/nextest.toml`.
pub fn ensure() -> Result<()> {
    if sh::output(command("show-config")?.arg("version")).is_ok() {
        return Ok(());
    }
    sh::step("building cargo-nextest (a few minutes, once)");
    let mut cargo = sh::cargo();
    cargo.env_remove("CARGO_TARGET_DIR");
    cargo.args(["install", "--locked", "--debug", PACKAGE, "--root"]);
    sh::quietly(cargo.arg(setup::cache()?.join("nextest")))
}

/// Runs the tests, and lists what they could not check on this host.
pub fn run(profile: &str, arguments: &[String]) -> Result<()> {
    let report = sh::target().join(format!("nextest/{profile}/junit.xml"));
    // An earlier run's report must not stand in for a missing one.
    let _ = fs::remove_file(&report);
    let mut nextest = command("run")?;
    nextest
        .args(build::WORKSPACE)
        .args(["--profile", profile])
        .args(arguments)
        .env("TRACER_BIN", build::tested_binary(Arch::HOST))
        .env("KUBECTL_TRACER_BIN", build::tested_plugin())
        // The tests pack an image and render manifests with it.
        .env("TRACER_XTASK", env::current_exe()?)
        .envs(sh::FRUGAL_GO);
    let done = sh::run(&mut nextest);
    let report = fs::read_to_string(report).unwrap_or_default();
    let skipped = report.lines().filter(|line| line.starts_with("SKIPPED "));
    for line in BTreeSet::from_iter(skipped) {
        println!("{line}");
    }
    done
}
