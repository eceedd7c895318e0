//! Reads the errors that kubectl prints.

use std::{io, time::Duration};

use crate::api::error::{ApiError, one_line};

/// How kubectl's errors begin.
const STARTS: [&str; 5] = [
    "error: ",
    "Error from server",
    "Error in configuration",
    "Unable to connect to the server",
    "The connection to the server",
];

pub(super) fn cannot_run(error: &io::Error) -> ApiError {
    ApiError::Failed(format!("cannot run kubectl: {error}"))
}

pub(super) fn is_error(line: &str) -> bool {
    STARTS.iter().any(|start| line.starts_with(start))
}

/// True for a line of kubectl's log, such as `E0131 12:00:00.000000 …`.
pub(super) fn is_log(line: &str) -> bool {
    matches!(line.as_bytes(), [b'I' | b'W' | b'E', a, b, c, d, b' ', ..] if [a, b, c, d].into_iter().all(u8::is_ascii_digit))
}

/// `server` names the server and the context.
pub(super) fn read(stderr: &str, server: &str) -> ApiError {
    let lines: Vec<&str> = stderr.lines().filter(|line| !is_log(line)).collect();
    let start = lines.iter().rposition(|line| is_error(line)).unwrap_or(0);
    let text = lines[start..].join(" ");
    let text = text.trim_start_matches("error: ");
    // An exec that the API server refuses.
    let refusal = text.strip_prefix("unable to upgrade connection: ");
    let (reason, message) = match (text.strip_prefix("Error from server"), refusal) {
        (Some(rest), _) => rest.split_once(": ").unwrap_or(("", rest)),
        (_, Some(message)) => ("", message),
        _ if text.starts_with("You must be logged in") => return ApiError::unauthorized(server),
        _ if text.starts_with("Internal error") => ("", text),
        _ => {
            let cause = text.trim_start_matches("Unable to connect to the server: ");
            return ApiError::Unreachable {
                server: server.to_owned(),
                cause: format!("kubectl: {}", one_line(cause)),
            };
        }
    };
    match reason.trim() {
        "(Forbidden)" => ApiError::Forbidden(one_line(message)),
        "(NotFound)" => ApiError::NotFound(one_line(message)),
        "(TooManyRequests)" => ApiError::Throttled(Duration::from_secs(1)),
        _ => ApiError::Failed(one_line(message)),
    }
}
