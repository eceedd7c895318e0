//! One end ends the TLS handshake.

use tracer_common::protocol::Step;
use tracer_model::flow::Side;

use super::ends::{Ends, Words};
use crate::cause_id::{CauseId, Trait};
use crate::causes::tense::say;

pub const ALERT: CauseId = CauseId::new("tls-handshake-failed").with(&[Trait::OnlyTheError]);
pub const LEFT: CauseId = CauseId::new("tls-handshake-abandoned");

const REASONS: &str = "an unknown CA, an expired certificate or a wrong name";
const UNREAD: &str = "the certificates, their names and their issuers: tracer reads none of them";
const ENCRYPTED: &str =
    "the alert: TLS 1.3 encrypts it, and only its size and position show that it is one";

pub fn client_alert(ends: &Ends) -> Words {
    let (Ends { client, server, .. }, alert) = (ends, ends.main().alert());
    let rejects = say!(
        ends.case,
        "{client} [rejects|rejected] the TLS certificate of {server}"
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
            say!(
                ends.case,
                "{client} [ends|ended] the TLS handshake with {server}"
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
    let refuses = say!(
        ends.case,
        "{server} [refuses|refused] the TLS handshake{}",
        ends.reason()
    );
    let (headline, meaning) = match (alert, step(ends)) {
        _ if ends.main().lacks_certificate() || alert == Some(116) => (
            say!(
                ends.case,
                "{server} [asks|asked] for a TLS client certificate; {client} [sends|sent] none"
            ),
            "",
        ),
        (Some(42..=46 | 48), _) => (
            say!(
                ends.case,
                "{server} [rejects|rejected] the client's TLS certificate{}",
                ends.reason()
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
        headline: say!(
            ends.case,
            "{} [rejects|rejected] the TLS certificate of {}",
            ends.client,
            ends.server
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
