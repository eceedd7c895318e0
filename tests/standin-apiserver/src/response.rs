//! Responses: complete, compressed, or cut off.

use std::{
    io::{self, Write as _},
    time::Duration,
};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use futures_util::{Stream, StreamExt as _, stream};
use http_body_util::{BodyExt as _, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::{Response, body::Frame, header::HeaderValue};
use serde_json::{Value, json};

/// A real server compresses answers above this size (apiserver/pkg/endpoints/handlers/responsewriters/writers.go).
const COMPRESS_ABOVE: usize = 128 * 1024;
const GZIP_LEVEL: u32 = 4;

pub type Body = UnsyncBoxBody<Bytes, io::Error>;

pub fn text(code: u16, body: String) -> Response<Bytes> {
    let kind = if body.starts_with('{') {
        "application/json"
    } else {
        "text/html"
    };
    let mut response = Response::builder()
        .status(code)
        .header("content-type", kind);
    if code == 429 {
        response = response.header("retry-after", 0);
    }
    response.body(body.into()).expect("the status is valid")
}

pub fn object(object: &Value) -> Response<Bytes> {
    text(200, object.to_string())
}

pub fn failure(code: u16, message: &str) -> Response<Bytes> {
    text(code, status(code, message).to_string())
}

/// The API's object for a failure.
pub fn status(code: u16, message: &str) -> Value {
    let reason = match code {
        400 => "BadRequest",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "NotFound",
        409 => "AlreadyExists",
        410 => "Expired",
        429 => "TooManyRequests",
        _ => "InternalError",
    };
    json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code, "reason": reason, "message": message})
}

/// Compresses a large body.
pub fn compress(response: &mut Response<Bytes>) -> io::Result<()> {
    if response.body().len() > COMPRESS_ABOVE {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::new(GZIP_LEVEL));
        gzip.write_all(response.body())?;
        *response.body_mut() = gzip.finish()?.into();
        response
            .headers_mut()
            .insert("content-encoding", HeaderValue::from_static("gzip"));
    }
    Ok(())
}

pub fn complete(response: Response<Bytes>) -> Response<Body> {
    response.map(|body| Full::new(body).map_err(io::Error::other).boxed_unsync())
}

/// Announces the whole body, and sends half of it.
pub fn half(mut response: Response<Bytes>) -> Response<Body> {
    let length = response.body().len();
    response
        .headers_mut()
        .insert("content-length", length.into());
    response.map(|body| cut_off(stream::iter([body.slice(..length / 2)])))
}

/// Sends these chunks, and then closes the connection without ending the body.
pub fn cut_off(chunks: impl Stream<Item = Bytes> + Send + 'static) -> Body {
    let hang_up = stream::once(async {
        // hyper writes its buffer only while the body is pending, and discards it on an error.
        tokio::time::sleep(Duration::from_millis(10)).await;
        Err(io::Error::other("cut off"))
    });
    StreamBody::new(chunks.map(Frame::data).map(Ok).chain(hang_up)).boxed_unsync()
}
