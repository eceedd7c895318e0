//! The server's thread, its listener and its connections.

use std::{
    io,
    net::{self, Ipv4Addr, SocketAddr},
    sync::MutexGuard,
    thread,
};

use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    runtime,
    sync::oneshot,
};

use crate::{
    routes,
    state::{Shared, State},
};

/// The server. It has its own thread and runtime, so the caller may be asynchronous or not. It stops on drop.
pub struct StandinApiserver {
    /// Where it listens.
    pub address: SocketAddr,
    shared: Shared,
    _stop: oneshot::Sender<()>,
}

impl StandinApiserver {
    /// Starts a server without objects or TLS, in the network namespace of the calling thread.
    pub fn start() -> Self {
        let listener = net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
        let (stop, stopped) = oneshot::channel();
        let server = Self {
            address: listener.local_addr().expect("it has an address"),
            shared: Shared::default(),
            _stop: stop,
        };
        let shared = server.shared.clone();
        thread::spawn(move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime can be made").block_on(async {
                tokio::select! {
                    ended = accept(listener, shared) => ended.expect("connections can be accepted"),
                    _ = stopped => {}
                }
            });
        });
        server
    }

    /// The server does not answer while the guard is held.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.shared.lock()
    }
}

async fn accept(listener: net::TcpListener, shared: Shared) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
    loop {
        tokio::spawn(connect(listener.accept().await?.0, shared.clone()));
    }
}

/// The errors of a connection are ignored, because clients may disconnect at any time.
async fn connect(stream: TcpStream, shared: Shared) -> Option<()> {
    stream.set_nodelay(true).ok()?;
    let tls = shared.lock().tls.clone();
    let Some(tls) = tls else {
        return serve(stream, shared, false).await;
    };
    let stream = tls.accept(stream).await.ok()?;
    let has_certificate = stream.get_ref().1.peer_certificates().is_some();
    serve(stream, shared, has_certificate).await
}

async fn serve(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    shared: Shared,
    has_certificate: bool,
) -> Option<()> {
    let service =
        service_fn(move |request| routes::serve(shared.clone(), request, has_certificate));
    let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
    connection.with_upgrades().await.ok()
}
