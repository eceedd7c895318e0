//! One end ends the TLS handshake.

use tracer_common::protocol::Step;
use tracer_model::flow::Side;

use super::ends::{Ends, Words};

pub const ALERT: &str = "tls-handshake-failed";
pub const LEFT: &str = "tls-handshake-abandoned";

const REASONS: &str = "an unknown CA, an expired certificate or a wrong name";
const UNREAD: &str = "the certificates, their names and their issuers: tracer reads none of them";
const ENCRYPTED: &str =
    "the alert: TLS 1.3 encrypts it, and only its size and position show that it is one";

pub fn client_alert(ends: &Ends) -> Words {
    let (Ends { client, server, .. }, alert) = (ends, ends.main().alert());
    let rejects = format!(
        "{client} {rejects} the TLS certificate of {server}",
        rejects = ends.case.tense("rejects", "rejected")
    );
    let (headline, meaning) = match alert {
        Some(45) => (
            rejects + &ends.reason(),
            "By the client's clock, a certificate of the chain has expired or is not valid yet"
                .to_owned(),
        ),
        Some(48) => (
            rejects + &ends.reason(),
            "The client does not trust the issuer, or the server omits an intermediate certificate"
                .to_owned(),
        ),
        Some(43 | 44) => (rejects + &ends.reason(), String::new()),
        Some(42 | 46) | None => (
            rejects,
            format!("This alert does not show the reason, which may be {REASONS}"),
        ),
        Some(_) => (
            format!(
                "{client} {} the TLS handshake with {server}",
                ends.case.tense("ends", "ended")
            ),
            String::new(),
        ),
    };
    Words {
        headline,
        meaning: with_step(ends, &meaning),
        unknown: alert.map_or(ENCRYPTED, |_| UNREAD),
        log: Side::Client,
    }
}

pub fn server_alert(ends: &Ends) -> Words {
    let (Ends { client, server, .. }, alert) = (ends, ends.main().alert());
    let refuses = format!(
        "{server} {refuses} the TLS handshake{}",
        ends.reason(),
        refuses = ends.case.tense("refuses", "refused")
    );
    let (headline, meaning) = match (alert, step(ends)) {
        _ if ends.main().lacks_certificate() || alert == Some(116) => (
            format!(
                "{server} {asks} for a TLS client certificate; {client} {sends} none",
                asks = ends.case.tense("asks", "asked"),
                sends = ends.case.tense("sends", "sent")
            ),
            "",
        ),
        (Some(42..=46 | 48), _) => (
            format!(
                "{server} {rejects} the client's TLS certificate{}",
                ends.reason(),
                rejects = ends.case.tense("rejects", "rejected")
            ),
            "",
        ),
        (None, _) => (
            refuses,
            "The usual reason is a missing or rejected client certificate",
        ),
        (Some(40 | 71), Some(Step::ClientHello)) => (
            refuses,
            "The ends may have no common cipher, or the server no certificate for the requested name",
        ),
        (Some(112), _) => (
            refuses,
            "The server does not serve the name that the client asks for (SNI)",
        ),
        _ => (refuses, ""),
    };
    Words {
        headline,
        meaning: with_step(ends, meaning),
        unknown: alert.map_or(ENCRYPTED, |_| UNREAD),
        log: Side::Server,
    }
}

pub fn left(ends: &Ends) -> Words {
    Words {
        headline: format!(
            "{} {rejects} the TLS certificate of {}",
            ends.client,
            ends.server,
            rejects = ends.case.tense("rejects", "rejected")
        ),
        meaning: format!(
            "No request of this client got an answer. Some clients close like this for {REASONS}"
        ),
        unknown: "whether the client wants to send a request: a health check of the TLS handshake looks the same",
        log: Side::Client,
    }
}

fn step(ends: &Ends) -> Option<Step> {
    let (step, _) = ends
        .case
        .main()
        .events
        .most_common(|of| of.dialogue.tls_step)?;
    Some(step)
}

fn with_step(ends: &Ends, meaning: &str) -> String {
    let after = match step(ends) {
        Some(Step::ClientHello) => "the client's hello",
        Some(Step::ServerHello) => "the server's hello and certificate",
        Some(Step::ClientFinished | Step::Done) => "the client's last step of the handshake",
        None => return meaning.to_owned(),
    };
    let stop = if meaning.is_empty() { "" } else { ". " };
    format!("The alert came after {after}{stop}{meaning}")
}
