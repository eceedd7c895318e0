//! The plugin's own connections to the API server. They need one authentication for all requests, and no process.

use std::{
    cell::{Cell, RefCell},
    time::{Duration, Instant},
};

use anyhow::Result;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::{
    Request, Response, StatusCode,
    header::{self, HeaderValue},
};
use kube::{Client, Config, client::Body};

use super::{
    credentials,
    error::{ApiError, one_line, root_cause},
};
use crate::output::say;

/// Largest body of an answer.
const MAX_BYTES: usize = 256 << 20;
/// Longest pause after a 429.
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// Web firewalls refuse requests without these.
const HEADERS: [(header::HeaderName, &str); 2] = [
    (
        header::USER_AGENT,
        concat!("kubectl-tracer/", env!("CARGO_PKG_VERSION")),
    ),
    (header::ACCEPT, "application/json, */*"),
];

/// The kubeconfig has something that this client does not support, or that is wrong.
#[derive(Debug)]
pub(super) struct Unsupported(String);

impl std::fmt::Display for Unsupported {
    fn fmt(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        write!(f, "cannot use the kubeconfig ({}): correct it", self.0)
    }
}

impl std::error::Error for Unsupported {}

pub(super) struct Direct {
    /// With the credential helper, if there is one.
    config: Config,
    /// The server, for errors.
    name: String,
    /// The client, and how often it was replaced.
    client: RefCell<(Client, u32)>,
    /// True once the server has sent any answer.
    was_reached: Cell<bool>,
    /// True if the server has accepted the client's credentials. A 401 then means that they have expired since.
    was_accepted: Cell<bool>,
    renewal: tokio::sync::Mutex<()>,
    logs_requests: bool,
}

impl Direct {
    /// Gets the credentials. It sends no request.
    pub async fn new(mut config: Config, name: String, logs_requests: bool) -> Result<Self> {
        let headers = HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value)));
        config.headers.extend(headers);
        Ok(Self {
            name,
            client: RefCell::new((client(&config).await?, 0)),
            config,
            was_reached: Cell::new(false),
            was_accepted: Cell::new(false),
            renewal: tokio::sync::Mutex::default(),
            logs_requests,
        })
    }

    /// True if the error may come from a difference between this client and kubectl.
    pub fn may_be_at_fault(&self, error: &ApiError) -> bool {
        match error {
            // kubectl renews an OIDC token. A credential helper would only give it the same credentials.
            ApiError::Unauthorized(_) => self.config.auth_info.exec.is_none(),
            // kubectl supports more certificates and proxies. A silent server would only double the wait.
            ApiError::Unreachable { cause, .. } => {
                let is_silent = cause.contains("timed out") || cause.contains("deadline");
                !self.was_reached.get() && !is_silent
            }
            _ => false,
        }
    }

    /// Returns the body of the answer.
    pub async fn request(&self, request: &Request<Vec<u8>>) -> Result<Bytes, ApiError> {
        self.body(self.send(request).await?).await
    }

    /// Sends a request, and again with new credentials if they have expired. An HTTP status from 300 on is an error.
    pub async fn send(&self, request: &Request<Vec<u8>>) -> Result<Response<Body>, ApiError> {
        loop {
            let (client, generation) = self.client.borrow().clone();
            let started = Instant::now();
            let response = client.send(request.clone().map(Body::from)).await;
            let response = response.map_err(|error| self.unreachable(root_cause(&error)))?;
            self.was_reached.set(true);
            let status = response.status();
            if self.logs_requests {
                let path = request.uri().path();
                say(format!(
                    "{} {path} {status} in {} ms",
                    request.method(),
                    started.elapsed().as_millis()
                ));
            }
            if status == StatusCode::UNAUTHORIZED {
                self.renew(generation).await?;
                continue;
            }
            if generation == self.client.borrow().1 {
                self.was_accepted.set(true);
            }
            return match status.as_u16() {
                ..300 => Ok(response),
                429 => Err(ApiError::Throttled(retry_after(&response))),
                code => Err(ApiError::of_status(code, &self.body(response).await?)),
            };
        }
    }

    /// Runs the credential helper again, once for all requests that were refused with the same credentials.
    async fn renew(&self, refused: u32) -> Result<(), ApiError> {
        let _only_one = self.renewal.lock().await;
        if self.client.borrow().1 != refused {
            return Ok(());
        }
        if self.config.auth_info.exec.is_none() || !self.was_accepted.replace(false) {
            return Err(ApiError::unauthorized(&self.name));
        }
        let client = client(&self.config)
            .await
            .map_err(|error| ApiError::Unauthorized(error.to_string()))?;
        self.client.replace((client, refused + 1));
        Ok(())
    }

    async fn body(&self, response: Response<Body>) -> Result<Bytes, ApiError> {
        let body = Limited::new(response.into_body(), MAX_BYTES)
            .collect()
            .await;
        Ok(body
            .map_err(|error| self.unreachable(root_cause(&*error)))?
            .to_bytes())
    }

    fn unreachable(&self, cause: String) -> ApiError {
        let through = if self.config.proxy_url.is_some() {
            " through the proxy"
        } else {
            ""
        };
        let server = format!("{}{through}", self.name);
        ApiError::Unreachable { server, cause }
    }
}

async fn client(config: &Config) -> Result<Client> {
    let mut config = config.clone();
    credentials::resolve(&mut config.auth_info).await?;
    Client::try_from(config).map_err(|error| Unsupported(one_line(&error.to_string())).into())
}

fn retry_after(response: &Response<Body>) -> Duration {
    let seconds = response
        .headers()
        .get(header::RETRY_AFTER)
        .and_then(|value| value.to_str().ok()?.parse().ok());
    Duration::from_secs(seconds.unwrap_or(1)).clamp(Duration::from_millis(100), MAX_PAUSE)
}
