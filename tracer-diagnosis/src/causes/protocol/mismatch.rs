//! Only one end uses TLS.

use tracer_common::protocol::error::Kind;
use tracer_model::flow::Side;

use super::ends::{Ends, Words};
use crate::cause_id::{CauseId, Trait};
use crate::causes::tense::say;

pub const TLS_TO_PLAIN: CauseId = CauseId::new("tls-to-plain-port").with(&[Trait::OnlyTheError]);
pub const PLAIN_TO_TLS: CauseId = CauseId::new("plain-to-tls-port").with(&[Trait::OnlyTheError]);

const WHICH_END: &str = "which setting is wrong: the client's scheme or port, a Service's targetPort, or the server's TLS";

pub fn tls_to_plain(ends: &Ends) -> Words {
    Words {
        headline: say!(
            ends.case,
            "{} [sends|sent] TLS to a plain port of {}",
            ends.client,
            ends.server
        ),
        meaning: "This happens if a URL has https:// in place of http://".to_owned(),
        unknown: WHICH_END,
        log: Side::Client,
    }
}

pub fn plain_to_tls(ends: &Ends) -> Words {
    let evidence = match ends.main().kind {
        Kind::HttpStatus => {
            "Every plain request gets this answer, at a port that serves TLS to others or is usual for it. "
        }
        _ => "",
    };
    Words {
        headline: say!(
            ends.case,
            "{} [sends|sent] plain requests to a TLS port of {}",
            ends.client,
            ends.server
        ),
        meaning: format!("{evidence}This happens if a URL has http:// in place of https://"),
        unknown: WHICH_END,
        log: Side::Server,
    }
}
