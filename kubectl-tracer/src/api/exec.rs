//! Runs tracer in a pod: over a WebSocket, else with `kubectl exec`, which also speaks the older SPDY.

use std::cell::Cell;

pub use super::remote::{CONTAINER, Event, Input, PodName};
use super::{Api, ApiError, ThroughKubectl, kubectl::Process, one_line, websocket::Socket};

/// Most of stderr that [`Session::output`] keeps.
const MAX_STDERR: usize = 4096;

/// What a command has printed.
pub struct Output {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

/// A running command.
pub struct Session(Transport);

enum Transport {
    Socket(Box<Socket>),
    Kubectl(Box<Process>),
}

impl Session {
    /// Starts `tracer ARGUMENTS`. It does not try again after a 429. Through kubectl, a refusal comes from [`Self::next`].
    pub async fn start(
        api: &Api,
        pod: &PodName,
        arguments: &[String],
        input: Input,
    ) -> Result<Self, ApiError> {
        if let Some(direct) = api.direct_for(ThroughKubectl::Commands) {
            let error = match Socket::start(direct, pod, arguments, input).await {
                Ok(socket) => {
                    api.has_websockets.set(true);
                    return Ok(Self(Transport::Socket(Box::new(socket))));
                }
                Err(error) => error,
            };
            let what = if direct.may_be_at_fault(&error) {
                ThroughKubectl::Everything
            } else if Box::pin(api.may_be_only_for_websockets(&error, pod)).await {
                ThroughKubectl::Commands
            } else {
                return Err(error);
            };
            if !api.switch(what, &error) {
                return Err(error);
            }
        }
        let process = api.kubectl()?.exec(pod, arguments, input, api.name())?;
        Ok(Self(Transport::Kubectl(Box::new(process))))
    }

    /// True if kubectl runs it. With [`Input::Terminal`], kubectl then uses the user's terminal itself.
    pub fn is_through_kubectl(&self) -> bool {
        matches!(self.0, Transport::Kubectl(_))
    }

    /// The next output, or the end. It can be cancelled without losing any.
    pub async fn next(&mut self) -> Result<Event, ApiError> {
        match &mut self.0 {
            Transport::Socket(socket) => socket.next().await,
            Transport::Kubectl(process) => process.next().await,
        }
    }

    /// Reads to the end. `None` if stdout has more than `limit` bytes. `has_begun` is set at its first byte.
    pub async fn output(
        mut self,
        limit: usize,
        has_begun: &Cell<bool>,
    ) -> Result<Option<Output>, ApiError> {
        let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
        loop {
            match self.next().await? {
                Event::Stdout(bytes) if stdout.len() + bytes.len() > limit => return Ok(None),
                Event::Stdout(bytes) => {
                    has_begun.set(true);
                    stdout.extend_from_slice(&bytes);
                }
                Event::Stderr(bytes) => {
                    has_begun.set(has_begun.get() || !bytes.is_empty());
                    stderr.extend(bytes.iter().take(MAX_STDERR - stderr.len()));
                }
                Event::Exit(code) => {
                    let (stdout, stderr) = (text(stdout), text(stderr));
                    return Ok(Some(Output {
                        code,
                        stdout,
                        stderr,
                    }));
                }
            }
        }
    }

    pub async fn write(&mut self, bytes: &[u8]) {
        match &mut self.0 {
            Transport::Socket(socket) => socket.write(bytes).await,
            Transport::Kubectl(process) => process.write(bytes).await,
        }
    }

    pub async fn resize(&mut self, size: (u16, u16)) {
        if let Transport::Socket(socket) = &mut self.0 {
            socket.resize(size).await;
        }
    }

    /// Keeps load balancers from closing a quiet connection. kubectl sends its own pings.
    pub async fn ping(&mut self) {
        if let Transport::Socket(socket) = &mut self.0 {
            socket.ping().await;
        }
    }
}

impl Api {
    /// True if the same command may start over SPDY. That is a POST, so it needs the verb `create` instead of `get`.
    async fn may_be_only_for_websockets(&self, error: &ApiError, pod: &PodName) -> bool {
        let may_create = async || self.may_exec(&pod.namespace, "create").await == Some(true);
        match error {
            _ if self.has_websockets.get() => false,
            ApiError::Gateway(_) => true,
            // "Upgrade request required": a gateway has removed the header.
            ApiError::Failed(message) => message.to_ascii_lowercase().contains("upgrade"),
            ApiError::Forbidden(_) => *self.may_create_exec.get_or_init(may_create).await,
            _ => false,
        }
    }

    /// Runs `tracer ARGUMENTS`, for a command with little output.
    pub async fn run(
        &self,
        pod: &PodName,
        arguments: &[String],
        limit: usize,
    ) -> Result<Output, ApiError> {
        let run = async || {
            Session::start(self, pod, arguments, Input::None)
                .await?
                .output(limit, &Cell::default())
                .await
        };
        self.patiently(run)
            .await?
            .ok_or_else(|| ApiError::Failed("the agent's answer is too large".into()))
    }
}

impl Output {
    /// The line of stderr that best explains a failure.
    pub fn error(&self) -> String {
        let mut lines = self.stderr.lines().filter(|line| !line.trim().is_empty());
        let error = lines
            .clone()
            .rfind(|line| line.starts_with("error") || line.starts_with("Error"));
        error.or(lines.next_back()).map_or_else(
            || format!("tracer ended with exit code {}", self.code),
            one_line,
        )
    }
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes)
        .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
}
