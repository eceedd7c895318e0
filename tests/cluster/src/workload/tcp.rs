//! TCP servers that close each connection or leave it waiting, and their clients.

use std::{
    io::{ErrorKind, Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs as _},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result};

/// Prints `listening` once it listens.
pub fn serve(address: SocketAddr) -> Result<()> {
    let listener =
        TcpListener::bind(address).with_context(|| format!("cannot listen on {address}"))?;
    println!("listening");
    for mut stream in listener.incoming().flatten() {
        // A request gets one byte as its answer.
        let _ = stream
            .set_read_timeout(Some(Duration::from_secs(1)))
            .and_then(|()| stream.read(&mut [0; 128]))
            .and_then(|read| stream.write_all(&[0][..read.min(1)]));
    }
    Ok(())
}

/// Prints `listening` once it listens, and reads nothing.
pub fn stall(address: SocketAddr, accepts: bool) -> Result<()> {
    let listener =
        TcpListener::bind(address).with_context(|| format!("cannot listen on {address}"))?;
    // Lengthen the accept queue, because a full queue would be a different fault.
    // SAFETY: the descriptor is open.
    let result = unsafe { libc::listen(std::os::fd::AsRawFd::as_raw_fd(&listener), 4096) };
    anyhow::ensure!(result == 0, "cannot lengthen the accept queue");
    println!("listening");
    let _open: Vec<TcpStream> = listener
        .incoming()
        .take(if accepts { 1000 } else { 0 })
        .map_while(Result::ok)
        .collect();
    loop {
        thread::park();
    }
}

/// Sends one request, then pauses as a client does between requests.
pub fn call(server: SocketAddr) -> &'static str {
    const PATIENCE: Duration = Duration::from_millis(500);
    let answer = TcpStream::connect_timeout(&server, PATIENCE).and_then(|mut stream| {
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(&[0; 100])?;
        stream.read(&mut [0])
    });
    thread::sleep(Duration::from_millis(200));
    answer.map_or("other", |_| "established")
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
