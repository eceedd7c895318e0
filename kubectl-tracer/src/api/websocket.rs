//! Runs tracer in a pod, over a WebSocket. The first byte of each message is its channel (`v5.channel.k8s.io`).
//!
//! kube's `exec` hides the `Retry-After` of a 429, and takes 128 KiB for each connection.

use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use hyper::{Request, StatusCode, header, upgrade::Upgraded};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Message,
        handshake::client::generate_key,
        protocol::{Role, WebSocketConfig},
    },
};

use super::{
    direct::Direct,
    error::{ApiError, root_cause},
    paths::{Resource, with_query},
    remote::{CONTAINER, Event, Input, PodName},
};

const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const STATUS: u8 = 3;
const RESIZE: u8 = 4;

/// A kubelet sends up to 32 KiB at a time.
const MAX_MESSAGE: usize = 1 << 20;

/// A running command.
pub(super) struct Socket(WebSocketStream<TokioIo<Upgraded>>);

impl Socket {
    /// Starts `tracer ARGUMENTS`. It does not try again after a 429.
    pub async fn start(
        direct: &Direct,
        pod: &PodName,
        arguments: &[String],
        input: Input,
    ) -> Result<Self, ApiError> {
        let mut query = vec![("container", CONTAINER), ("stdout", "true")];
        query.push((
            if input == Input::Terminal {
                "tty"
            } else {
                "stderr"
            },
            "true",
        ));
        query.extend((input != Input::None).then_some(("stdin", "true")));
        query.push(("command", "tracer"));
        query.extend(arguments.iter().map(|word| ("command", word.as_str())));
        let path = Resource::PODS.one(Some(&pod.namespace), &pod.name) + "/exec";
        let request = Request::get(with_query(&path, &query))
            .header(header::CONNECTION, "Upgrade")
            .header(header::UPGRADE, "websocket")
            .header(header::SEC_WEBSOCKET_VERSION, "13")
            .header(header::SEC_WEBSOCKET_KEY, generate_key())
            .header(
                header::SEC_WEBSOCKET_PROTOCOL,
                "v5.channel.k8s.io, v4.channel.k8s.io",
            )
            .body(Vec::new());
        let response = direct
            .send(&request.map_err(|error| ApiError::Failed(error.to_string()))?)
            .await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Err(ApiError::Gateway("it does not allow WebSockets".into()));
        }
        let stream = hyper::upgrade::on(response)
            .await
            .map_err(|error| broken(&error))?;
        let config = WebSocketConfig::default()
            .read_buffer_size(8 << 10)
            .max_frame_size(Some(MAX_MESSAGE))
            .max_message_size(Some(MAX_MESSAGE));
        Ok(Self(
            WebSocketStream::from_raw_socket(TokioIo::new(stream), Role::Client, Some(config))
                .await,
        ))
    }

    /// The next output, or the end. It can be cancelled without losing any.
    pub async fn next(&mut self) -> Result<Event, ApiError> {
        loop {
            let message = match self.0.next().await {
                Some(Ok(Message::Binary(message))) if message.len() > 1 => message,
                Some(Ok(Message::Close(_))) | None => {
                    return Err(ApiError::Failed(
                        "the connection was closed before tracer had ended".into(),
                    ));
                }
                Some(Ok(_)) => continue,
                Some(Err(error)) => return Err(broken(&error)),
            };
            match message[0] {
                STDOUT => return Ok(Event::Stdout(message.slice(1..))),
                STDERR => return Ok(Event::Stderr(message.slice(1..))),
                STATUS => return exit_code(&message[1..]).map(Event::Exit),
                _ => {}
            }
        }
    }

    pub async fn write(&mut self, bytes: &[u8]) {
        self.send(Message::binary([&[STDIN], bytes].concat())).await;
    }

    pub async fn resize(&mut self, (width, height): (u16, u16)) {
        let size = json!({"Width": width, "Height": height}).to_string();
        self.send(Message::binary([&[RESIZE], size.as_bytes()].concat()))
            .await;
    }

    /// Keeps load balancers from closing a quiet connection.
    pub async fn ping(&mut self) {
        self.send(Message::Ping(Bytes::new())).await;
    }

    async fn send(&mut self, message: Message) {
        // If the connection has ended, `next` returns the exit code or the error.
        let _ = self.0.send(message).await;
    }
}

fn broken(error: &dyn std::error::Error) -> ApiError {
    ApiError::Failed(format!("the connection broke: {}", root_cause(error)))
}

/// Reads the `Status` that ends a command. It also reports that the API server could not reach the kubelet.
fn exit_code(message: &[u8]) -> Result<i32, ApiError> {
    let status: Value = serde_json::from_slice(message).unwrap_or_default();
    if status["status"] == "Success" {
        return Ok(0);
    }
    let mut causes = status["details"]["causes"].as_array().into_iter().flatten();
    let code = causes.find(|cause| cause["reason"] == "ExitCode");
    let code = code.and_then(|cause| cause["message"].as_str()?.parse().ok());
    code.ok_or_else(|| ApiError::of_status(500, message))
}
