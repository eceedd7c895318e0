//! The clients and servers that run in pods and on nodes. Each client counts its own results, so that the agents'
//! figures can be compared with the truth.

pub mod dns;
mod end;
pub mod logged;
pub mod steady;
mod tcp;

use std::{collections::BTreeMap, net::SocketAddr, thread, time::Duration};

use anyhow::{Context as _, Result, ensure};
use clap::Subcommand;
use serde::{Deserialize, Serialize};

/// The ports of [`Role::Serve`].
pub const DNS_PORT: u16 = 53;
pub const TCP_PORT: u16 = 8080;

#[derive(Subcommand)]
pub enum Role {
    /// Accept TCP connections, and answer DNS queries: SERVFAIL to `servfail.…`, nothing to `silent.…`, else an address
    Serve {
        #[arg(long, default_value_t = SocketAddr::from(([0; 16], TCP_PORT)))]
        tcp: SocketAddr,
    },
    /// Answer the requests and the DNS queries of `steady-client`
    SteadyServer(steady::Sizes),
    /// Call at a fixed rate for ten minutes, and print the result of each call
    SteadyClient(steady::Client),
    /// Answer `steady-client` at one address
    EndServer(end::Server),
    /// Answer `logged-client`, and fail as the file /fault describes
    LoggedServer,
    /// Call twice a second for ten minutes, and print the times and the result of each call
    LoggedClient(logged::Client),
    /// Listen, and never read
    Stall {
        /// Accept connections and keep them open
        #[arg(long)]
        accept: bool,
    },
    /// Send a request over a new connection every 200 ms, for ten minutes, and wait half a second for its answer
    Call { server: SocketAddr },
    /// Send COUNT queries for a name, one packet each, and print a report
    Lookup {
        server: SocketAddr,
        name: String,
        count: u16,
    },
    /// Open COUNT TCP connections, one after the other, and print a report
    Connect {
        /// ADDRESS:PORT, or NAME:PORT for the C library's resolver
        server: String,
        count: u16,
        /// Seconds after which an attempt is given up
        #[arg(long, default_value_t = 30)]
        timeout: u64,
    },
}

/// What a client prints at its end.
#[derive(Debug, Serialize, Deserialize)]
pub struct Report {
    /// How often it got each result.
    results: BTreeMap<String, u64>,
}

impl Report {
    /// Reads the last line of a client's output.
    pub fn parse(output: &str) -> Result<Self> {
        let line = output.lines().last().unwrap_or_default();
        serde_json::from_str(line).with_context(|| format!("no report in {output:?}"))
    }

    pub fn count(&self, result: &str) -> u64 {
        self.results.get(result).copied().unwrap_or(0)
    }

    /// Fails unless the client got this result `count` times, and no other result.
    pub fn expect(&self, result: &str, count: u64) -> Result<()> {
        ensure!(
            self.count(result) == count && self.results.len() == 1,
            "the client got {:?}, not {count} times {result}",
            self.results
        );
        Ok(())
    }
}

/// The shell command of a server.
pub fn serve() -> String {
    "xtask cluster-workload serve".to_owned()
}

/// The shell command of a TCP client that keeps calling.
pub fn calls(server: SocketAddr) -> String {
    format!("xtask cluster-workload call '{server}'")
}

/// The shell command of a DNS client. Its results: `noerror`, `servfail`, `nxdomain`, `timeout`, `unreachable`, `other`.
pub fn lookups(server: SocketAddr, name: &str, count: u64) -> String {
    format!("xtask cluster-workload lookup '{server}' {name} {count}")
}

/// The shell command of a TCP client. Its results: `established`, `refused`, `timeout`, `unresolved`, `other`.
pub fn connects(server: impl std::fmt::Display, count: u64) -> String {
    format!("xtask cluster-workload connect '{server}' {count}")
}

/// The shell command of a TCP client that keeps connecting, and gives each attempt one second.
pub fn keeps_connecting(server: SocketAddr) -> String {
    format!("{} --timeout 1", connects(server, 600))
}

/// The shell command that runs a client again after each pause of a second, for ten minutes or more.
pub fn repeated(client: &str) -> String {
    format!("for _ in $(seq 600); do {client}; sleep 1; done")
}

pub fn run(role: &Role) -> Result<()> {
    let all = match role {
        Role::Serve { tcp } => {
            let socket = dns::bind(DNS_PORT)?;
            thread::spawn(move || dns::serve(&socket, 0, || None));
            return tcp::serve(*tcp);
        }
        Role::SteadyServer(sizes) => return steady::serve(*sizes),
        Role::SteadyClient(client) => return client.run(),
        Role::EndServer(server) => return server.run(),
        Role::LoggedServer => return logged::serve(),
        Role::LoggedClient(client) => return client.run(),
        Role::Stall { accept } => {
            return tcp::stall(SocketAddr::from(([0; 16], TCP_PORT)), *accept);
        }
        Role::Call { server } => (0..3000).map(|_| tcp::call(*server)).collect(),
        Role::Lookup {
            server,
            name,
            count,
        } => dns::look_up(*server, name, *count)?,
        Role::Connect {
            server,
            count,
            timeout,
        } => (0..*count)
            .map(|_| tcp::connect(server, Duration::from_secs(*timeout)))
            .collect(),
    };
    let mut results = BTreeMap::new();
    for result in all {
        *results.entry(result.to_owned()).or_default() += 1;
    }
    println!("{}", serde_json::to_string(&Report { results })?);
    Ok(())
}
