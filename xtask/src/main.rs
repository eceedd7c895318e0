//! What a developer runs: `cargo xtask VERB`, one file a verb.

mod bench;
mod btf;
mod cluster;
mod dashboard;
mod demo;
mod fuzz;
#[cfg(test)]
mod imports;
mod picture;
mod reference;
mod run;
mod soak;
mod test;
mod verdicts;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use xtask::{arch, build, disk, dist, ebpf, manifests, setup, sh, vm};

#[derive(Parser)]
#[command(bin_name = "cargo xtask", about = "tracer's developer commands")]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Find or make the toolchain that builds the eBPF programs. Other commands do it when they need one
    Setup,
    /// Build the release binary, and the eBPF object if its sources have changed
    Build(build::Options),
    /// Build quickly, then run tracer in the foreground
    Run {
        /// What to pass to tracer [default: agent]
        #[arg(last = true)]
        args: Vec<String>,
    },
    /// Format check, lints, unit tests, and end-to-end tests on this kernel and in a cluster; without root, virtual machines
    /// run those. `--all` adds the slow tests and other kernels
    Test(test::Options),
    /// End-to-end tests in virtual machines with other kernels; needs no root. TRACER_BIN=PATH
    /// tests another binary
    Vm(vm::Options),
    /// Run the fuzz targets, each for a bounded time; ends with the input that one failed of
    Fuzz(fuzz::Options),
    /// Test the chart and the agent in a real Kubernetes cluster of three nodes; needs root. TRACER_BIN=PATH tests
    /// another binary
    Cluster(cluster::Arguments),
    /// Play a sample from a grid of faults, and grade the verdicts; needs root. TRACER_BIN=PATH grades another binary
    Score(cluster::Arguments),
    /// Judge all recordings with another commit and with the work tree, and list the causes that were lost, gained or
    /// moved. TRACER_BIN=PATH replaces the work tree
    Verdicts(verdicts::Options),
    /// Make Grafana's dashboard of deploy/grafana/dashboard.toml
    Dashboard {
        /// Write nothing; fail where it is not what the source makes
        #[arg(long)]
        check: bool,
    },
    /// Build a release for amd64 and arm64: tarballs, container images, Debian packages, source archives, the Helm chart, notes, checksums
    Dist(dist::Wanted),
    /// Publish what `dist` has built: the image and the chart to a registry, the other files to GitHub or into target/publish
    Publish(dist::publish::Options),
    /// Render the manifests from the Helm chart, and validate them
    Manifests {
        /// Write nothing; fail where they are not what the chart makes
        #[arg(long)]
        check: bool,
    },
    /// Write the generated parts of the manual: flags, chart values, metrics, alerts, causes and JSON Schemas
    Reference,
    /// Make a fixture of a kernel's type information, for tracer-collector/tests/kernels.rs
    Btf(btf::Wanted),
    /// Turn a terminal's screen, as `tmux capture-pane -p -e` writes it, into a picture
    Picture {
        /// A file with the output of `tmux capture-pane -p -e`
        pane: std::path::PathBuf,
        /// Where the SVG goes
        svg: std::path::PathBuf,
    },
    /// Build, then play an outage, with `tracer top` beside it: on this kernel, which needs root, or in a virtual
    /// machine. TRACER_BIN=PATH shows another binary
    Demo(demo::Options),
    /// Build, then watch an agent under mixed load for a while: memory, loss, errors, figures against the truth;
    /// needs root. TRACER_BIN=PATH watches another binary
    Soak(soak::Options),
    /// Build, then measure what tracer costs on this kernel; needs root. TRACER_BIN=PATH measures another binary
    Bench {
        /// What is measured [default: all, one after the other]
        subject: Option<bench::Subject>,
        #[arg(long, default_value = "text")]
        output: bench::Output,
    },
}

fn main() -> ExitCode {
    let done = match Cli::parse().verb {
        Verb::Setup => setup::run(),
        Verb::Build(options) => build::run(&options),
        Verb::Run { args } => run::run(args),
        Verb::Test(options) => test::run(&options),
        Verb::Vm(options) => vm::run(&options),
        Verb::Soak(options) => soak::run(&options),
        Verb::Fuzz(options) => fuzz::run(&options),
        Verb::Cluster(arguments) => cluster::run("cluster", &arguments.all),
        Verb::Score(arguments) => cluster::score(&arguments),
        Verb::Verdicts(options) => verdicts::run(&options),
        Verb::Dist(wanted) => dist::run(&wanted),
        Verb::Publish(options) => dist::publish::run(&options),
        Verb::Manifests { check } => manifests::run(check),
        Verb::Dashboard { check } => dashboard::run(check),
        Verb::Reference => reference::run(),
        Verb::Btf(wanted) => btf::run(&wanted),
        Verb::Picture { pane, svg } => picture::run(&pane, &svg),
        Verb::Demo(options) => demo::run(&options),
        Verb::Bench { subject, output } => bench::run(subject, output),
    };
    sh::exit_code(done)
}
