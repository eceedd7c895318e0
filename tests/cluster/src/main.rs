//! The tests in a real Kubernetes cluster. `cargo xtask cluster` and `soak --healthy` start this program.
//! It is also process 1 of each node, and the client or server in most pods.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use clap::{Parser, Subcommand};
use xtask::sh;

#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Test the chart and the agent in a real Kubernetes cluster of three nodes; needs root. TRACER_BIN=PATH tests
    /// another binary
    Cluster(cluster::Options),
    /// Run the healthy scene with this binary, for this many minutes
    Soak { tracer: PathBuf, minutes: f64 },
    /// Process 1 of a node
    ClusterInit { hostname: String },
    /// The clients and servers in the pods
    ClusterWorkload {
        #[command(subcommand)]
        role: cluster::workload::Role,
    },
}

fn main() -> ExitCode {
    let done = match Cli::parse().verb {
        Verb::Cluster(options) => cluster::run(&options),
        Verb::Soak { tracer, minutes } => {
            cluster::soak::run(&tracer, Duration::from_secs_f64(60.0 * minutes))
        }
        Verb::ClusterInit { hostname } => cluster::init::run(&hostname),
        Verb::ClusterWorkload { role } => cluster::workload::run(&role),
    };
    sh::exit_code(done)
}
