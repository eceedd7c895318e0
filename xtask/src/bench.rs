//! `cargo xtask bench`: what tracer costs on this kernel. The measuring is in `tests/benches` and
//! `kubectl-tracer/benches`.

use std::{env, path::PathBuf};

use anyhow::{Result, ensure};
use clap::ValueEnum;

use crate::{
    arch::Arch,
    build,
    setup::{self, Tool},
    sh,
};

/// What the load is made with, and the tool that tracer is compared with.
const TOOLS: &[Tool] = &[
    Tool {
        program: "tcpdump",
        package: "tcpdump",
    },
    Tool {
        program: "ip",
        package: "iproute2",
    },
    Tool {
        program: "dnsperf",
        package: "dnsperf",
    },
    Tool {
        program: "dnsmasq",
        package: "dnsmasq-base",
    },
    Tool {
        program: "bpftool",
        package: "bpftool",
    },
];

/// The client of nginx.
const WRK: Tool = Tool {
    program: "wrk",
    package: "wrk",
};

/// What can be measured.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Subject {
    /// A typical node with an API server, a node at rest, and the eBPF programs' time for one call
    Typical,
    /// What a saturated node loses to tracer and to tcpdump
    Beside,
    /// What a saturated nginx loses to tracer and to tcpdump
    Nginx,
    /// What other traffic loses during a packet trace
    Trace,
    /// The agent in an outage, on a full node and on one ten times as large; needs 8 GiB of memory
    Scale,
    /// One question to an agent on an idle node and on a saturated one
    Question,
    /// `kubectl tracer why -A` against a simulated API server with 5,000 nodes; needs neither root nor an agent
    Plugin,
    /// Only the parts of typical and beside that show the cost of calls, compared with `TRACER_BASELINE` and tcpdump
    Goals,
}

/// The parts that [`Subject::Goals`] runs.
const GOALS: [(Subject, &str); 3] = [
    (Subject::Typical, "calls"),
    (Subject::Beside, "lookups"),
    (Subject::Typical, "api"),
];

/// Format of the results.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Output {
    /// A table
    Text,
    /// For programs
    Json,
}

pub fn run(subject: Option<Subject>, output: Output) -> Result<()> {
    let subjects = subject.map_or_else(|| Subject::value_variants().to_vec(), |one| vec![one]);
    let runs: Vec<(Subject, Option<&str>)> = match subject {
        Some(Subject::Goals) => GOALS.map(|(subject, part)| (subject, Some(part))).to_vec(),
        _ => subjects.iter().map(|one| (*one, None)).collect(),
    };
    let needs_agent = subjects.iter().any(|s| !matches!(s, Subject::Plugin));
    let binary = needs_agent.then(|| prepare_agent(&subjects)).transpose()?;
    let output = match output {
        Output::Text => "text",
        Output::Json => "json",
    };
    // A failed benchmark must not hide the figures of the others.
    let mut failures: Vec<String> = Vec::new();
    for (subject, part) in runs {
        let value = subject.to_possible_value().expect("no subject is hidden");
        let name = value.get_name();
        // The package, its benchmark, and the subject if that has several.
        let (package, bench, argument) = match subject {
            Subject::Plugin => (build::PLUGIN, "nodes", None),
            // The others include its parts.
            Subject::Goals => continue,
            _ => ("tests", "bench", Some(name)),
        };
        let mut cargo = sh::cargo();
        cargo
            .envs(binary.iter().map(|binary| ("TRACER_BIN", binary)))
            .envs(part.map(|part| ("TRACER_BENCH_PART", part)))
            .args(["bench", "--quiet", "--package", package, "--bench", bench])
            .args(["--", &format!("--output={output}")])
            .args(argument);
        if let Err(why) = sh::run(&mut cargo) {
            failures.push(format!("the benchmark `{name}` failed: {why:#}"));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Checks the tools and the rights that an agent's measuring needs, and returns the binary.
fn prepare_agent(subjects: &[Subject]) -> Result<PathBuf> {
    setup::ensure_tools(TOOLS)?;
    if subjects.iter().any(|s| matches!(s, Subject::Nginx)) {
        setup::ensure_tools(&[WRK])?;
        // nginx is only unpacked, because its package would start a server on this machine.
        setup::real_programs::ensure_packages()?;
    }
    agent_binary("bench", false)
}

/// The binary that `TRACER_BIN` names, or else a new build. Fails without the rights to run it, and then suggests this verb
/// with sudo.
pub fn agent_binary(verb: &str, is_debug: bool) -> Result<PathBuf> {
    let binary = if let Some(named) = env::var_os("TRACER_BIN") {
        named.into()
    } else if is_debug {
        build::build_for_tests(Arch::HOST)?;
        build::tested_binary(Arch::HOST)
    } else {
        build::build(Arch::HOST)?;
        build::binary(Arch::HOST)
    };
    ensure!(
        sh::is_root()?,
        "it loads eBPF programs and needs root; run `sudo env \"PATH=$PATH\" \"HOME=$HOME\" cargo \
         xtask {verb}`"
    );
    Ok(binary)
}
