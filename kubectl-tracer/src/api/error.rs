//! Why a request to the API server has failed.

use std::{error::Error, fmt, time::Duration};

use serde::Deserialize;

/// Longest message of another program that is shown.
const MESSAGE: usize = 300;

#[derive(Clone, Debug)]
pub enum ApiError {
    /// 401, or no credentials. The text is a whole sentence with the next step.
    Unauthorized(String),
    /// No answer over HTTP. `server` names the server and the context.
    Unreachable { server: String, cause: String },
    /// 403 of the API server.
    Forbidden(String),
    /// 404.
    NotFound(String),
    /// 429, with the pause that the server asks for.
    Throttled(Duration),
    /// An error page of a gateway or a firewall before the API server.
    Gateway(String),
    /// Any other failure.
    Failed(String),
}

impl ApiError {
    /// From an HTTP status and its body, which is a `Status` unless a proxy has written it.
    pub(super) fn of_status(code: u16, body: &[u8]) -> Self {
        #[derive(Deserialize)]
        struct Status {
            message: String,
        }
        let status = serde_json::from_slice::<Status>(body).map(|of| one_line(&of.message));
        let page = || {
            one_line(&format!(
                "HTTP status {code} {}",
                String::from_utf8_lossy(body)
            ))
        };
        match (code, status) {
            (403, Ok(message)) => Self::Forbidden(message),
            (404, status) => Self::NotFound(status.unwrap_or_else(|_| page())),
            (_, Ok(message)) => Self::Failed(message),
            (_, Err(_)) => Self::Gateway(page()),
        }
    }

    /// A 401 of this server.
    pub(super) fn unauthorized(server: &str) -> Self {
        Self::Unauthorized(format!(
            "{server} does not accept your credentials, which may have expired: log in again, and check \
             with `kubectl auth whoami`"
        ))
    }

    /// True if every other request would fail too. The error then needs no context.
    pub fn is_general(&self) -> bool {
        matches!(self, Self::Unauthorized(_) | Self::Unreachable { .. })
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Unreachable { server, cause } => {
                write!(
                    f,
                    "cannot reach {server} ({cause}): check your network, or choose another cluster with --context"
                )
            }
            Self::Forbidden(message) => write!(
                f,
                "{message}; ask the cluster's administrator for this right"
            ),
            Self::Gateway(page) => write!(f, "a gateway before the API server answered: {page}"),
            Self::Throttled(_) => {
                f.write_str("the API server has too many requests (429); try again later")
            }
            Self::Unauthorized(message) | Self::NotFound(message) | Self::Failed(message) => {
                f.write_str(message)
            }
        }
    }
}

impl Error for ApiError {}

/// The innermost error, which has the facts.
pub(super) fn root_cause(mut error: &dyn Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    one_line(&error.to_string())
}

/// Shortens a message to one line of ASCII. The URL of a kubelet loses its path, so that the reason after it fits.
pub fn one_line(message: &str) -> String {
    let mut message = message.to_owned();
    if let Some(start) = message.find("/exec/") {
        let length = message[start..]
            .find(['"', ' '])
            .unwrap_or(message.len() - start);
        message.replace_range(start..start + length, "");
    }
    let visible = |c: char| if c.is_ascii_graphic() { c } else { ' ' };
    message.trim().chars().take(MESSAGE).map(visible).collect()
}
