//! A request, and the parts of its URL.

use std::{borrow::Cow, io, str::FromStr};

use http_body_util::BodyExt as _;
use hyper::{HeaderMap, Method, Request, Uri, body::Incoming};
use percent_encoding::percent_decode_str;
use serde_json::Value;

/// A request that has arrived.
#[derive(Clone, Debug)]
pub struct Seen {
    /// Such as `GET /api/v1/pods?labelSelector=a=b`, without escapes.
    pub line: String,
    /// All its headers.
    pub headers: HeaderMap,
    /// True if the client has sent a certificate.
    pub has_certificate: bool,
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    /// `Null` unless it is JSON.
    pub(crate) body: Value,
}

impl Seen {
    pub(crate) async fn read(
        request: Request<Incoming>,
        has_certificate: bool,
    ) -> io::Result<Self> {
        let (head, body) = request.into_parts();
        let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
        Ok(Self {
            line: format!("{} {}", head.method, decode(&head.uri.to_string())),
            headers: head.headers,
            has_certificate,
            method: head.method,
            uri: head.uri,
            body: serde_json::from_slice(&body).unwrap_or_default(),
        })
    }

    /// The namespace, and the rest of the path after the API's version, such as `["pods", "cart", "log"]`.
    pub(crate) fn resource(&self) -> (Option<&str>, Vec<&str>) {
        let (_, path) = self.uri.path().split_once("/v1/").unwrap_or_default();
        let parts: Vec<&str> = path.split('/').collect();
        match &parts[..] {
            ["namespaces", namespace, rest @ ..] if !rest.is_empty() => {
                (Some(*namespace), rest.to_vec())
            }
            _ => (None, parts),
        }
    }

    /// All values of a query parameter.
    pub(crate) fn values(&self, name: &str) -> impl Iterator<Item = String> {
        let pairs = self.uri.query().unwrap_or_default().split('&');
        pairs.filter_map(move |pair| {
            Some(decode(pair.strip_prefix(name)?.strip_prefix('=')?).into_owned())
        })
    }

    /// The first value of a query parameter that is not empty.
    pub(crate) fn value<T: FromStr>(&self, name: &str) -> Option<T> {
        self.values(name)
            .find(|value| !value.is_empty())?
            .parse()
            .ok()
    }
}

fn decode(text: &str) -> Cow<'_, str> {
    percent_decode_str(text).decode_utf8_lossy()
}
