//! A DNS server whose answer depends on the name in the query, and a client that knows the result of each lookup.

use std::{
    io::ErrorKind,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};

pub const SERVFAIL: u8 = 2;
/// Longer than the agent's default, so that the agent also counts a timeout.
const TIMEOUT: Duration = Duration::from_secs(6);
/// A record for the name in the question: A, class IN, 30 s, 192.0.2.1.
const ANSWER: [u8; 16] = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 30, 0, 4, 192, 0, 2, 1];

/// A socket for both address families.
pub fn bind(port: u16) -> Result<UdpSocket> {
    UdpSocket::bind((Ipv6Addr::UNSPECIFIED, port))
        .with_context(|| format!("cannot listen on port {port}"))
}

/// If an answer has an address record, the record is repeated until the answer has at least `size` bytes.
pub fn enlarge(answer: &mut Vec<u8>, size: usize) {
    while answer.ends_with(&ANSWER) && answer.len() < size {
        answer[7] += 1; // ANCOUNT
        answer.extend(ANSWER);
    }
}

/// `pause` returns the time that an answer takes.
pub fn serve(socket: &UdpSocket, size: usize, pause: fn() -> Option<Duration>) {
    let mut packet = [0; 512];
    thread::scope(|scope| {
        while let Ok((length, client)) = socket.recv_from(&mut packet) {
            if let Some(mut answer) = answer(&packet[..length]) {
                enlarge(&mut answer, size);
                // A send error is ignored, because the client counts the lost answer.
                let send = move || drop(socket.send_to(&answer, client));
                match pause() {
                    Some(time) => drop(scope.spawn(move || {
                        thread::sleep(time);
                        send();
                    })),
                    None => send(),
                }
            }
        }
    });
}

pub fn answer(query: &[u8]) -> Option<Vec<u8>> {
    let (length, rest) = query.get(12..)?.split_first()?;
    let mut answer = query.to_vec();
    answer[2] |= 0x80; // QR: an answer
    match rest.get(..usize::from(*length))? {
        b"silent" => return None,
        b"servfail" => answer[3] = SERVFAIL,
        _ => {
            answer[7] = 1; // ANCOUNT
            answer.extend(ANSWER);
        }
    }
    Some(answer)
}

/// The answer SERVFAIL, whatever the name is.
pub fn failure(query: &[u8]) -> Option<Vec<u8>> {
    let mut answer = query.to_vec();
    *answer.get_mut(3)? = SERVFAIL;
    answer[2] |= 0x80;
    Some(answer)
}

/// A query of type A, class IN.
fn query(id: u16, name: &str) -> Vec<u8> {
    let mut packet = id.to_be_bytes().to_vec();
    packet.extend([1, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
    for label in name.split('.') {
        packet.push(label.len() as u8);
        packet.extend(label.as_bytes());
    }
    packet.extend([0, 0, 1, 0, 1]);
    packet
}

/// Sends a query from a new socket.
pub fn send(server: SocketAddr, id: u16, name: &str) -> Result<UdpSocket> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(server)?;
    socket.send(&query(id, name))?;
    Ok(socket)
}

/// Sends all queries, each from its own socket, and then returns the result of each.
pub fn look_up(server: SocketAddr, name: &str, count: u16) -> Result<Vec<&'static str>> {
    let mut sockets = Vec::new();
    for id in 0..count {
        sockets.push(send(server, id, name)?);
        // A burst could overflow the server's receive buffer.
        thread::sleep(Duration::from_millis(10));
    }
    let deadline = Instant::now() + TIMEOUT;
    let result = |socket: &UdpSocket| {
        let left = deadline.saturating_duration_since(Instant::now());
        socket.set_read_timeout(Some(left.max(Duration::from_millis(1))))?;
        let mut answer = [0; 512];
        Ok(match socket.recv(&mut answer).map(|_| answer[3] & 0xf) {
            Ok(0) => "noerror",
            Ok(2) => "servfail",
            Ok(3) => "nxdomain",
            Ok(_) => "other",
            Err(error) if error.kind() == ErrorKind::WouldBlock => "timeout",
            Err(_) => "unreachable",
        })
    };
    sockets.iter().map(result).collect()
}
