//! A running `kubectl exec`. Its stderr has the lines of the command, and then those of kubectl.

use std::mem;

use bytes::Bytes;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    process::{Child, ChildStdin},
    sync::OwnedSemaphorePermit,
};

use super::failure;
use crate::api::{error::ApiError, remote::Event};

/// Most bytes that are read at a time, and most of stderr that is held back.
const CHUNK: usize = 32 << 10;
/// kubectl's last line if the command has failed.
const EXIT: &str = "command terminated with exit code ";

/// Dropping it ends kubectl.
pub struct Process {
    child: Child,
    stdin: Option<ChildStdin>,
    server: String,
    /// The start of a line of stderr.
    partial: Vec<u8>,
    /// The lines from the first on that may be an error of kubectl. Only the end shows whose they are.
    held: String,
    /// The command's exit code, if kubectl has reported one.
    code: Option<i32>,
    _turn: OwnedSemaphorePermit,
}

impl Process {
    pub(super) fn new(mut child: Child, server: String, turn: OwnedSemaphorePermit) -> Self {
        Self {
            stdin: child.stdin.take(),
            child,
            server,
            partial: Vec::new(),
            held: String::new(),
            code: None,
            _turn: turn,
        }
    }

    /// The next output, or the end. It can be cancelled without losing any.
    pub async fn next(&mut self) -> Result<Event, ApiError> {
        loop {
            let Child { stdout, stderr, .. } = &mut self.child;
            let (is_stdout, bytes) = tokio::select! {
                Some(bytes) = read(stdout) => (true, bytes),
                Some(bytes) = read(stderr) => (false, bytes),
                else => return self.end().await,
            };
            if is_stdout {
                return Ok(Event::Stdout(bytes.into()));
            }
            let lines = self.lines_of_command(&bytes);
            if !lines.is_empty() {
                return Ok(Event::Stderr(lines.into()));
            }
        }
    }

    fn lines_of_command(&mut self, bytes: &[u8]) -> String {
        let mut lines = String::new();
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.partial.extend_from_slice(piece);
            if !piece.ends_with(b"\n") && self.partial.len() < CHUNK {
                break;
            }
            let whole = String::from_utf8_lossy(&mem::take(&mut self.partial)).into_owned();
            // The command's last line may have no end.
            let (line, code) = whole.split_once(EXIT).unwrap_or((&whole, ""));
            self.code = code.trim().parse().ok().or(self.code);
            if failure::is_log(line) {
                continue;
            }
            if self.held.is_empty() && !failure::is_error(line) {
                lines += line;
            } else {
                self.held += line;
            }
            if self.held.len() > CHUNK {
                lines += &mem::take(&mut self.held);
            }
        }
        lines
    }

    async fn end(&mut self) -> Result<Event, ApiError> {
        let status = self.child.wait().await;
        let status = status.map_err(|error| failure::cannot_run(&error))?;
        self.held += &String::from_utf8_lossy(&mem::take(&mut self.partial));
        match if status.success() { Some(0) } else { self.code } {
            None if self.held.is_empty() => {
                Err(ApiError::Failed(format!("kubectl has ended ({status})")))
            }
            None => Err(failure::read(&self.held, &self.server)),
            Some(code) if self.held.is_empty() => Ok(Event::Exit(code)),
            Some(_) => Ok(Event::Stderr(Bytes::from(mem::take(&mut self.held)))),
        }
    }

    pub async fn write(&mut self, bytes: &[u8]) {
        if let Some(stdin) = &mut self.stdin {
            // If kubectl has ended, `next` returns the exit code or the error.
            let _ = stdin.write_all(bytes).await;
        }
    }
}

/// `None` at the end, which also closes the pipe.
async fn read(pipe: &mut Option<impl AsyncRead + Unpin>) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(CHUNK);
    if let Ok(1..) = pipe.as_mut()?.read_buf(&mut bytes).await {
        return Some(bytes);
    }
    *pipe = None;
    None
}
