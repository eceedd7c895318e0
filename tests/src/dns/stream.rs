//! The scripted server over TCP: the same words as over UDP ([`super::server`]), and these.
//!
//! | label begins with | answer |
//! |---|---|
//! | `tc`, `large` | one record: it fits now |
//! | `apart` | one record, its length in a segment of its own |

use std::collections::HashSet;
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

use super::packet::{answer, parse};
use super::server::script;
use crate::netns::Netns;

/// How long a thread waits at most before it looks whether it shall stop.
const TICK: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    connections: AtomicU64,
    received: AtomicU64,
}

/// A running server; it stops on drop.
#[derive(Debug)]
pub struct StreamServer {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl StreamServer {
    /// Serves TCP port 53 of these addresses of the namespace.
    pub fn start(netns: &Netns, addresses: &[IpAddr]) -> Self {
        let shared = Arc::new(Shared::default());
        let listen = |address: &IpAddr| {
            let listener = netns.run(|| TcpListener::bind((*address, 53)));
            let listener = listener.unwrap_or_else(|e| panic!("cannot bind {address}: {e}"));
            listener.set_nonblocking(true).expect("sockets can be set");
            let shared = Arc::clone(&shared);
            spawn(move || accept(&listener, &shared))
        };
        let threads = addresses.iter().map(listen).collect();
        Self { shared, threads }
    }
}

impl Drop for StreamServer {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let ended = thread.join();
            // A panic while another unwinds would end the process and with it the clean-up.
            assert!(
                ended.is_ok() || std::thread::panicking(),
                "the scripted server panicked"
            );
        }
    }
}

fn accept(listener: &TcpListener, shared: &Arc<Shared>) {
    let mut connections = Vec::new();
    while !shared.stop.load(Ordering::Relaxed) {
        let Ok((stream, _)) = listener.accept() else {
            sleep(TICK);
            continue;
        };
        shared.connections.fetch_add(1, Ordering::Relaxed);
        let shared = Arc::clone(shared);
        connections.push(spawn(move || serve(stream, &shared)));
    }
    for connection in connections {
        connection.join().expect("no connection panics");
    }
}

fn serve(mut stream: TcpStream, shared: &Shared) {
    stream.set_nonblocking(false).expect("sockets can be set");
    stream.set_nodelay(true).expect("sockets can be set");
    stream.set_read_timeout(Some(TICK)).expect("timeout is set");
    let (mut bytes, mut buffer) = (Vec::new(), [0; 1500]);
    while !shared.stop.load(Ordering::Relaxed) {
        match stream.read(&mut buffer) {
            Ok(0) => return,
            Ok(length) => bytes.extend(&buffer[..length]),
            Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Err(_) => return,
        }
        while let Some(query) = next(&mut bytes) {
            shared.received.fetch_add(1, Ordering::Relaxed);
            if reply(&mut stream, &query).is_err() {
                return; // a client that is gone is the client's affair
            }
        }
    }
}

/// Takes the first message out, if it is whole.
pub fn next(bytes: &mut Vec<u8>) -> Option<Vec<u8>> {
    let length = u16::from_be_bytes([*bytes.first()?, *bytes.get(1)?]);
    let end = 2 + usize::from(length);
    (bytes.len() >= end).then(|| bytes.drain(..end).skip(2).collect())
}

/// A message behind its length.
pub fn framed(message: &[u8]) -> Vec<u8> {
    let length = u16::try_from(message.len()).expect("messages are short");
    [&length.to_be_bytes(), message].concat()
}

fn reply(stream: &mut TcpStream, query: &[u8]) -> std::io::Result<()> {
    let name = parse(query).map_or_else(String::new, |message| message.name);
    let is = |words: &[&str]| words.iter().any(|word| name.starts_with(word));
    if is(&["tc", "large", "apart"]) {
        let message = framed(&answer(query, 0, false, true));
        let (length, rest) = message.split_at(if is(&["apart"]) { 2 } else { 0 });
        if !length.is_empty() {
            stream.write_all(length)?;
        }
        return stream.write_all(rest);
    }
    for (delay, _, bytes) in script(query, stream.peer_addr()?, None, &mut HashSet::new()) {
        sleep(delay);
        stream.write_all(&framed(&bytes))?;
    }
    Ok(())
}
