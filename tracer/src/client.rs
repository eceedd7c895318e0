//! Client of the agent's API: HTTP/1.1 over a Unix socket or TCP. It uses hyper's connection directly, because the
//! pooling client of hyper-util needs a connector of its own for Unix sockets.

use std::fmt;
use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Collected, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::{Method, Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::codec::{Decoder as _, LinesCodec, LinesCodecError};
use tracer_model::{
    facts::{LookTarget, NodeFacts},
    text::printable,
    trace::{Poll, Trace},
};

use crate::{config::AgentAddr, keep_alive::keep_alive};

/// The HTTP header with the number of past events at the start of a stream.
pub const PAST_EVENTS: &str = "tracer-past-events";
/// Where the polls of a trace go.
pub const TRACE: &str = "/api/v1/trace";
/// Where an agent is asked to look at addresses.
pub const LOOK: &str = "/api/v1/look";
/// Where an agent follows single calls.
pub const CALLS: &str = "/api/v1/calls";
/// Where an agent sums the calls of a period.
pub const PAST: &str = "/api/v1/past";
/// A healthy agent answers within milliseconds.
const PATIENCE: Duration = Duration::from_secs(10);
/// 1,000 pods make about 2 MB.
const MAX_ANSWER: usize = 256 << 20;
/// An event takes less than 2 KB.
const MAX_LINE: usize = 64 << 10;

/// Why a request failed.
#[derive(Debug)]
pub enum Error {
    /// The connection failed.
    Connect(AgentAddr, io::Error),
    /// The agent was reached, but its answer is wrong or missing.
    Answer(AgentAddr, String),
    /// The agent does not know what it was asked for, because it is older than this client.
    NotFound(AgentAddr, String),
}

impl Error {
    /// True if nothing listens at the address. Then tracing in this process does not repeat an agent's work.
    pub fn nobody_listens(&self) -> bool {
        use io::ErrorKind::{ConnectionRefused, NotFound};
        matches!(self, Self::Connect(_, e) if matches!(e.kind(), ConnectionRefused | NotFound))
    }

    /// True if the agent is too old for the request.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::NotFound(..))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use io::ErrorKind;
        match self {
            Self::Connect(addr, e) => match e.kind() {
                ErrorKind::PermissionDenied => {
                    write!(f, "may not open {addr}: permission denied; run as root")
                }
                ErrorKind::NotFound => write!(
                    f,
                    "no agent answers at {addr}: no such socket; start one with `tracer agent`"
                ),
                ErrorKind::ConnectionRefused => write!(
                    f,
                    "no agent answers at {addr}: connection refused; start one with `tracer agent`"
                ),
                _ => write!(f, "no agent answers at {addr}: {e}"),
            },
            Self::Answer(addr, what) | Self::NotFound(addr, what) => {
                write!(f, "the agent at {addr} {what}")
            }
        }
    }
}

impl std::error::Error for Error {}

/// Sends requests to one agent.
#[derive(Clone, Debug)]
pub struct Client {
    addr: AgentAddr,
    patience: Duration,
}

impl Client {
    /// Connects with the first request.
    pub fn new(addr: AgentAddr) -> Self {
        Self {
            addr,
            patience: PATIENCE,
        }
    }

    /// The same client with another time limit for each request.
    #[must_use]
    pub fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// Requests a path and returns the whole answer.
    pub async fn get_text(&self, path: &str) -> Result<String, Error> {
        Ok(String::from_utf8_lossy(&self.bytes(path, None).await?).into_owned())
    }

    /// Requests a path and parses the whole answer as JSON.
    pub async fn get_json<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        self.parse(path, &self.bytes(path, None).await?)
    }

    /// As [`Self::get_json`], and also returns the answer as it came.
    pub async fn get_json_and_text<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<(T, String), Error> {
        let text = self.get_text(path).await?;
        Ok((self.parse(path, text.as_bytes())?, text))
    }

    /// Makes the agent read what it can about these addresses.
    pub async fn look(&self, targets: &[LookTarget]) -> Result<NodeFacts, Error> {
        let query = url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs(targets.iter().map(|target| ("target", target.to_string())))
            .finish();
        self.get_json(&format!("{LOOK}?{query}")).await
    }

    /// Sends one round of a trace. An error becomes the answer's message.
    pub async fn trace(&self, poll: &Poll) -> Trace {
        let body = serde_json::to_vec(poll).expect("a poll is JSON");
        match self
            .bytes(TRACE, Some(body))
            .await
            .and_then(|answer| self.parse(TRACE, &answer))
        {
            Ok(trace) => trace,
            Err(error) if error.is_not_found() => Trace::of_older_agent(),
            Err(error) => Trace::refused(error.to_string()),
        }
    }

    async fn bytes(&self, path: &str, body: Option<Vec<u8>>) -> Result<Bytes, Error> {
        let answer = async {
            let (response, _connection) = self.send(path, body).await?;
            let body = Limited::new(response.into_body(), MAX_ANSWER);
            match body.collect().await {
                Ok(body) => Ok(body.to_bytes()),
                Err(e) => Err(self.error(format!("broke off its answer to {path}: {e}"))),
            }
        };
        self.in_time(path, answer).await
    }

    fn parse<T: DeserializeOwned>(&self, path: &str, answer: &[u8]) -> Result<T, Error> {
        // Recordings are read as text too. `from_slice` would compile a second parser for every type of the snapshot.
        serde_json::from_str(&String::from_utf8_lossy(answer)).map_err(|e| {
            let e = e.to_string();
            let e = printable(&e);
            self.error(format!(
                "answers {path} with what this version cannot read: {e}; \
                 use the tracer of the agent's version"
            ))
        })
    }

    /// Requests a path and returns the lines of its endless answer.
    pub async fn stream_lines(&self, path: &str) -> Result<Lines, Error> {
        let (response, connection) = self.in_time(path, self.send(path, None)).await?;
        let past = response.headers().get(PAST_EVENTS);
        Ok(Lines {
            past: past
                .and_then(|value| value.to_str().ok()?.parse().ok())
                .unwrap_or(0),
            addr: self.addr.clone(),
            body: response.into_body(),
            buffer: BytesMut::new(),
            codec: line_codec(),
            _connection: connection,
        })
    }

    async fn in_time<T>(
        &self,
        path: &str,
        answer: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        timeout(self.patience, answer).await.unwrap_or_else(|_| {
            let patience = self.patience.as_secs();
            Err(self.error(format!("does not answer {path} within {patience} s")))
        })
    }

    /// A GET, or with a body a POST.
    async fn send(
        &self,
        path: &str,
        body: Option<Vec<u8>>,
    ) -> Result<(Response<Incoming>, JoinSet<()>), Error> {
        let lost = |e| Error::Connect(self.addr.clone(), e);
        match &self.addr {
            AgentAddr::Unix(socket) => {
                let stream = UnixStream::connect(socket).await.map_err(lost)?;
                self.exchange(stream, "localhost", path, body).await
            }
            AgentAddr::Http { host, port } => {
                let bare = host.trim_start_matches('[').trim_end_matches(']');
                let stream = TcpStream::connect((bare, *port)).await.map_err(lost)?;
                // A stream of events can be silent for a long time. Keepalive notices that its node is gone.
                keep_alive(&stream).map_err(lost)?;
                self.exchange(stream, &format!("{host}:{port}"), path, body)
                    .await
            }
        }
    }

    /// Returns the response and the task that moves its bytes. Dropping the task ends the connection.
    async fn exchange(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        host: &str,
        path: &str,
        body: Option<Vec<u8>>,
    ) -> Result<(Response<Incoming>, JoinSet<()>), Error> {
        let broken = |e: hyper::Error| self.error(format!("does not speak HTTP: {e}"));
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
            .await
            .map_err(broken)?;
        let mut task = JoinSet::new();
        task.spawn(async move {
            // The reader of the body gets the same error, so it is ignored here.
            let _ = connection.await;
        });
        let request = Request::builder()
            .method(if body.is_some() {
                Method::POST
            } else {
                Method::GET
            })
            .uri(path)
            .header(header::HOST, host)
            .body(Full::<Bytes>::from(body.unwrap_or_default()))
            .map_err(|e| self.error(format!("cannot be asked for {path}: {e}")))?;
        let response = sender.send_request(request).await.map_err(broken)?;
        if response.status() == StatusCode::OK {
            return Ok((response, task));
        }
        let status = response.status();
        let body = Limited::new(response.into_body(), 1 << 10).collect().await;
        let body = body.map_or_default(Collected::to_bytes);
        let body = String::from_utf8_lossy(&body);
        let line = printable(body.lines().next().unwrap_or_default());
        let colon = if line.is_empty() { "" } else { ": " };
        let what = format!("answers {path} with {status}{colon}{line}");
        Err(match status {
            StatusCode::NOT_FOUND => Error::NotFound(self.addr.clone(), what),
            _ => self.error(what),
        })
    }

    fn error(&self, what: String) -> Error {
        Error::Answer(self.addr.clone(), what)
    }
}

/// The lines of an endless answer.
pub struct Lines {
    /// Events from before the request that are still to come. An older agent announces none.
    past: u64,
    addr: AgentAddr,
    body: Incoming,
    buffer: BytesMut,
    codec: LinesCodec,
    _connection: JoinSet<()>,
}

impl Lines {
    /// The next of the lines from before the request; `None` after the last. Unlike for new events, a long pause is an error.
    pub async fn next_past(&mut self) -> Result<Option<String>, Error> {
        if self.past == 0 {
            return Ok(None);
        }
        // An event is missed only if a new one replaces it, so enough lines come in any case.
        self.past -= 1;
        timeout(PATIENCE, self.next()).await.unwrap_or_else(|_| {
            let what = format!(
                "has stopped sending past events for {} s",
                PATIENCE.as_secs()
            );
            Err(Error::Answer(self.addr.clone(), what))
        })
    }

    /// Returns the next line without its line end; `None` once the agent has closed the stream. A last line without a
    /// line end was cut off and is left out. Cancelling this loses nothing.
    pub async fn next(&mut self) -> Result<Option<String>, Error> {
        loop {
            match self.codec.decode(&mut self.buffer) {
                Ok(Some(line)) => return Ok(Some(line)),
                Ok(None) => {}
                Err(LinesCodecError::MaxLineLengthExceeded) => {
                    let max = MAX_LINE >> 10;
                    let what = format!("sent a line of more than {max} KiB: is it a tracer agent?");
                    return Err(Error::Answer(self.addr.clone(), what));
                }
                Err(LinesCodecError::Io(_)) => {
                    // The codec has taken the whole line off the stream.
                    tracing::warn!("the agent at {} sent a line that is not UTF-8", self.addr);
                    continue;
                }
            }
            match self.body.frame().await {
                None => return Ok(None),
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        self.buffer.extend_from_slice(&data);
                    }
                }
                Some(Err(e)) => {
                    let what = format!("broke off the stream: {e}");
                    return Err(Error::Answer(self.addr.clone(), what));
                }
            }
        }
    }
}

/// Splits the stream of events into lines, wherever its chunks end.
pub(crate) fn line_codec() -> LinesCodec {
    LinesCodec::new_with_max_length(MAX_LINE)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, UnixListener};

    use super::*;

    #[test]
    fn agent_addresses_are_parsed_and_validated() {
        assert_eq!(AgentAddr::default().to_string(), "unix:/run/tracer.sock");
        for good in [
            "unix:/a",
            "http://node:9774",
            "http://[::1]:1",
            "http://10.0.0.1:80",
        ] {
            let addr: AgentAddr = good.parse().unwrap();
            assert_eq!(addr.to_string(), good);
        }
        assert!("http://node:1/".parse::<AgentAddr>().is_ok());
        for bad in [
            "",
            "/run/tracer.sock",
            "unix:",
            "unix:a",
            "node:9774",
            "http://node",
            "http://:9774",
            "https://node:1",
            "http://u@node:1",
            "http://node:1/api",
            "http://node:1/?a",
        ] {
            assert!(bad.parse::<AgentAddr>().is_err(), "{bad}");
        }
    }

    /// Answers every connection with the same bytes.
    async fn server(answer: &'static str) -> AgentAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 1024];
                let n = stream.read(&mut request).await.unwrap();
                let request = String::from_utf8_lossy(&request[..n]).to_lowercase();
                assert!(request.contains("\r\nhost: 127.0.0.1:"), "{request}");
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
        });
        format!("http://127.0.0.1:{port}").parse().unwrap()
    }

    async fn json(answer: &'static str) -> Result<Vec<u32>, String> {
        let client = Client::new(server(answer).await);
        client.get_json("/x").await.map_err(|e| e.to_string())
    }

    #[tokio::test]
    async fn json_is_read_and_bad_responses_are_explained() {
        let ok = "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n[1,2]";
        assert_eq!(json(ok).await, Ok(vec![1, 2]));
        let cut = "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n[1,2]";
        assert!(json(cut).await.unwrap_err().contains("broke off"));
        let other = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";
        assert!(json(other).await.unwrap_err().contains("version"));
        let missing = "HTTP/1.1 404 Not Found\r\ncontent-length: 7\r\n\r\n\u{1b}[0mno\n";
        let error = json(missing).await.unwrap_err();
        assert!(
            error.ends_with("answers /x with 404 Not Found: \\u{1b}[0mno"),
            "{error}"
        );
        let smtp = json("220 mail ready\r\n").await.unwrap_err();
        assert!(smtp.contains("does not speak HTTP"), "{smtp}");
    }

    #[tokio::test]
    async fn streams_end_with_the_agent() {
        let answer = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n\
                      3\r\n{}\n\r\n4\r\n[1]\n\r\n2\r\n{\"\r\n0\r\n\r\n";
        let client = Client::new(server(answer).await);
        let mut lines = client.stream_lines("/x").await.unwrap();
        assert_eq!(lines.next().await.unwrap().as_deref(), Some("{}"));
        assert_eq!(lines.next().await.unwrap().as_deref(), Some("[1]"));
        assert_eq!(lines.next().await.unwrap(), None);
    }

    /// What is wrong with a stream, after its first line.
    async fn stream_error(answer: &'static str) -> String {
        let client = Client::new(server(answer).await);
        let mut lines = client.stream_lines("/x").await.unwrap();
        assert_eq!(lines.next().await.unwrap().as_deref(), Some("{}"));
        lines.next().await.unwrap_err().to_string()
    }

    #[tokio::test]
    async fn lines_have_a_limit() {
        let mut answer = "HTTP/1.1 200 OK\r\n\r\n{}\r\n".to_owned();
        answer.extend(std::iter::repeat_n('x', MAX_LINE + 1));
        let error = stream_error(answer.leak()).await;
        assert!(error.contains("more than 64 KiB"), "{error}");
    }

    #[tokio::test]
    async fn missing_or_closed_socket_reports_that_no_agent_listens() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.sock");
        let client = Client::new(AgentAddr::Unix(path.clone()));
        let error = client.get_json::<()>("/x").await.unwrap_err();
        assert!(error.nobody_listens());
        assert!(error.to_string().contains(": no such socket; start one"));

        drop(UnixListener::bind(&path).unwrap());
        let error = client.get_json::<()>("/x").await.unwrap_err();
        assert!(error.nobody_listens());
        assert!(error.to_string().contains(": connection refused; start"));
    }
}
