//! The time of all eBPF programs for one lookup, and for one connection.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};

use anyhow::Result;
use tests::Lab;
use tests::bench::{Interrupt, Programs, loaded};
use tests::crowd::{HUB, look_up};

use crate::table::Table;
use crate::{Build, is_run_by_agent, node, start};

/// The builds take turns often, because the machine's speed changes.
const ROUNDS: usize = 50;
const CALLS: u16 = 1_500;

/// One thread is client and server. The server closes first.
fn connect(listener: &TcpListener, to: SocketAddr, with_data: bool) -> Result<()> {
    let mut client = TcpStream::connect(to)?;
    let (mut server, _) = listener.accept()?;
    if with_data {
        client.write_all(&[0; 100])?;
        server.read_exact(&mut [0; 100])?;
        server.write_all(&[0; 100])?;
    }
    drop(server);
    client.read_to_end(&mut Vec::new())?;
    Ok(())
}

/// Nanoseconds so far.
fn spent(programs: &Programs) -> Result<u64> {
    let times = programs.times()?;
    let hooks = programs
        .all
        .iter()
        .filter(|of| !is_run_by_agent(of.name_as_str().unwrap_or_default()));
    Ok(hooks.map(|of| times[&of.id()].1).sum())
}

pub fn measure(builds: &[Build], table: &mut Table, interrupt: &Interrupt) -> Result<()> {
    let lab = Lab::new();
    let (crowd, _names, _server) = node(&lab, 1);
    for build in builds.iter().cycle().take(ROUNDS * builds.len()) {
        interrupt.check()?;
        let listener = lab.hub.run(|| TcpListener::bind((HUB, 0)))?;
        let to = listener.local_addr()?;
        let others = loaded();
        let agent = start(build, &[]);
        let programs = Programs::since(&others)?;
        let mut time = |name: &str, call: &(dyn Fn(u16) -> Result<()> + Sync)| -> Result<()> {
            let before = spent(&programs)?;
            crowd.pods()[0].run(|| (0..CALLS).try_for_each(call))?;
            let each = (spent(&programs)? - before) as f64 / f64::from(CALLS);
            table.add(&format!("eBPF programs: {name}, ns"), build.0, each);
            Ok(())
        };
        time("a lookup", &|id| {
            look_up(id, "ok.crowd.test");
            Ok(())
        })?;
        time("a connection", &|_| connect(&listener, to, false))?;
        time("a connection with a request", &|_| {
            connect(&listener, to, true)
        })?;
        agent.stop_cleanly();
    }
    Ok(())
}
