//! `cargo xtask test`: all that must hold before a change goes in. It installs what the tests need, builds and lints.
//! cargo-nextest then runs the tests, as `.config/nextest.toml` schedules them.
//!
//! If this kernel cannot run the end-to-end tests, virtual machines run the most important ones.

mod bpf;
mod host;
mod lints;
mod nextest;
mod tools;

use std::{
    env, thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use clap::{ArgAction, Args, builder::FalseyValueParser};

use crate::{arch::Arch, build, cluster, ebpf, setup, sh, verdicts, vm};

/// What `cargo xtask test` takes.
#[derive(Args)]
pub struct Options {
    /// Also run the slow tests, and the core tests in virtual machines with other kernels. A changed eBPF object needs this
    #[arg(long)]
    all: bool,
    /// Build the eBPF object again and compare it with the committed one, unless that was done before; needs the eBPF
    /// toolchain
    #[arg(long, env = "CI", value_parser = FalseyValueParser::new(), action = ArgAction::SetTrue)]
    verify_object: bool,
    /// Run only the tests whose name contains one of these, without format check, lints and virtual machines
    #[arg(value_name = "FILTER")]
    filters: Vec<String>,
    /// More arguments for `cargo nextest run`, such as `-E 'package(tracer-diagnosis)'`. They count as a filter
    #[arg(last = true)]
    nextest: Vec<String>,
}

impl Options {
    const fn is_complete(&self) -> bool {
        self.filters.is_empty() && self.nextest.is_empty()
    }
}

pub fn run(options: &Options) -> Result<()> {
    if options.verify_object {
        // Before the build, which would renew it.
        ebpf::require_current()?;
    }
    ebpf::ensure_current()?;
    let unfit = host::why_unfit()?;
    if let Some(why) = &unfit {
        ensure!(
            env::var_os("CI").is_none(),
            "the cluster cannot run on this kernel ({why}), and with CI set it has to"
        );
        sh::step(format!(
            "live tests cannot run on this kernel ({why}). Without a filter, virtual machines run the most important; `cargo xtask vm -- FILTER` runs others"
        ));
    }
    if options.is_complete() {
        if !options.all {
            vm::passed::require()?;
        }
        stage("format", || {
            setup::lints::ensure().and_then(|()| lints::format())
        })?;
    }
    let core = options.all.then_some(vm::Tests::Core);
    let product = unfit.is_some().then_some(vm::Tests::Product);
    let in_machines = core.into_iter().chain(product);
    let in_machines = Vec::from_iter(in_machines.filter(|_| options.is_complete()));
    let machines = thread::scope(|scope| {
        let built = scope.spawn(|| stage("build", || build_all(options)));
        let machines = stage("setup", || {
            install(options, unfit.is_none())?;
            let is_needed = !in_machines.is_empty();
            (is_needed.then(|| vm::Kernels::ensure(Arch::HOST, &[]))).transpose()
        });
        built.join().ok().context("the build panicked")??;
        machines
    })?;
    if options.is_complete() {
        stage("lints", || {
            lints::clippy_ebpf().and_then(|()| lints::features())
        })?;
    }
    if options.verify_object {
        stage("eBPF object", ebpf::verify_committed)?;
    }
    let mut arguments = [&options.filters[..], &options.nextest].concat();
    if options.all {
        arguments.push("--run-ignored=all".to_owned());
    }
    let profile = if unfit.is_some() {
        "no-root"
    } else {
        "default"
    };
    let on_host = stage("tests", || nextest::run(profile, &arguments));
    for (machines, tests) in machines.iter().cycle().zip(in_machines) {
        let tested = build::tested_binary(Arch::HOST);
        stage("virtual machines", || machines.test(tests, &tested))?;
    }
    if options.is_complete() {
        // A kernel that this host cannot get was left out.
        vm::passed::require()?;
    }
    on_host
}

/// clippy is the compiler of this build, so a complete run denies its warnings.
fn build_all(options: &Options) -> Result<()> {
    let mut cargo = build::workspace("build", Arch::HOST);
    // Not `--bins`, which would replace the xtask that is running. Cargo builds the binaries that tests use anyway.
    cargo.args(["--tests", "--examples"]);
    if options.is_complete() {
        build::clippy_driver().context("clippy-driver is not in the folder of cargo")?;
        cargo.arg("--benches").env("CARGO_BUILD_WARNINGS", "deny");
    }
    sh::run(&mut cargo)
}

/// Downloads everything now. Later, an agent under test would count the downloads' lookups and connections.
fn install(options: &Options, is_kernel_fit: bool) -> Result<()> {
    nextest::ensure()?;
    sh::quietly(sh::cargo().args(["fetch", "--target", "host-tuple"]))?;
    if !is_kernel_fit {
        return Ok(());
    }
    tools::for_host()?;
    // With filters, the cluster downloads what its scenes need.
    if options.is_complete()
        && let Some(why) = cluster::prepare()?
    {
        // Without CI, the scenes report themselves as skipped.
        ensure!(env::var_os("CI").is_none(), "{why}");
        sh::step(why);
    }
    let mut words = options.filters.iter().chain(&options.nextest);
    if options.is_complete() || words.any(|word| word.contains("upgrade")) {
        verdicts::base::ensure_released()?;
    }
    Ok(())
}

fn stage<T>(name: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    let done = work().with_context(|| format!("stage `{name}` failed"));
    let took = Duration::from_secs(started.elapsed().as_secs());
    sh::step(format!("== {name} took {took:?}"));
    done
}
