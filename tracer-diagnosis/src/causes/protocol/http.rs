//! A server answers with an error status, or ends HTTP/2 calls with an error.

use tracer_common::protocol::error::Kind;
use tracer_model::flow::Side;

use super::ends::{Ends, Words};
use crate::cause_id::{CauseId, Trait};
use crate::causes::tense::say;

pub const STATUS: CauseId = CauseId::new("http-error").with(&[Trait::OnlyTheError]);
pub const HTTP2: CauseId = CauseId::new("http2-error").with(&[Trait::OnlyTheError]);

pub fn status(ends: &Ends) -> Words {
    let codes: Vec<String> = ends
        .counts
        .iter()
        .take(2)
        .map(|of| of.error.code.to_string())
        .collect();
    let meaning = match ends.main().code {
        503 if ends.errors.flow.via_proxy => {
            "A proxy gives this answer if it has no working endpoint, or its circuit breaker is open"
        }
        403 => "An allow list may lack the source address, or the caller may lack a permission",
        429 => "Clients with the same source address may share one rate limit",
        502 | 504 => "A proxy gives this answer when its own call fails",
        503 => "The server may be overloaded or not ready, or a proxy without a working backend",
        _ => "",
    };
    let proxy = if ends.errors.flow.via_proxy {
        "the mesh proxy for "
    } else {
        ""
    };
    Words {
        headline: say!(
            ends.case,
            "{proxy}{} [answers|answered] with HTTP {}",
            ends.server,
            codes.join(" and ")
        ),
        meaning: meaning.to_owned(),
        unknown: "which requests fail, and the text of the error: tracer reads only the status",
        log: Side::Server,
    }
}

pub fn http2(ends: &Ends) -> Words {
    let what = match ends.main().kind {
        Kind::GoAway => ends.case.tense(
            "ends HTTP/2 connections with GOAWAY",
            "ended HTTP/2 connections with GOAWAY",
        ),
        _ => ends
            .case
            .tense("resets HTTP/2 streams", "reset HTTP/2 streams"),
    };
    let meaning = match ends.main().code {
        7 => "The server has not processed these calls, as at its limit of concurrent streams",
        11 => "A gRPC server sends this if its client's keepalive pings are too frequent",
        _ => "",
    };
    Words {
        headline: format!("{} {what}{}", ends.server, ends.reason()),
        meaning: meaning.to_owned(),
        unknown: "which calls fail, and whether the client repeats them: tracer reads no HTTP/2 or gRPC status",
        log: Side::Server,
    }
}

pub fn cancelled(ends: &Ends) -> Words {
    Words {
        headline: say!(
            ends.case,
            "some HTTP/2 calls to {} [get|got] no answer in time",
            ends.server
        ),
        meaning: "The server answers other calls on the same connections".to_owned(),
        unknown: "which calls these are, and whether their deadline had passed",
        log: Side::Server,
    }
}
