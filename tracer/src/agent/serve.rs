//! Serves HTTP within limits. A client that opens many connections, sends half a request or does not read its answer costs
//! the agent little, and other clients still get their answers.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    future::poll_fn,
    io,
    net::IpAddr,
    os::fd::{AsFd, AsRawFd as _, RawFd},
    pin::{Pin, pin},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use axum::{
    Router,
    body::HttpBody as _,
    http::{HeaderValue, header::CONNECTION},
    response::Response,
};
use hyper::{Request, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustix::net::sockopt;
use tokio::{
    net::{TcpListener, TcpStream, UnixListener, UnixStream},
    task::JoinSet,
    time::{Instant, timeout},
};
use tokio_io_timeout::TimeoutWriter;
use tokio_util::{either::Either, sync::CancellationToken};
use tower::ServiceExt as _;
use tracer_collector::sys;

use crate::keep_alive::keep_alive;

/// Connections to one service. At this limit:
/// - a new connection closes the one that has waited longest for its next request or for its client to read;
/// - a connection whose first request has arrived does not count as waiting, however late the agent reads it;
/// - if none has waited for [`YOUNG`], the new connection waits;
/// - each connection ends with its next answer, so that clients that ask without a pause take turns with the others.
const CONNECTIONS: usize = 128;
/// Limit of the bytes of answers that clients may not have read yet. Above it, the connection that was answered first is
/// closed, if that was longer ago than [`SLOW`]. An answer has megabytes if hundreds of pods fail, and each reading of the
/// counters has its own answer.
const UNREAD_BYTES: u64 = 32 << 20;
/// A client has at least this long to read its answer, however many others do not read theirs.
const SLOW: Duration = Duration::from_secs(1);
/// A new client has at least this long to send its request, however many connect after it.
const YOUNG: Duration = Duration::from_millis(50);
/// Limit of event streams among the connections. They are never closed for a new connection; one more stream is refused.
const FOLLOWERS: usize = 32;
/// How long a client may take for the head of a request, or wait before the next one.
const HEAD: Duration = Duration::from_secs(10);
/// How long a client may read nothing of its answer. This does not apply to the API: people read its streams in a pager,
/// which holds the rest back for as long as they like.
pub const UNREAD: Duration = Duration::from_secs(10);
/// Limit of a request's head in bytes, and of the bytes of an answer that are gathered before they are written.
const BUFFER: usize = 16 << 10;
/// Bytes of an answer that the kernel holds for a client that does not read. Without this limit it would hold 4 MB and charge
/// them to the agent's cgroup.
const SEND_BUFFER: usize = 256 << 10;
/// Time until the next try, if a connection must wait or cannot be accepted.
const RETRY: Duration = Duration::from_millis(10);

/// A bound socket.
pub enum Socket {
    /// TCP.
    Tcp(TcpListener),
    /// In the file system.
    Unix(UnixListener),
}

/// The address that a request came from. `None` on a socket in the file system.
#[derive(Clone, Copy)]
pub struct Source(pub Option<IpAddr>);

type Stream = Pin<Box<TimeoutWriter<Either<TcpStream, UnixStream>>>>;

impl Socket {
    async fn accept(&self) -> io::Result<Either<TcpStream, UnixStream>> {
        Ok(match self {
            Self::Tcp(listener) => {
                let (stream, _) = listener.accept().await?;
                keep_alive(&stream)?;
                bound(&stream)?;
                Either::Left(stream)
            }
            Self::Unix(listener) => {
                let (stream, _) = listener.accept().await?;
                bound(&stream)?;
                Either::Right(stream)
            }
        })
    }
}

fn bound(stream: impl AsFd) -> io::Result<()> {
    Ok(sockopt::set_socket_send_buffer_size(stream, SEND_BUFFER)?)
}

/// Serves until cancelled. Closes the connection of a client that reads nothing for the time `unread`.
pub async fn serve(
    socket: &Socket,
    router: Router,
    unread: Option<Duration>,
    stop: CancellationToken,
) {
    let clients = Arc::new(Clients::default());
    let mut tasks = JoinSet::new();
    loop {
        let stream = tokio::select! {
            () = stop.cancelled() => break,
            stream = socket.accept() => stream,
            Some(_) = tasks.join_next() => continue,
        };
        let stream = match stream {
            Ok(stream) => stream,
            Err(error) => {
                tracing::debug!("cannot accept a connection: {error}");
                tokio::time::sleep(RETRY).await;
                continue;
            }
        };
        let (client, closed) = loop {
            if let Some(place) = clients.enter(Instant::now()) {
                break place;
            }
            if timeout(RETRY, stop.cancelled()).await.is_ok() {
                return;
            }
        };
        let input = client.expects_request(match &stream {
            Either::Left(tcp) => tcp.as_raw_fd(),
            Either::Right(unix) => unix.as_raw_fd(),
        });
        let mut stream = Box::pin(TimeoutWriter::new(stream));
        stream.as_mut().set_timeout_pinned(unread);
        let exchange = exchange(stream, router.clone(), client, stop.clone());
        tasks.spawn(async move {
            tokio::select! {
                () = closed.cancelled() => {}
                () = super::panics::contain(input.read_by(exchange)) => {}
            }
        });
    }
    while tasks.join_next().await.is_some() {}
}

/// Answers on one connection until it ends.
async fn exchange(stream: Stream, router: Router, client: Arc<Client>, stop: CancellationToken) {
    let source = Source(match stream.get_ref() {
        Either::Left(tcp) => tcp.peer_addr().ok().map(|from| from.ip()),
        Either::Right(_) => None,
    });
    let service = service_fn(|mut request: Request<Incoming>| {
        let (router, client) = (router.clone(), Arc::clone(&client));
        async move {
            client.asks();
            request.extensions_mut().insert(Arc::clone(&client));
            request.extensions_mut().insert(source);
            let Ok(mut answer): Result<Response, Infallible> = router.oneshot(request).await;
            let bytes = answer.body().size_hint().exact(); // none of a stream
            if client.is_answered(bytes.unwrap_or_default(), Instant::now()) == Next::Ends {
                let close = HeaderValue::from_static("close");
                answer.headers_mut().insert(CONNECTION, close);
            }
            Ok::<_, Infallible>(answer)
        }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD)
        .max_buf_size(BUFFER)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!("a connection ended: {error}");
    }
}

/// The open connections.
#[derive(Default)]
struct Clients {
    next: AtomicU64,
    displaced: AtomicU64,
    places: Mutex<Places>,
}

/// By number.
type Places = BTreeMap<u64, Place>;

struct Place {
    state: State,
    /// When it became so.
    since: Instant,
    /// Bytes of its last answer, which it may not have read yet.
    unread: u64,
    /// Only until its first request. Later, a client could keep its place with requests whose answers it does not read.
    input: Option<Arc<Input>>,
    close: CancellationToken,
}

/// Shows whether a connection waits for the agent, which may be short of CPU time, and not for its client.
struct Input {
    socket: RawFd,
    /// True while the connection's task runs: it may have taken a request from the socket.
    is_being_read: AtomicBool,
}

impl Input {
    fn is_pending(&self) -> bool {
        // In this order, because a request moves from the socket to the task.
        sys::has_unread(self.socket) || self.is_being_read.load(Ordering::SeqCst)
    }

    /// Runs the future that reads the socket.
    async fn read_by(&self, reader: impl Future<Output = ()>) {
        let mut reader = pin!(reader);
        let poll = poll_fn(|context| {
            self.is_being_read.store(true, Ordering::SeqCst);
            let polled = reader.as_mut().poll(context);
            self.is_being_read.store(false, Ordering::SeqCst);
            polled
        });
        poll.await;
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The agent waits for its request, or for it to read. It is closed if a new connection needs its place.
    Waiting,
    /// The agent is making its answer.
    Busy,
    /// It reads an event stream.
    Following,
}

impl Clients {
    fn places(&self) -> MutexGuard<'_, Places> {
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A place for a new connection, and the token that ends it. `None` if there is no place yet.
    fn enter(self: &Arc<Self>, now: Instant) -> Option<(Arc<Client>, CancellationToken)> {
        let mut places = self.places();
        if places.len() >= CONNECTIONS {
            hang_up(&mut places, |place| now >= place.since + YOUNG)?;
            // Only the 1st, 2nd, 4th, 8th… is logged.
            let count = self.displaced.fetch_add(1, Ordering::Relaxed) + 1;
            if count.is_power_of_two() {
                tracing::warn!(
                    "more than {CONNECTIONS} HTTP connections at once: the longest idle one is closed for each new one ({count} so far)"
                );
            }
        }
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let close = CancellationToken::new();
        let place = Place {
            state: State::Waiting,
            since: now,
            unread: 0,
            input: None,
            close: close.clone(),
        };
        places.insert(number, place);
        let client = Client {
            clients: Arc::clone(self),
            number,
        };
        Some((Arc::new(client), close))
    }
}

/// Closes the connection that has waited longest, of those that may be closed. `None`: there is none.
fn hang_up(places: &mut Places, may_go: impl Fn(&Place) -> bool) -> Option<()> {
    let mut waiting: Vec<_> = places
        .iter()
        .filter(|(_, place)| place.state == State::Waiting && may_go(place))
        .collect();
    waiting.sort_by_key(|(_, place)| place.since);
    let is_idle = |place: &Place| !place.input.as_deref().is_some_and(Input::is_pending);
    let longest = *waiting.iter().find(|(_, place)| is_idle(place))?.0;
    places.remove(&longest)?.close.cancel();
    Some(())
}

/// Whether a connection stays open after an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    /// It stays open for another request.
    Stays,
    /// It is closed, because another connection needs its place.
    Ends,
}

/// A connected client. Handlers find it among a request's extensions. Its place is free once this is dropped.
pub struct Client {
    clients: Arc<Clients>,
    number: u64,
}

impl Client {
    /// Keeps the connection open once its first request has arrived at this socket.
    fn expects_request(&self, socket: RawFd) -> Arc<Input> {
        let input = Arc::new(Input {
            socket,
            is_being_read: AtomicBool::new(false),
        });
        if let Some(place) = self.clients.places().get_mut(&self.number) {
            place.input = Some(Arc::clone(&input));
        }
        input
    }

    /// A new request has arrived, so the client has read its last answer.
    fn asks(&self) {
        self.becomes(&mut self.clients.places(), State::Busy, 0, Instant::now());
    }

    fn is_answered(&self, bytes: u64, now: Instant) -> Next {
        let mut places = self.clients.places();
        while places.values().map(|place| place.unread).sum::<u64>() + bytes > UNREAD_BYTES {
            let is_slow = |place: &Place| place.unread > 0 && now >= place.since + SLOW;
            if hang_up(&mut places, is_slow).is_none() {
                break;
            }
        }
        self.becomes(&mut places, State::Waiting, bytes, now);
        if places.len() < CONNECTIONS {
            Next::Stays
        } else {
            Next::Ends
        }
    }

    fn becomes(&self, places: &mut Places, state: State, unread: u64, now: Instant) {
        if let Some(place) = places.get_mut(&self.number)
            && place.state != State::Following
        {
            place.state = state;
            place.since = now;
            place.unread = unread;
            place.input = None;
        }
    }

    /// From now on the connection is an event stream. `Err` with the number of event streams if that has reached its limit.
    pub fn follow(&self) -> Result<(), usize> {
        let mut places = self.clients.places();
        let following = |place: &&Place| place.state == State::Following;
        let count = places.values().filter(following).count();
        match places.get_mut(&self.number) {
            Some(place) if count < FOLLOWERS => place.state = State::Following,
            Some(_) => return Err(count),
            None => {} // closed already
        }
        Ok(())
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.clients.places().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_idle_connection_is_evicted_but_streams_are_kept() {
        let clients = Arc::new(Clients::default());
        let start = Instant::now();
        let mut all = Vec::new();
        for n in 0..CONNECTIONS as u64 {
            let place = clients.enter(start + Duration::from_nanos(n));
            all.push(place.expect("there is room"));
        }
        for (client, _) in &all[..FOLLOWERS] {
            assert_eq!(client.follow(), Ok(()));
        }
        assert_eq!(all[FOLLOWERS].0.follow(), Err(FOLLOWERS));
        assert!(clients.enter(start).is_none(), "nobody has had time to ask");
        // The oldest after them is making an answer.
        all[FOLLOWERS].0.asks();
        let later = start + YOUNG * 2;
        let mut more = vec![clients.enter(later).expect("one is idle")];
        let closed = |n: usize| all[n].1.is_cancelled();
        assert!(closed(FOLLOWERS + 1), "the longest idle one stays");
        assert_eq!((0..CONNECTIONS).filter(|n| closed(*n)).count(), 1);
        for _ in FOLLOWERS + 2..CONNECTIONS {
            more.push(clients.enter(later).expect("one is idle"));
        }
        assert!((0..=FOLLOWERS).all(|n| !closed(n)), "busy ones go");
        assert!(clients.enter(later).is_none(), "the new ones have no time");
        // Who has gone leaves its place to one more, who was displaced does not.
        drop(all);
        assert_eq!(clients.places().len(), more.len());
    }

    #[test]
    fn connection_with_an_unread_first_request_is_not_evicted() {
        let clients = Arc::new(Clients::default());
        let start = Instant::now();
        let all: Vec<_> = (0..CONNECTIONS)
            .filter_map(|_| clients.enter(start))
            .collect();
        let pairs = [(); 4].map(|()| std::os::unix::net::UnixStream::pair().unwrap());
        let inputs = [0, 1, 2, 3].map(|n| all[n].0.expects_request(pairs[n].0.as_raw_fd()));
        // The request of 0 is in its socket, and that of 1 is being read. 2 does not read its answer, and 3 is silent.
        inputs[1].is_being_read.store(true, Ordering::SeqCst);
        all[2].0.is_answered(0, start);
        for n in [0, 2] {
            io::Write::write_all(&mut &pairs[n].1, b"GET").unwrap();
        }
        let _new = [(); 2].map(|()| clients.enter(start + YOUNG).expect("one is idle"));
        let closed = [0, 1, 2, 3].map(|n| all[n].1.is_cancelled());
        assert_eq!(closed, [false, false, true, true]);
    }

    #[test]
    fn busy_connection_is_closed_after_its_response_at_the_limit() {
        let clients = Arc::new(Clients::default());
        let now = Instant::now();
        let mut all: Vec<_> = (1..CONNECTIONS).map(|_| clients.enter(now)).collect();
        let asks = |all: &[Option<(Arc<Client>, CancellationToken)>]| {
            let (client, _) = all[0].as_ref().expect("there is room");
            client.asks();
            client.is_answered(0, now)
        };
        assert_eq!(asks(&all), Next::Stays);
        all.push(clients.enter(now));
        assert_eq!(asks(&all), Next::Ends);
    }

    #[test]
    fn answers_that_nobody_reads_take_bounded_memory() {
        let clients = Arc::new(Clients::default());
        let start = Instant::now();
        let ask = |bytes, now| {
            let (client, close) = clients.enter(now).expect("there is room");
            client.asks();
            client.is_answered(bytes, now);
            (client, close)
        };
        let half = UNREAD_BYTES / 2;
        let idle = ask(0, start);
        let (first, second) = (ask(half, start), ask(half, start + SLOW));
        let third = ask(half, start + SLOW);
        let closed = [&idle, &first, &second, &third].map(|(_, close)| close.is_cancelled());
        assert_eq!(closed, [false, true, false, false]);
        // Two have only just been answered, and who asks again has read.
        let huge = ask(2 * UNREAD_BYTES, start + SLOW);
        second.0.asks();
        let later = start + 3 * SLOW;
        let last = ask(1, later);
        let closed = [&idle, &second, &third, &huge, &last].map(|(_, close)| close.is_cancelled());
        assert_eq!(closed, [false, false, true, true, false]);
    }
}
