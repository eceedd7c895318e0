//! A TCP server that closes each connection, and a client that opens one.

use std::{
    io::ErrorKind,
    net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs as _},
    time::Duration,
};

use anyhow::{Context as _, Result};

/// Prints `listening` when it does.
pub fn serve(address: SocketAddr) -> Result<()> {
    let listener =
        TcpListener::bind(address).with_context(|| format!("cannot listen on {address}"))?;
    println!("listening");
    listener.incoming().for_each(drop);
    Ok(())
}

/// Tries the server's first address once, and returns the result.
pub fn connect(server: &str, timeout: Duration) -> &'static str {
    let Some(address) = server.to_socket_addrs().ok().and_then(|mut all| all.next()) else {
        return "unresolved";
    };
    match TcpStream::connect_timeout(&address, timeout).map_err(|error| error.kind()) {
        Ok(_) => "established",
        Err(ErrorKind::ConnectionRefused) => "refused",
        Err(ErrorKind::TimedOut) => "timeout",
        Err(_) => "other",
    }
}
