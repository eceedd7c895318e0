//! Commands in pods.

use std::{future, pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{Sink, SinkExt as _, Stream, StreamExt as _};
use http_body_util::Full;
use hyper::{Request, Response, body::Incoming};
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Message,
        handshake::derive_accept_key,
        protocol::{CloseFrame, Role, frame::coding::CloseCode},
    },
};

use super::{Shared, spdy};

type Sender = Pin<Box<dyn Sink<Message, Error = ()> + Send>>;
type Receiver = Pin<Box<dyn Stream<Item = Message> + Send>>;

#[derive(Clone, Debug)]
pub struct Exec {
    pub pod: String,
    /// Without `tracer`.
    pub arguments: Vec<String>,
    pub has_terminal: bool,
    pub has_stdin: bool,
}

#[derive(Clone)]
pub struct Reply {
    /// Between stderr and stdout.
    pub delay: Duration,
    pub stdout: String,
    pub stderr: String,
    pub end: End,
}

#[derive(Clone)]
pub enum End {
    Code(i32),
    /// The API server reports this error.
    Error(&'static str),
    /// It runs until the client leaves or sends Ctrl-C.
    Never,
    /// The same, and it answers each line of its input.
    Answers(Arc<dyn Fn(&str) -> String + Send + Sync>),
}

impl Reply {
    pub fn new(stdout: impl Into<String>, end: End) -> Self {
        Self {
            delay: Duration::ZERO,
            stdout: stdout.into(),
            stderr: String::new(),
            end,
        }
    }
}

pub(super) fn start(
    state: Shared,
    pod: &str,
    query: &[(&str, String)],
    request: Request<Incoming>,
) -> Response<Full<Bytes>> {
    let values = |name| {
        query
            .iter()
            .filter(move |(key, _)| *key == name)
            .map(|(_, value)| value.clone())
    };
    let mut words = values("command");
    assert_eq!(
        (words.next(), values("container").next()),
        (Some("tracer".into()), Some("tracer".into()))
    );
    let (has_terminal, has_stdin) = (values("tty").count() > 0, values("stdin").count() > 0);
    let exec = Exec {
        pod: pod.to_owned(),
        arguments: words.collect(),
        has_terminal,
        has_stdin,
    };
    let reply = {
        let mut state = state.lock().unwrap();
        state.running += 1;
        state.most_running = state.most_running.max(state.running);
        let reply = (state.agents)(&exec);
        state.execs.push(exec);
        reply
    };
    let response = Response::builder()
        .status(101)
        .header("connection", "Upgrade");
    let response = match request.headers().get("sec-websocket-key") {
        Some(key) => response
            .header("upgrade", "websocket")
            .header("sec-websocket-protocol", "v5.channel.k8s.io")
            .header("sec-websocket-accept", derive_accept_key(key.as_bytes())),
        None => response
            .header("upgrade", "SPDY/3.1")
            .header("x-stream-protocol-version", "v4.channel.k8s.io"),
    };
    tokio::spawn(async move {
        let ended = play(&state, request, has_stdin, reply).await;
        state.lock().unwrap().running -= 1;
        if let Some(last) = ended {
            last.await;
        }
    });
    response.body(Full::default()).unwrap()
}

async fn upgrade(request: Request<Incoming>, has_stdin: bool) -> Option<(Sender, Receiver)> {
    let is_websocket = request.headers()["upgrade"] == "websocket";
    let stream = TokioIo::new(hyper::upgrade::on(request).await.ok()?);
    if !is_websocket {
        let (sender, receiver) = spdy::accept(stream, has_stdin).await?;
        return Some((
            Box::pin(sender.sink_map_err(drop)),
            Box::pin(receiver.fuse()),
        ));
    }
    let (sender, receiver) = WebSocketStream::from_raw_socket(stream, Role::Server, None)
        .await
        .split();
    let receiver = receiver.scan((), |(), message| future::ready(message.ok()));
    Some((Box::pin(sender.sink_map_err(drop)), Box::pin(receiver)))
}

/// Returns what sends the status, so that the command has ended before the client learns it.
async fn play(
    state: &Shared,
    request: Request<Incoming>,
    has_stdin: bool,
    reply: Reply,
) -> Option<impl Future<Output = ()> + use<>> {
    let (mut sender, mut receiver) = upgrade(request, has_stdin).await?;
    let message = |channel: u8, bytes: &[u8]| Message::binary([&[channel], bytes].concat());
    let (requests, mut pending) = mpsc::unbounded_channel::<Bytes>();
    let output = async {
        sender.send(message(1, b"")).await.ok()?;
        for (delay, channel, text) in [
            (Duration::ZERO, 2, &reply.stderr),
            (reply.delay, 1, &reply.stdout),
        ] {
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            for chunk in text.as_bytes().chunks(32 << 10) {
                sender.send(message(channel, chunk)).await.ok()?;
            }
        }
        match reply.end {
            End::Never => future::pending().await,
            End::Answers(answer) => loop {
                let request = pending.recv().await?;
                if let Some(line) = str::from_utf8(&request).ok().filter(|line| *line != "\n") {
                    sender
                        .send(message(1, answer(line).as_bytes()))
                        .await
                        .ok()?;
                }
            },
            end => Some(end),
        }
    };
    let input = async {
        loop {
            let input = receiver.next().await?.into_data();
            state.lock().unwrap().input.push(input.clone());
            if input[..] == [0, 3] {
                return Some(End::Code(130));
            }
            if input.first() == Some(&0) {
                requests.send(input.slice(1..)).ok()?;
            }
        }
    };
    let status = match tokio::select! { end = output => end?, end = input => end? } {
        End::Code(0) => json!({"status": "Success"}),
        End::Code(code) => json!({
            "status": "Failure", "reason": "NonZeroExitCode", "message": "command terminated with non-zero exit code",
            "details": {"causes": [{"reason": "ExitCode", "message": code.to_string()}]},
        }),
        End::Error(message) => {
            json!({"status": "Failure", "reason": "InternalError", "message": message})
        }
        End::Never | End::Answers(_) => return None,
    };
    Some(async move {
        // The client may have left.
        let _ = sender.send(message(3, status.to_string().as_bytes())).await;
        let normal = CloseFrame {
            code: CloseCode::Normal,
            reason: "".into(),
        };
        let _ = sender.send(Message::Close(Some(normal))).await;
        // Closing with unread input would reset the connection.
        while receiver.next().await.is_some() {}
    })
}
