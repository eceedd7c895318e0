//! Pods, open connections and failures. Each pod talks to itself over its loopback device, because a bridge has only 1,023
//! ports.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, TcpStream, UdpSocket};
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::Netns;
use crate::dns::{A, packet};
use crate::process::Reaped;
use crate::storm::CLOSED;
use anyhow::{Context as _, Result, ensure};
use rustix::io::{FdFlags, fcntl_setfd};

/// Open connections of each pod.
pub const CONNECTIONS: usize = 200;
/// Pods whose sockets one process keeps open: few enough for the usual limit of 1,024 open files.
pub const PODS_OF_A_HOLDER: usize = 4;
/// Of `--silent-port`: the agent looks at these connections every second, at as many as its map holds.
/// Others cost nothing while they are open.
const WATCHED: u16 = 6443;

const fn local(port: u16) -> SocketAddr {
    SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))
}

/// The address of the pod with this number.
fn address(number: usize) -> Ipv4Addr {
    let [high, low] = (number as u16 + 256).to_be_bytes();
    Ipv4Addr::new(10, 99, high, low)
}

/// A pod with an address of its own.
pub fn pod(number: usize) -> Netns {
    let pod = Netns::new("scale");
    pod.ip(&format!("address add {}/32 dev lo", address(number)));
    pod
}

/// One lookup that is answered.
pub fn look_up(pod: &Netns) -> Result<()> {
    pod.run(|| {
        let (server, client) = (UdpSocket::bind(local(53))?, UdpSocket::bind(local(0))?);
        let mut message = packet::query(1, packet::QUERY, "ok.scale.test", A);
        client.send_to(&message, local(53))?;
        server.recv(&mut [0; 512])?;
        message[2] |= 0x80; // an answer without records
        server.send_to(&message, client.local_addr()?)?;
        client.recv(&mut [0; 512])?;
        Ok(())
    })
}

/// Opens the connections of these pods. They stay open as long as the returned process lives.
pub fn connect(pods: &[Netns]) -> Result<Reaped> {
    let mut sockets: Vec<OwnedFd> = Vec::new();
    for pod in pods {
        pod.run(|| -> Result<()> {
            // The server's ends stay in its queue.
            let listener = TcpListener::bind(local(WATCHED))?;
            rustix::net::listen(&listener, CONNECTIONS as i32)?;
            sockets.push(listener.into());
            for _ in 0..CONNECTIONS {
                sockets.push(TcpStream::connect(local(WATCHED))?.into());
            }
            Ok(())
        })?;
    }
    for socket in &sockets {
        fcntl_setfd(socket, FdFlags::empty())?;
    }
    let holder = Command::new("sleep")
        .arg("900")
        .stdin(Stdio::null())
        .spawn();
    Ok(Reaped(holder.context("cannot run sleep")?))
}

/// Connects that are refused, evenly over this time. One pod after the other makes its share, all of them once in five
/// seconds. Returns how many there were.
pub fn refuse(pods: &[Netns], per_second: f64, time: Duration) -> Result<u64> {
    let share = (5.0 * per_second / pods.len() as f64).ceil() as u64;
    let (begun, mut done) = (Instant::now(), 0);
    let turns = pods.iter().enumerate().cycle();
    for (number, pod) in turns.take_while(|_| begun.elapsed() < time) {
        // A destination that all pods call, and one for each.
        let servers = [local(CLOSED), (address(number), CLOSED).into()];
        let mut calls = servers.iter().cycle().take(share as usize);
        let are_refused = pod.run(|| calls.all(|to| TcpStream::connect(to).is_err()));
        ensure!(are_refused, "the lab failed: somebody listens");
        done += share;
        sleep(Duration::from_secs_f64(done as f64 / per_second).saturating_sub(begun.elapsed()));
    }
    Ok(done)
}
