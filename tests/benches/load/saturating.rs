//! Loads from a pod to the hub that go as fast as the machine can. Client and server each have a CPU. Each function returns
//! the rate of one run.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use tests::bench::side::Side;
use tests::netns::Pod;
use tests::{Family, Lab};

use super::{Connection, rate};

const PORT: u16 = 5300;
/// Bytes written to a TCP connection at once.
const CHUNK: usize = 64 << 10;

/// Bytes on one TCP connection.
pub fn stream(lab: &Lab, client: &Pod, time: Duration) -> Result<f64> {
    let to = (client.hub(Family::V4), PORT);
    let listener = lab.hub.run(|| TcpListener::bind(to))?;
    let connection = client.netns.run(|| Connection::open(&listener))?;
    let (mut client, mut server) = (connection.client, connection.server);
    let (written, mut chunk) = (vec![1; CHUNK], vec![0; CHUNK]);
    thread::scope(|scope| {
        scope.spawn(|| Side::Client.run(|| while client.write_all(&written).is_ok() {}));
        // It closes the server's end when it is done, so the client's next write fails.
        let read = move || Ok(server.read(&mut chunk)?);
        lab.hub.run(|| Side::Server.run(|| rate(time, read)))
    })
}

/// TCP connections that the server closes at once.
pub fn connections(lab: &Lab, client: &Pod, time: Duration) -> Result<f64> {
    // Another port each time, so that all of the client's ports are free towards it.
    let any = (client.hub(Family::V4), 0);
    let listener = lab.hub.run(|| TcpListener::bind(any))?;
    let to = listener.local_addr()?;
    // It waits until the server has closed each, because a connection takes seconds if the server's queue overflows.
    let connect = || {
        let read = TcpStream::connect(to)?.read(&mut [0])?;
        ensure!(read == 0, "the server has sent data");
        Ok(1)
    };
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| repeat(Side::Server, &stop, || drop(listener.accept())));
        let connected = (client.netns).run(|| Side::Client.run(|| rate(time, connect)));
        stop.store(true, Ordering::Relaxed);
        // The server waits for one more.
        lab.hub.run(|| TcpStream::connect(to))?;
        connected
    })
}

/// Repeats the work on this side's CPU until `stop` is set.
fn repeat(side: Side, stop: &AtomicBool, work: impl Fn()) {
    side.run(|| {
        while !stop.load(Ordering::Relaxed) {
            work();
        }
    });
}
