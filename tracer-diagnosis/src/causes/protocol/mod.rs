//! Causes that the headers of a protocol show. The network has delivered these calls, so no other cause competes.

mod database;
mod ends;
mod http;
pub(super) mod mismatch;
mod tls;

use tracer_common::protocol::error::Kind;
use tracer_model::owner::workload_by_name;

use self::ends::{Ends, Words};
use crate::causes::prelude::*;
use crate::evidence::traffic::errors::Problem;

/// The ids of these causes.
pub const IDS: [CauseId; 9] = [
    http::STATUS,
    http::HTTP2,
    database::LOGIN,
    database::LIMIT,
    database::LEFT,
    tls::ALERT,
    tls::LEFT,
    mismatch::TLS_TO_PLAIN,
    mismatch::PLAIN_TO_TLS,
];

/// The cause of a symptom that has errors.
pub fn explain<'a>(symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let errors = symptom.errors.clone()?;
    let (main, flow) = (errors.main(), errors.flow);
    let (id, hop, words): (_, _, fn(&Ends) -> Words) = match errors.problem {
        Problem::ServerError | Problem::RateLimit | Problem::BadRequest => {
            (http::STATUS, Hop::ServerPod, http::status)
        }
        Problem::Http2 => (http::HTTP2, Hop::ServerPod, http::http2),
        Problem::Cancelled => (http::HTTP2, Hop::ServerPod, http::cancelled),
        Problem::Login | Problem::Unavailable => (database::LOGIN, Hop::ServerPod, database::login),
        Problem::Limit => (database::LIMIT, Hop::ServerPod, database::limit),
        Problem::LoginLeft => (database::LEFT, Hop::ClientPod, database::left),
        Problem::ClientAlert => (tls::ALERT, Hop::ServerPod, tls::client_alert),
        Problem::ServerAlert => (tls::ALERT, Hop::ServerPod, tls::server_alert),
        Problem::HandshakeLeft => (tls::LEFT, Hop::ServerPod, tls::left),
        Problem::TlsToPlain => (
            mismatch::TLS_TO_PLAIN,
            Hop::ServerPod,
            mismatch::tls_to_plain,
        ),
        Problem::PlainToTls => (
            mismatch::PLAIN_TO_TLS,
            Hop::ServerPod,
            mismatch::plain_to_tls,
        ),
    };
    let hop = if flow.via_proxy { Hop::ClientPod } else { hop };
    let is_inferred = match errors.problem {
        Problem::LoginLeft | Problem::HandshakeLeft => true,
        Problem::ClientAlert | Problem::ServerAlert => main.alert().is_none(),
        Problem::PlainToTls => (main.kind, main.code) != (Kind::PlainToTls, 0),
        _ => false,
    };
    // All pods of a workload have one fault.
    let server = flow.called().map_or_else(
        || Object::Name(workload_by_name(&flow.pod).unwrap_or(&flow.pod)),
        Object::Socket,
    );
    let service = errors.service.map(Object::Name);
    let answerer = if flow.via_proxy {
        Some(&*flow.pod)
    } else {
        errors.servers.first().copied()
    };
    let waits_for = answerer.filter(|_| {
        matches!(
            errors.problem,
            Problem::ServerError | Problem::Http2 | Problem::Cancelled
        )
    });
    // Only the errors of a server lead along a chain, so they stay apart from its refusals.
    let scope = match errors.problem {
        _ if flow.via_proxy => "proxy",
        Problem::RateLimit | Problem::BadRequest | Problem::ClientAlert => "client",
        _ => "",
    };
    // A look shows what the server is, and which source it sees.
    let lacks_facts = errors.servers.is_empty();
    let describe = move |case: &Case| {
        let ends = Ends::of(case, &errors);
        ends.describe(words(&ends))
    };
    let explanation = Explanation {
        lacks_facts,
        waits_for,
        scope,
        ..Explanation::observed(id, hop, Blame::Elsewhere, describe)
    };
    Some(
        explanation
            .inferred_if(is_inferred)
            .of([server])
            .of(service),
    )
}
