//! The client of the API server. It authenticates once for all requests.

pub mod config;
mod credentials;
mod error;
pub mod exec;
pub mod objects;
mod proxy;

use std::{
    cell::{Cell, RefCell},
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::{Method, Request, Response, StatusCode, header};
use kube::{Client, Config, client::Body};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;

pub use self::error::{ApiError, one_line};
use self::objects::List;
use crate::{args::Args, output::say};

/// Objects in one page of a list. Only one page is in memory as JSON.
const PAGE: usize = 500;
/// Largest body of an answer.
const MAX_BYTES: usize = 256 << 20;
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
/// How often a request is sent while the server answers 429.
const TRIES: usize = 6;
/// Longest pause after a 429.
const MAX_PAUSE: Duration = Duration::from_secs(10);
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

pub struct Api {
    /// With the credential helper, if there is one.
    config: Config,
    /// Such as `the API server https://10.0.0.1:6443 of context prod`.
    name: String,
    /// The client, and how often it was replaced.
    client: RefCell<(Client, u32)>,
    /// True if the server has accepted the client's credentials. A 401 then means that they have expired since.
    was_accepted: Cell<bool>,
    renewal: tokio::sync::Mutex<()>,
    timeout: Duration,
    logs_requests: bool,
}

impl Api {
    /// Reads the kubeconfig and gets the credentials. It sends no request.
    pub async fn connect(args: &Args) -> Result<Self> {
        let (config, context) = config::load(args)?;
        let url = &config.cluster_url;
        let host = url
            .authority()
            .and_then(|all| all.as_str().rsplit('@').next())
            .unwrap_or_default();
        let context = context
            .map(|name| format!(" of context {name}"))
            .unwrap_or_default();
        let timeout = args
            .duration("--request-timeout")
            .unwrap_or(REQUEST_TIMEOUT);
        Ok(Self {
            name: format!("the API server {host}{context}"),
            client: RefCell::new((client(&config).await?, 0)),
            config,
            was_accepted: Cell::new(false),
            renewal: tokio::sync::Mutex::default(),
            timeout: if timeout.is_zero() {
                Duration::MAX
            } else {
                timeout
            },
            logs_requests: args.value("--v").and_then(|level| level.parse::<u8>().ok()) >= Some(6),
        })
    }

    /// Names the server and the context.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The namespace of the context.
    pub fn namespace(&self) -> &str {
        &self.config.default_namespace
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ApiError> {
        let body = self.request(Method::GET, path, Vec::new()).await?;
        serde_json::from_slice(&body).map_err(|error| {
            ApiError::Failed(format!(
                "{} sent no Kubernetes object ({})",
                self.name,
                one_line(&error.to_string())
            ))
        })
    }

    /// All pages of a list.
    pub async fn list<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<Vec<T>, ApiError> {
        let (mut items, mut next, limit) = (Vec::new(), String::new(), PAGE.to_string());
        loop {
            let mut query = [query, &[("limit", &*limit), ("continue", &*next)]].concat();
            query.retain(|(_, value)| !value.is_empty());
            let page: List<T> = self.get(&with_query(path, &query)).await?;
            items.extend(page.items.unwrap_or_default());
            next = page.metadata.r#continue;
            if next.is_empty() {
                return Ok(items);
            }
        }
    }

    /// The start of a list, for lookups that must stay cheap.
    pub async fn first_page<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<Vec<T>, ApiError> {
        let path = with_query(path, &[query, &[("limit", &*PAGE.to_string())]].concat());
        Ok(self.get::<List<T>>(&path).await?.items.unwrap_or_default())
    }

    /// Returns the body of the answer.
    pub async fn request(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> Result<Bytes, ApiError> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::CONTENT_TYPE, "application/json");
        let request = request
            .body(body)
            .map_err(|error| ApiError::Failed(error.to_string()))?;
        self.patiently(async || self.body(self.send(&request).await?).await)
            .await
    }

    /// Applies `--request-timeout`, and tries again after a 429.
    pub async fn patiently<T>(
        &self,
        attempt: impl AsyncFn() -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let mut tries = 0;
        loop {
            tries += 1;
            match tokio::time::timeout(self.timeout, attempt()).await {
                Ok(Err(ApiError::Throttled(pause))) if tries < TRIES => {
                    tokio::time::sleep(pause).await;
                }
                Ok(result) => return result,
                Err(_) => {
                    let cause = format!(
                        "no answer within {}",
                        humantime::format_duration(self.timeout)
                    );
                    return Err(self.unreachable(cause));
                }
            }
        }
    }

    /// Sends a request, and again with new credentials if they have expired. An HTTP status from 300 on is an error.
    async fn send(&self, request: &Request<Vec<u8>>) -> Result<Response<Body>, ApiError> {
        loop {
            let (client, generation) = self.client.borrow().clone();
            let started = Instant::now();
            let response = client.send(request.clone().map(Body::from)).await;
            let response = response.map_err(|error| self.unreachable(error::root_cause(&error)))?;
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
            return Err(ApiError::Unauthorized(format!(
                "{} does not accept your credentials, which may have expired: log in again, and check \
                 with `kubectl auth whoami`",
                self.name
            )));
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
            .map_err(|error| self.unreachable(error::root_cause(&*error)))?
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
    Client::try_from(config).map_err(|error| {
        anyhow!(
            "cannot use the kubeconfig ({}): correct it",
            one_line(&error.to_string())
        )
    })
}

fn retry_after(response: &Response<Body>) -> Duration {
    let seconds = response
        .headers()
        .get(header::RETRY_AFTER)
        .and_then(|value| value.to_str().ok()?.parse().ok());
    Duration::from_secs(seconds.unwrap_or(1)).clamp(Duration::from_millis(100), MAX_PAUSE)
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

pub fn with_query(path: &str, query: &[(&str, &str)]) -> String {
    let pairs = query
        .iter()
        .map(|(key, value)| format!("{key}={}", escaped(value)));
    format!("{path}?{}", pairs.collect::<Vec<_>>().join("&"))
}

/// A type of object: the path of its API group, and its plural.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Resource(pub &'static str, pub &'static str);

impl Resource {
    pub const PODS: Self = Self("/api/v1", "pods");
    pub const NODES: Self = Self("/api/v1", "nodes");
    pub const NAMESPACES: Self = Self("/api/v1", "namespaces");
    pub const SERVICES: Self = Self("/api/v1", "services");
    pub const CONFIG_MAPS: Self = Self("/api/v1", "configmaps");
    pub const EVENTS: Self = Self("/api/v1", "events");
    pub const DAEMONSETS: Self = Self("/apis/apps/v1", "daemonsets");
    pub const REPLICA_SETS: Self = Self("/apis/apps/v1", "replicasets");
    pub const REVISIONS: Self = Self("/apis/apps/v1", "controllerrevisions");
    pub const NETWORK_POLICIES: Self = Self("/apis/networking.k8s.io/v1", "networkpolicies");
    pub const ENDPOINT_SLICES: Self = Self("/apis/discovery.k8s.io/v1", "endpointslices");

    /// The path of the list in one namespace, or in the whole cluster.
    pub fn all(self, namespace: Option<&str>) -> String {
        match namespace {
            Some(namespace) => format!("{}/namespaces/{}/{}", self.0, escaped(namespace), self.1),
            None => format!("{}/{}", self.0, self.1),
        }
    }

    /// The path of one object.
    pub fn one(self, namespace: Option<&str>, name: &str) -> String {
        format!("{}/{}", self.all(namespace), escaped(name))
    }
}
