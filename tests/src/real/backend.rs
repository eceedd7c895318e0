//! An HTTP server whose fault is chosen by the path of the request.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use rustix::net::sockopt::set_socket_linger;

use crate::field::Host;
use crate::field::apps::Server;

const LARGE: u64 = 20_000_000;

/// Serves port 80.
pub fn start(host: &Host) -> Server {
    host.serve_with(80, |stream| drop(serve(&stream)))
}

/// Sends the first bytes of an answer.
fn answer(mut stream: &TcpStream, length: u64, sent: u64) -> io::Result<()> {
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n");
    stream.write_all(head.as_bytes())?;
    io::copy(&mut io::repeat(b'x').take(sent), &mut stream).map(drop)
}

fn serve(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let reset = || Ok(set_socket_linger(stream, Some(Duration::ZERO))?);
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    for _ in 1..1000 {
        let head: Vec<String> = lines.by_ref().take_while(|of| !of.is_empty()).collect();
        match head.first().and_then(|line| line.split(' ').nth(1)) {
            None | Some("/close") => break,
            Some("/hang" | "/wait") => {}
            Some("/reset") => return reset(),
            Some("/cut") => return answer(stream, LARGE, LARGE / 2).and_then(|()| reset()),
            Some("/short") => return answer(stream, 9000, 4000),
            Some("/large") => answer(stream, LARGE, LARGE)?,
            Some(_) => answer(stream, 100, 100)?,
        }
    }
    Ok(())
}
