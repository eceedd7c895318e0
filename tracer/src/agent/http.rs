//! The two HTTP services: metrics and health for the cluster, the API for people on the node.

mod past;

use std::{
    convert::Infallible,
    fs, io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    os::unix::fs::{FileTypeExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use axum::{
    Extension, Json, Router,
    body::{Body, Bytes},
    extract::{DefaultBodyLimit, Query, RawQuery, Request, State},
    http::{HeaderMap, HeaderValue, StatusCode, header},
    middleware::{self, Next},
    response::{IntoResponse, Response},
    routing::{MethodRouter, get, post},
};
use futures_util::StreamExt as _;
use rustix::{io::Errno, net::sockopt};
use serde::Deserialize;
use tokio::{
    net::{TcpListener, TcpSocket, UnixListener, UnixStream},
    sync::Semaphore,
};
use tracer_collector::{
    engine::{Engine, destinations},
    export::{
        events::Batch,
        negotiate::{self, Format},
    },
    sys,
};
use tracer_diagnosis::calls::period;
use tracer_model::{
    each::{LONGEST, Line},
    facts::{LookTarget, MOST_LOOKS},
    question::PodName,
    trace::Trace,
};

use super::{
    panics,
    report::{self, Question},
    serve::{self, Client, Socket, Source},
    token, watch,
};
use crate::{
    client::{CALLS, LOOK, PAST, PAST_EVENTS, TRACE},
    config::{Api, MetricsToken},
    history::{Asker, Observations},
};

/// Answers that are made at the same time. Other requests wait in their order, so that an answer is made once for two requests,
/// and a client that gives up before its turn causes no work.
const MAKERS: usize = 4;
/// Connections that the kernel holds until they are accepted. It drops the SYN of one more, whose client then waits a second.
const BACKLOG: u32 = 1024;
/// Most bytes of a trace's poll.
const MAX_POLL: usize = 64 << 10;

/// A service that is bound but does not serve yet.
pub struct Listener {
    socket: Socket,
    _file: Option<SocketFile>,
}

impl Listener {
    fn tcp(listener: TcpListener) -> Self {
        Self {
            socket: Socket::Tcp(listener),
            _file: None,
        }
    }

    /// Where it is bound, if that is TCP.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        match &self.socket {
            Socket::Tcp(listener) => listener.local_addr().ok(),
            Socket::Unix(_) => None,
        }
    }
}

/// Removes the socket's file when the service ends.
struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.0) {
            tracing::warn!("cannot remove the API socket {}: {error}", self.0.display());
        }
    }
}

/// Binds a TCP address. `[::]` serves both address families, whatever `net.ipv6.bindv6only` is. Where the kernel has no
/// IPv6, it is `0.0.0.0`.
fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let has_no_ipv6 = |why: &io::Error| {
        matches!(
            Errno::from_io_error(why),
            Some(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL)
        )
    };
    match listen(address) {
        Err(why) if address.ip() == Ipv6Addr::UNSPECIFIED && has_no_ipv6(&why) => {
            listen((Ipv4Addr::UNSPECIFIED, address.port()).into())
        }
        bound => bound,
    }
}

/// Like [`TcpListener::bind`], whose backlog is only 128.
fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Binds the metrics and health service.
pub fn bind_metrics(address: SocketAddr) -> Result<Listener> {
    let listener = bind_tcp(address).with_context(|| {
        format!("cannot listen on {address} for metrics: choose another address with --listen")
    })?;
    Ok(Listener::tcp(listener))
}

/// Binds the API.
pub async fn bind_api(api: &Api) -> Result<Option<Listener>> {
    match api {
        Api::None => Ok(None),
        Api::Tcp(address) => {
            let listener = bind_tcp(*address).with_context(|| {
                format!("cannot listen on {address} for the API: choose another address with --api")
            })?;
            Ok(Some(Listener::tcp(listener)))
        }
        Api::Unix(path) => Ok(Some(bind_unix(path).await?)),
    }
}

async fn bind_unix(path: &Path) -> Result<Listener> {
    let shown = path.display();
    if let Ok(metadata) = fs::symlink_metadata(path) {
        if !metadata.file_type().is_socket() {
            bail!("cannot listen on unix:{shown}: a file that is no socket is in the way");
        }
        if UnixStream::connect(path).await.is_ok() {
            bail!(
                "another agent answers at unix:{shown}: stop it, or choose another socket with --api"
            );
        }
        // Nobody listens on the socket: an agent that was killed has left it.
        fs::remove_file(path).with_context(|| format!("cannot remove the old socket {shown}"))?;
    }
    // The API shows the DNS names that pods look up, so only root may connect. The socket gets its mode under a temporary name,
    // before anybody can connect to it.
    let hidden = path.with_extension(format!("{}.tmp", std::process::id()));
    let listener = UnixListener::bind(&hidden).with_context(|| {
        format!("cannot listen on unix:{shown}: choose another socket with --api")
    })?;
    let file = SocketFile(hidden.clone());
    fs::set_permissions(&hidden, fs::Permissions::from_mode(0o600))
        .with_context(|| format!("cannot set the mode of {shown}"))?;
    fs::rename(&hidden, path).with_context(|| format!("cannot make the socket {shown}"))?;
    std::mem::forget(file);
    Ok(Listener {
        socket: Socket::Unix(listener),
        _file: Some(SocketFile(path.to_owned())),
    })
}

/// Serves metrics and health until cancelled.
pub async fn serve_metrics(listener: Listener, engine: Arc<Engine>, token: MetricsToken) {
    let stop = engine.stopping();
    serve::serve(
        &listener.socket,
        metrics_router(engine, token),
        Some(serve::UNREAD),
        stop,
    )
    .await;
}

/// Serves the API until cancelled.
pub async fn serve_api(
    listener: Listener,
    engine: Arc<Engine>,
    history: Asker,
    observations: Arc<Observations>,
) {
    let stop = engine.stopping();
    serve::serve(
        &listener.socket,
        api_router(engine, history, observations),
        None,
        stop,
    )
    .await;
}

/// What the handlers of one service share.
#[derive(Clone)]
struct Service {
    engine: Arc<Engine>,
    makers: Arc<Semaphore>,
}

impl Service {
    fn new(engine: Arc<Engine>, makers: usize) -> Self {
        let makers = Arc::new(Semaphore::new(makers));
        Self { engine, makers }
    }

    /// Makes an answer on a thread of its own, because that takes CPU time. Only other requests that need one wait for it.
    async fn make<T: Send + 'static>(
        self,
        make: impl FnOnce(&Engine) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let maker = self.makers.acquire_owned().await?;
        tokio::task::spawn_blocking(move || {
            let answer = panics::contain_call(|| make(&self.engine));
            drop(maker); // not earlier: the client may be gone, but the work goes on
            answer
        })
        .await?
    }
}

/// `/metrics`, `/healthz`, `/readyz`.
fn metrics_router(engine: Arc<Engine>, token: MetricsToken) -> Router {
    let with_token = middleware::from_fn_with_state(Arc::new(token), token::require);
    Router::new()
        .route("/metrics", only(get(metrics)).layer(with_token))
        .route("/healthz", only(get(|| async { "ok\n" })))
        .route("/readyz", only(get(ready)))
        .with_state(Service::new(engine, MAKERS))
}

/// `/api/v1/snapshot`, `/api/v1/events`, `/api/v1/findings`, `/api/v1/observations`, `/api/v1/report`, `/api/v1/watch`,
/// `/api/v1/trace`, `/api/v1/look`, `/api/v1/calls`, `/api/v1/past`.
fn api_router(engine: Arc<Engine>, history: Asker, observations: Arc<Observations>) -> Router {
    // One report at a time, because each copies the events.
    let reports = Service::new(engine.clone(), 1);
    Router::new()
        .route("/api/v1/snapshot", only(get(snapshot)))
        .route("/api/v1/events", only(get(events)))
        .route("/api/v1/findings", only(get(findings)))
        .route(
            "/api/v1/observations",
            only(get(past_observations)).with_state(reports.clone()),
        )
        .route(report::PATH, only(get(report)).with_state(reports.clone()))
        .route(PAST, only(get(past_calls)).with_state(reports.clone()))
        .route(watch::PATH, only(get(watch)).with_state(reports))
        .route(
            LOOK,
            only(get(look))
                .layer(middleware::from_fn(only_local))
                .with_state(Service::new(engine.clone(), 1)),
        )
        .route(
            TRACE,
            post(trace)
                .layer(DefaultBodyLimit::max(MAX_POLL))
                .layer(middleware::from_fn(only_local)),
        )
        .route(
            CALLS,
            only(get(calls)).layer(middleware::from_fn(only_local)),
        )
        .layer(Extension(history))
        .layer(Extension(observations))
        .with_state(Service::new(engine, MAKERS))
}

/// GET and nothing else: axum would answer a HEAD as it does a GET.
fn only<S: Clone + Send + Sync + 'static>(get: MethodRouter<S>) -> MethodRouter<S> {
    get.head(refuse).fallback(refuse)
}

async fn refuse() -> impl IntoResponse {
    (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "GET")])
}

async fn metrics(
    State(service): State<Service>,
    Extension(Source(scraper)): Extension<Source>,
    headers: HeaderMap,
) -> Response {
    // Each header may come in several lines.
    let all = |name| {
        let lines = headers.get_all(name).iter();
        let lines: Vec<_> = lines.filter_map(|value| value.to_str().ok()).collect();
        lines.join(",")
    };
    let format = Format::wanted(&all(header::ACCEPT));
    let gzip = negotiate::wants_gzip(&all(header::ACCEPT_ENCODING));
    let made = service.make(move |engine| {
        let exposition = engine.metrics(format, scraper)?;
        Ok(if gzip {
            exposition.gzip()
        } else {
            exposition.plain()
        })
    });
    let mut response = match made.await {
        Ok(body) => body.into_response(),
        Err(error) => return failed(&error),
    };
    let mut set = |name, value| {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value))
    };
    set(header::CONTENT_TYPE, format.content_type());
    set(header::VARY, "accept, accept-encoding");
    if gzip {
        set(header::CONTENT_ENCODING, "gzip");
    }
    response
}

async fn ready(State(service): State<Service>) -> Response {
    match service.engine.not_ready() {
        None => "ok\n".into_response(),
        Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

/// The API on TCP has no password, so it gives out no names of successful lookups.
async fn snapshot(
    State(service): State<Service>,
    Extension(Source(peer)): Extension<Source>,
    RawQuery(query): RawQuery,
) -> Response {
    let made = service.make(move |engine| {
        let mut snapshot = engine.snapshot_now()?;
        let has = |wanted| {
            query
                .iter()
                .flat_map(|query| query.split('&'))
                .any(|pair| pair == wanted)
        };
        if has("destinations=true") {
            destinations::add(&mut snapshot);
        }
        if has("names=true") && peer.is_none() {
            engine.add_names(&mut snapshot);
        }
        Ok(serde_json::to_vec(&snapshot)?)
    });
    match made.await {
        Ok(json) => ([(header::CONTENT_TYPE, "application/json")], json).into_response(),
        Err(error) => failed(&error),
    }
}

async fn report(
    State(service): State<Service>,
    Extension(Source(peer)): Extension<Source>,
    RawQuery(query): RawQuery,
) -> Response {
    let question = match Question::from_query(&query.unwrap_or_default()) {
        Ok(question) => question,
        Err(error) => return refused(&error),
    };
    let made = service.make(move |engine| {
        let mut recording = engine.recording()?;
        if peer.is_none() {
            engine.add_names(&mut recording.snapshot);
        }
        if question.is_specific() {
            destinations::add(&mut recording.snapshot);
        }
        let text = question.answer(recording);
        sys::trim_memory();
        Ok(text)
    });
    match made.await {
        Ok(text) => text.into_response(),
        Err(error) => failed(&error),
    }
}

async fn past_calls(State(service): State<Service>, RawQuery(query): RawQuery) -> Response {
    let query = query.unwrap_or_default();
    let pairs = url::form_urlencoded::parse(query.as_bytes()).filter(|(key, _)| key == "word");
    let question = period::Question::of(pairs.map(|(_, word)| word));
    let now = std::time::SystemTime::now();
    let (range, question) = match question.and_then(|of| Ok((of.when.range(now)?, of))) {
        Ok(asked) => asked,
        Err(error) => return refused(&error),
    };
    let made = service.make(move |engine| past::answer(engine, &question, range));
    match made.await {
        Ok(answer) => Json(answer).into_response(),
        Err(error) => failed(&error),
    }
}

async fn watch(State(service): State<Service>, RawQuery(query): RawQuery) -> Response {
    let query = query.unwrap_or_default();
    let (question, pods) = match (Question::from_query(&query), watch::most_pods(&query)) {
        (Ok(question), Ok(pods)) => (question, pods),
        (Err(error), _) | (_, Err(error)) => return refused(&error),
    };
    let made = service.make(move |engine| watch::answer(engine, question, pods));
    match made.await {
        Ok(text) => text.into_response(),
        Err(error) => failed(&error),
    }
}

async fn look(State(service): State<Service>, RawQuery(query): RawQuery) -> Response {
    let query = query.unwrap_or_default();
    let pairs = url::form_urlencoded::parse(query.as_bytes()).filter(|(key, _)| key == "target");
    let targets: Vec<LookTarget> = match pairs.map(|(_, target)| target.parse()).collect() {
        Ok(targets) => targets,
        Err(why) => return refused(&format!("target: {why}")),
    };
    if targets.len() > MOST_LOOKS {
        return refused(&format!("target: at most {MOST_LOOKS} in one request"));
    }
    let made = service.make(move |engine| Ok(engine.looker().look(&targets)));
    match made.await {
        Ok(facts) => Json(facts).into_response(),
        Err(error) => failed(&error),
    }
}

/// Anybody who can reach a TCP port could keep the node tracing or reading. Only root can open the socket.
async fn only_local(
    Extension(Source(peer)): Extension<Source>,
    request: Request,
    next: Next,
) -> Response {
    match peer {
        Some(_) => (
            StatusCode::FORBIDDEN,
            "the API on TCP cannot start a trace or a look, or follow calls\n",
        )
            .into_response(),
        None => next.run(request).await,
    }
}

async fn trace(State(service): State<Service>, body: Bytes) -> Response {
    match serde_json::from_slice(&body) {
        Ok(poll) => {
            let trace = service.engine.traces().poll(poll).await;
            Json(trace.unwrap_or_else(|why| Trace::refused(format!("{why:#}")))).into_response()
        }
        Err(error) => refused(&format!("this is no poll of a trace: {error}")),
    }
}

#[derive(Deserialize)]
struct FindingsQuery {
    since: Option<String>,
    /// `NS/NAME`.
    pod: Option<String>,
}

async fn findings(
    State(service): State<Service>,
    Extension(history): Extension<Asker>,
    Query(query): Query<FindingsQuery>,
) -> Response {
    let since = match read_since(query.since.as_deref()) {
        Ok(since) => since,
        Err(error) => return refused(&error),
    };
    if let Some(pod) = &query.pod
        && let Err(error) = pod.parse::<PodName>()
    {
        return refused(&format!("pod: {error}"));
    }
    let made = service.make(move |_| {
        Ok(serde_json::to_vec(
            &history.current().answer(since, query.pod.as_deref()),
        )?)
    });
    match made.await {
        Ok(json) => ([(header::CONTENT_TYPE, "application/json")], json).into_response(),
        Err(error) => failed(&error),
    }
}

#[derive(Deserialize)]
struct ObservationsQuery {
    since: Option<String>,
    /// Most bytes.
    limit: Option<usize>,
}

async fn past_observations(
    State(service): State<Service>,
    Extension(observations): Extension<Arc<Observations>>,
    Query(query): Query<ObservationsQuery>,
) -> Response {
    let from = match read_since(query.since.as_deref()) {
        Ok(since) => since.and_then(|since| std::time::SystemTime::now().checked_sub(since)),
        Err(error) => return refused(&error),
    };
    let limit = query.limit.unwrap_or(usize::MAX);
    let made =
        service.make(move |engine| Ok(observations.with_present(engine.recording()?, from, limit)));
    match made.await {
        Ok(all) => Json(all).into_response(),
        Err(error) => failed(&error),
    }
}

/// Reads the time range of a request. An error describes what is wrong with it.
fn read_since(since: Option<&str>) -> Result<Option<Duration>, String> {
    let since = since.map(humantime::parse_duration).transpose();
    since.map_err(|error| format!("since: {error}, such as 30m"))
}

fn refused(error: &str) -> Response {
    (StatusCode::BAD_REQUEST, format!("{error}\n")).into_response()
}

fn failed(error: &anyhow::Error) -> Response {
    tracing::error!("cannot answer: {error:#}");
    (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}\n")).into_response()
}

const NDJSON: &str = "application/x-ndjson";

#[derive(Deserialize)]
struct EventsQuery {
    since: Option<String>,
    /// `false`: ends after the events that are held.
    follow: Option<bool>,
}

async fn events(
    State(service): State<Service>,
    Extension(client): Extension<Arc<Client>>,
    Query(query): Query<EventsQuery>,
) -> Response {
    let since = match read_since(query.since.as_deref()) {
        Ok(since) => since,
        Err(error) => return refused(&error),
    };
    let engine = service.engine;
    let follow = query.follow != Some(false);
    if follow && let Err(count) = client.follow() {
        let text = format!("{count} readers follow the events already\n");
        return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
    }
    let follower = engine.follow(since);
    let past = [(PAST_EVENTS, follower.past())];
    let stream = futures_util::stream::unfold(
        (follower, engine),
        move |(mut follower, engine)| async move {
            let batch = if follow {
                let stop = engine.stopping();
                tokio::select! {
                    () = stop.cancelled() => return None,
                    batch = follower.next() => batch,
                }
            } else if follower.is_through() {
                return None;
            } else {
                follower.ready()
            };
            Some((
                Ok::<_, Infallible>(text(&batch, engine.node())),
                (follower, engine),
            ))
        },
    );
    (
        [(header::CONTENT_TYPE, NDJSON)],
        past,
        Body::from_stream(stream),
    )
        .into_response()
}

async fn calls(
    State(service): State<Service>,
    Extension(client): Extension<Arc<Client>>,
    RawQuery(query): RawQuery,
) -> Response {
    let query = query.unwrap_or_default();
    let subjects = match Question::from_query(&query) {
        Ok(question) if question.subjects.is_empty() => return refused("subject: it is missing"),
        Ok(question) => question.subjects,
        Err(error) => return refused(&error),
    };
    let given = url::form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == "for");
    let duration = given.and_then(|(_, text)| humantime::parse_duration(&text).ok());
    let Some(duration) = duration.filter(|duration| *duration <= LONGEST) else {
        let longest = humantime::format_duration(LONGEST);
        return refused(&format!("for: expected a duration of at most {longest}"));
    };
    if let Err(count) = client.follow() {
        let text = format!("{count} readers follow events or calls already\n");
        return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
    }
    let engine = service.engine;
    let mut lines = engine
        .each()
        .follow(subjects.into_iter().collect(), duration);
    let json = |line: Arc<Line>| serde_json::to_string(&*line).map(|json| json + "\n");
    let stream = futures_util::stream::poll_fn(move |context| lines.poll_recv(context))
        .map(json)
        .take_until(engine.stopping().cancelled_owned());
    ([(header::CONTENT_TYPE, NDJSON)], Body::from_stream(stream)).into_response()
}

/// One line for each event, after one with the number of events that a slow reader missed.
fn text(batch: &Batch, node: &str) -> String {
    let mut text = String::new();
    if batch.missed > 0 {
        let time = humantime::format_rfc3339_micros(std::time::SystemTime::now()).to_string();
        let count = batch.missed;
        let line =
            serde_json::json!({"time": time, "node": node, "kind": "missed", "count": count});
        text = format!("{line}\n");
    }
    for line in batch.lines() {
        text.push_str(&line);
        text.push('\n');
    }
    text
}
