//! The time of the eBPF programs for one lookup, one connection, one request, and one MiB of a download.
//!
//! One thread is the client and the server of a connection. It never waits, so the median time of a call is CPU time.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Instant;

use anyhow::{Context as _, Result};
use tests::Lab;
use tests::bench::side::Side;
use tests::bench::{Interrupt, Programs, Spread, loaded, setting};
use tests::crowd::{HUB, look_up};

use crate::messages::{self, Exchange};
use crate::table::Table;
use crate::{Build, is_run_by_agent, node, start};

/// The builds take turns often, because the machine's speed changes. `TRACER_BENCH_ROUNDS` overrides it.
const ROUNDS: usize = 50;
const CALLS: u16 = 1_500;
const MIB: usize = 1 << 20;
/// The downloads: a name, the segments that one packet may hold, and the size in MiB. The last restores the default.
const DOWNLOADS: [(&str, u16, u16); 2] = [
    ("a MiB without offload", 1, 30),
    ("a MiB in bulk", u16::MAX, 300),
];

/// The server closes first.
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

/// Opens a connection. Each call of the result is a request on it.
fn requests(
    listener: &TcpListener,
    opening: &Exchange,
    call: Exchange,
) -> Result<impl FnMut(u16) -> Result<()> + use<>> {
    let mut client = TcpStream::connect(listener.local_addr()?)?;
    let (mut server, _) = listener.accept()?;
    let mut buffer = [0; 1024];
    let mut exchange = move |[request, answer]: &Exchange| {
        client.write_all(request)?;
        server.read_exact(&mut buffer[..request.len()])?;
        server.write_all(answer)?;
        Ok(client.read_exact(&mut buffer[..answer.len()])?)
    };
    exchange(opening)?;
    Ok(move |_| exchange(&call))
}

/// Sends a request. Each call of the result transfers one MiB of the answer.
fn download(listener: &TcpListener) -> Result<impl FnMut(u16) -> Result<()>> {
    let mut client = TcpStream::connect(listener.local_addr()?)?;
    let (mut server, _) = listener.accept()?;
    client.write_all(&[0; 100])?;
    server.read_exact(&mut [0; 100])?;
    server.set_nonblocking(true)?;
    server.set_nodelay(true)?;
    let mut buffer = vec![0; MIB / 4];
    Ok(move |_| {
        let mut left = MIB;
        while left > 0 {
            let sent = server.write(&buffer[..left.min(buffer.len())])?;
            client.read_exact(&mut buffer[..sent])?;
            left -= sent;
        }
        Ok(())
    })
}

/// Nanoseconds.
fn median_time(calls: u16, mut call: impl FnMut(u16) -> Result<()>) -> Result<f64> {
    let times = (0..calls).map(|id| {
        let begun = Instant::now();
        call(id).map(|()| begun.elapsed().as_nanos() as f64)
    });
    let times = times.collect::<Result<Vec<_>>>()?;
    Ok(Spread::of(times.into_iter()).context("no calls")?.median)
}

/// The figures of one kind of call. The programs in `others` are not the agent's.
fn figures(
    others: &BTreeSet<u32>,
    calls: u16,
    mut call: impl FnMut(u16) -> Result<()>,
) -> Result<BTreeMap<String, f64>> {
    // Without the kernel's statistics, which slow the programs down.
    let rate = 1e9 / median_time(calls, &mut call)?;
    let programs = Programs::since(others)?;
    let before = programs.times()?;
    let whole = median_time(calls, call)?;
    let after = programs.times()?;
    let (mut figures, mut all) = (BTreeMap::new(), 0.0);
    for program in &programs.all {
        let name = program.name_as_str().unwrap_or_default();
        let (before, after) = (before[&program.id()], after[&program.id()]);
        if is_run_by_agent(name) {
            continue;
        }
        let each = (after.1 - before.1) as f64 / f64::from(calls);
        all += each;
        if after.0 - before.0 >= calls.into() {
            *figures.entry(format!("program {name}, ns")).or_default() += each;
        }
    }
    figures.extend([
        ("all eBPF programs, ns".into(), all),
        // The steadiest figure, because the machine's speed cancels out.
        (
            "all eBPF programs, % added CPU time".into(),
            1e2 * all / (whole - all),
        ),
        ("throughput, per second".into(), rate),
    ]);
    Ok(figures)
}

pub fn measure(builds: &[Build], table: &mut Table, interrupt: &Interrupt) -> Result<()> {
    let rounds = setting("TRACER_BENCH_ROUNDS", ROUNDS)?;
    let lab = Lab::new();
    let (crowd, _names, _server) = node(&lab, 1);
    let pod = &crowd.pods()[0];
    for build in builds.iter().cycle().take(rounds * builds.len()) {
        interrupt.check()?;
        let listener = lab.hub.run(|| TcpListener::bind((HUB, 0)))?;
        // BBR would pace the download, and the thread would wait.
        rustix::net::sockopt::set_tcp_congestion(&listener, "reno")?;
        let to = listener.local_addr()?;
        let others = loaded();
        let agent = start(build, &[]);
        let mut time = |name: &str, calls, call: &mut (dyn FnMut(u16) -> Result<()> + Send)| {
            let figures = pod.run(|| Side::Client.run(|| figures(&others, calls, call)))?;
            for (figure, value) in figures {
                table.add(&format!("{name}: {figure}"), build.0, value);
            }
            anyhow::Ok(())
        };
        time("a lookup", CALLS, &mut |id| {
            look_up(id, "ok.crowd.test");
            Ok(())
        })?;
        for (name, with_data) in [("a connection", false), ("a short call", true)] {
            time(name, CALLS, &mut |_| connect(&listener, to, with_data))?;
        }
        for (protocol, opening, call) in messages::protocols() {
            let mut request = pod.run(|| requests(&listener, &opening, call))?;
            time(&format!("a request in {protocol}"), CALLS, &mut request)?;
        }
        for (name, segments, size) in DOWNLOADS {
            lab.hub
                .ip(&format!("link set crowd gso_max_segs {segments}"));
            time(name, size, &mut pod.run(|| download(&listener))?)?;
        }
        agent.stop_cleanly();
    }
    Ok(())
}
