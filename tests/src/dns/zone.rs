//! A DNS server for tests. A function of the test gives the answer for each name.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::{A, packet};
use crate::netns::Netns;

/// What a name has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    /// The IPv4 address 1.1.1.1, and no IPv6 address.
    Address,
    /// An IPv6 address only.
    Ipv6Only,
    /// It exists without records.
    Empty,
    /// An alias (CNAME) of a name without an address.
    Alias {
        /// True if the record begins with a pointer to the question's name, and not with a copy of it.
        is_compressed: bool,
    },
    /// It does not exist.
    Missing,
    /// The server refuses to answer.
    Refused,
}

/// The answer to a query.
pub fn answer(query: &[u8], zone: impl Fn(&str) -> Entry) -> Option<Vec<u8>> {
    let message = packet::parse(query)?;
    let is_ipv4 = message.qtype == A;
    Some(match zone(&message.name) {
        Entry::Address => packet::answer(query, 0, false, is_ipv4),
        Entry::Ipv6Only => packet::answer(query, 0, false, !is_ipv4),
        Entry::Empty => packet::answer(query, 0, false, false),
        Entry::Alias { is_compressed } => alias(query, is_compressed),
        Entry::Missing => packet::answer(query, 3, false, false),
        Entry::Refused => packet::answer(query, 5, false, false),
    })
}

fn alias(query: &[u8], is_compressed: bool) -> Vec<u8> {
    const TARGET: &[u8] = b"\x05empty\x07example\0";
    let mut bytes = packet::answer(query, 0, false, false);
    bytes[7] = 1; // the number of records
    if is_compressed {
        bytes.extend([0xc0, 12]);
    } else {
        let name = 12..bytes.len() - 4;
        bytes.extend_from_within(name);
    }
    // Type, class, time to live and length.
    bytes.extend([0, 5, 0, 1, 0, 0, 0, 60, 0, TARGET.len() as u8]);
    bytes.extend(TARGET);
    bytes
}

/// Answers over UDP until it is dropped.
#[derive(Debug)]
pub struct Zone {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Zone {
    /// Listens at this address.
    pub fn serve(
        netns: &Netns,
        at: SocketAddr,
        zone: impl Fn(&str) -> Entry + Send + 'static,
    ) -> Self {
        let socket = netns.udp(at);
        socket
            .set_read_timeout(Some(Duration::from_millis(100)))
            .expect("the timeout is not 0");
        let stop = Arc::<AtomicBool>::default();
        let is_stopped = stop.clone();
        let thread = thread::spawn(move || {
            let mut query = [0; 512];
            while !is_stopped.load(Ordering::Relaxed) {
                if let Ok((length, client)) = socket.recv_from(&mut query)
                    && let Some(answer) = answer(&query[..length], &zone)
                {
                    // The client notices an answer that is lost.
                    let _ = socket.send_to(&answer, client);
                }
            }
        });
        Self {
            stop,
            thread: Some(thread),
        }
    }
}

impl Drop for Zone {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(Err(_)) = self.thread.take().map(JoinHandle::join) {
            eprintln!("the DNS server has panicked");
        }
    }
}
