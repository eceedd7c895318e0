//! Commands in pods.

use std::{future, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use http_body_util::Full;
use hyper::{Request, Response, body::Incoming};
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{Message, handshake::derive_accept_key, protocol::Role},
};

use super::Shared;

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
    let accept = derive_accept_key(request.headers()["sec-websocket-key"].as_bytes());
    tokio::spawn(async move {
        let ended = play(&state, request, reply).await;
        state.lock().unwrap().running -= 1;
        if let Some(last) = ended {
            last.await;
        }
    });
    let headers = [
        ("connection", "Upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-protocol", "v5.channel.k8s.io"),
    ];
    let response = headers
        .iter()
        .fold(Response::builder().status(101), |all, (name, value)| {
            all.header(*name, *value)
        });
    response
        .header("sec-websocket-accept", accept)
        .body(Full::default())
        .unwrap()
}

/// Returns what sends the status, so that the command has ended before the client learns it.
async fn play(
    state: &Shared,
    request: Request<Incoming>,
    reply: Reply,
) -> Option<impl Future<Output = ()> + use<>> {
    let stream = TokioIo::new(hyper::upgrade::on(request).await.ok()?);
    let (mut sender, mut receiver) = WebSocketStream::from_raw_socket(stream, Role::Server, None)
        .await
        .split();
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
            let input = receiver.next().await?.ok()?.into_data();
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
        // Closing with unread input would reset the connection.
        while let Some(Ok(_)) = receiver.next().await {}
    })
}
