//! TLS in front of a stand-in server, which can be cut in the middle of a record.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use standin_apiserver::tls;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, copy_bidirectional, duplex, split};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::broadcast;

/// Larger than any record, so that one comes through in one piece.
const ROOM: usize = 64 << 10;

/// The front; it ends on drop.
pub struct StandinTls {
    address: SocketAddr,
    authority: PathBuf,
    cut: broadcast::Sender<()>,
    _runtime: Runtime,
}

impl StandinTls {
    /// In front of a server that speaks plainly, with a certificate for 127.0.0.1 made in `folder`.
    pub fn start(folder: &Path, plain: SocketAddr) -> Self {
        let authority = folder.join("ca.crt");
        let acceptor = tls::acceptor(
            folder,
            "-config /dev/null -addext basicConstraints=critical,CA:FALSE",
        );
        fs::rename(folder.join(tls::CERTIFICATE), &authority).expect("openssl made a certificate");
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime can be made");
        let (cut, _) = broadcast::channel(1);
        let listener = runtime
            .block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))
            .expect("a port is free");
        let address = listener.local_addr().expect("it has an address");
        let cutting = cut.clone();
        runtime.spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                let (wire, inside) = duplex(ROOM);
                let acceptor = acceptor.clone();
                // Either may end when the other hangs up.
                tokio::spawn(pass(connection, wire, cutting.subscribe()));
                tokio::spawn(async move {
                    let mut secure = acceptor.accept(inside).await?;
                    let mut plain = TcpStream::connect(plain).await?;
                    copy_bidirectional(&mut secure, &mut plain).await
                });
            }
        });
        Self {
            address,
            authority,
            cut,
            _runtime: runtime,
        }
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The file with the certificate to trust.
    pub fn authority(&self) -> &Path {
        &self.authority
    }

    /// Of the next record that goes to each client only half arrives, and then the connection is
    /// closed without a word.
    pub fn cut(&self) {
        // Nobody listens where nobody is connected.
        let _ = self.cut.send(());
    }
}

/// Passes records on as they are, until told to cut.
async fn pass(
    connection: TcpStream,
    wire: DuplexStream,
    mut cut: broadcast::Receiver<()>,
) -> io::Result<()> {
    let (mut from_client, mut to_client) = connection.into_split();
    let (mut from_server, mut to_server) = split(wire);
    let upwards =
        tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
    let mut is_cut = false;
    let mut bytes = vec![0; ROOM];
    loop {
        let read = tokio::select! {
            read = from_server.read(&mut bytes) => read?,
            _ = cut.recv(), if !is_cut => {
                is_cut = true;
                continue;
            }
        };
        let whole = if is_cut { read / 2 } else { read };
        to_client.write_all(&bytes[..whole]).await?;
        if is_cut || read == 0 {
            upwards.abort();
            return Ok(());
        }
    }
}
