//! The benchmarks of the agent, which `cargo xtask bench` and `cargo xtask soak` run. All traffic stays in network namespaces.
//! What a benchmark creates or changes is undone at its end, also after a panic or a signal.

mod beside;
mod driver;
mod figures;
mod load;
mod nginx;
mod pairs;
mod question;
mod scale;
mod soak;
mod trace;
mod typical;
mod watcher;

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Parser as _;
use tests::bench::{Interrupt, builds};

use crate::driver::{Bench, Settings};

type Subject = fn(&Bench) -> Result<()>;

const SUBJECTS: [(&str, Subject); 7] = [
    ("beside", beside::run),
    ("nginx", nginx::run),
    ("question", question::run),
    ("scale", scale::run),
    ("soak", soak::run),
    ("trace", trace::run),
    ("typical", typical::run),
];

fn run(settings: Settings) -> Result<()> {
    let subject = SUBJECTS.iter().find(|(name, _)| *name == settings.subject);
    let (name, subject) = subject.context("no such subject; see `cargo xtask bench --help`")?;
    let interrupt = match *name {
        // These do not measure eBPF programs, so those of another agent do no harm.
        "question" | "soak" => Interrupt::listen()?,
        _ => Interrupt::listen_alone()?,
    };
    subject(&Bench {
        settings,
        builds: builds::all(),
        interrupt,
    })
}

fn main() -> ExitCode {
    if let Err(error) = run(Settings::parse()) {
        eprintln!("error: {error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
