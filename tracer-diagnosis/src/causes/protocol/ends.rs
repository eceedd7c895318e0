//! What the descriptions of all protocol errors share: the two ends, the counts, and the source address.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt::Write as _;

use tracer_model::{
    flow::{Side, Traffic},
    protocol::{ErrorCount, ProtocolError},
};

use crate::causes::prelude::*;
use crate::evidence::traffic::errors::Errors;
use crate::words::{capital, counted, list};

/// Most different errors that a finding spells out.
const SHOWN: usize = 3;

/// The parts that differ between the causes.
pub struct Words {
    pub headline: String,
    /// What the errors mean, in whole sentences without the last full stop. May be empty.
    pub meaning: String,
    pub unknown: &'static str,
    /// The end whose log has the reason.
    pub log: Side,
}

/// One fault.
pub struct Ends<'a> {
    pub case: &'a Case<'a>,
    /// Those of its main symptom.
    pub errors: &'a Errors<'a>,
    /// One of the clients, in at most two words.
    pub client: String,
    /// In at most two words.
    pub server: String,
    /// Of all symptoms, the most frequent first.
    pub counts: Vec<ErrorCount>,
}

impl<'a> Ends<'a> {
    pub fn of(case: &'a Case<'a>, errors: &'a Errors<'a>) -> Self {
        let mut sum = Traffic::default();
        for of in case.errors().flat_map(|of| &of.counts) {
            sum.add_error(of.error, of.count);
        }
        sum.errors.sort_by_key(|of| Reverse(of.count));
        let client = errors
            .client
            .map(str::to_owned)
            .or(errors.seen_as.map(|at| format!("caller {at}")));
        let server = if case.main().is_server_end {
            errors.flow.pod.clone()
        } else {
            case.servers()
        };
        Self {
            case,
            errors,
            client: client.unwrap_or_else(|| "a client".to_owned()),
            server,
            counts: sum.errors,
        }
    }

    /// The most frequent error of the main symptom.
    pub fn main(&self) -> ProtocolError {
        self.errors.main()
    }

    /// `: certificate expired`, for the end of a headline.
    pub fn reason(&self) -> String {
        self.main()
            .meaning()
            .map_or_else(String::new, |of| format!(": {of}"))
    }

    pub fn describe(&self, words: Words) -> Description {
        let (case, errors) = (self.case, self.errors);
        let counts = self.counts.iter().take(SHOWN);
        let counts: Vec<String> = counts
            .map(|of| format!("{}, {}", of.error, counted(of.count, "time", "times")))
            .collect();
        let mut why = if errors.flow.via_proxy {
            "the mesh proxy in the client's pod answers in the server's place, and may have made these errors itself".to_owned()
        } else {
            format!("the network works up to port {} and back", errors.flow.port)
        };
        let _ = write!(why, ". {}", capital(&counts.join("; ")));
        let sources: BTreeSet<_> = case.errors().filter_map(|of| of.seen_as).collect();
        let own = case.main().events.last().and_then(|of| of.host());
        let route = case.main().route.as_deref();
        let outgoing = route
            .and_then(|route| route.source)
            .filter(|_| sources.is_empty());
        let source = match own.filter(|_| errors.flow.side == Side::Client) {
            _ if errors.flow.via_proxy => String::new(),
            Some(own) if let Some(source) = outgoing.filter(|source| *source != own) => format!(
                "The calls leave {} from {source}, not from the client's own {own}",
                case.node()
            ),
            Some(own) if sources.is_empty() => format!(
                "The calls leave the client from {own}; after a NAT, the server sees another source address"
            ),
            None if sources.is_empty() => String::new(),
            own => {
                let own = own.filter(|own| errors.seen_as.is_some_and(|at| at != *own));
                let own =
                    own.map_or_else(String::new, |own| format!(", not the client's own {own}"));
                format!(
                    "The server sees the source {} {}{own}",
                    if sources.len() == 1 {
                        "address"
                    } else {
                        "addresses"
                    },
                    list(sources.iter().map(ToString::to_string))
                )
            }
        };
        for more in [words.meaning, source].iter().filter(|of| !of.is_empty()) {
            let _ = write!(why, ". {more}");
        }
        let mut pods = [errors.servers.first().copied(), errors.client];
        if words.log == Side::Client || errors.flow.via_proxy {
            pods.reverse();
        }
        let log = pods
            .into_iter()
            .find_map(|pod| Command::of_pod("logs", pod?, " --all-containers --tail=50"));
        let events = Command::events(case.evidence, "protocol_error", case.only_pod());
        let events = if case.main().events.is_empty() {
            events
        } else {
            case.events()
        };
        Description {
            headline: words.headline,
            why,
            unknown: Some(words.unknown.to_owned()),
            commands: vec![log.unwrap_or(events)],
            figures: figures([
                ("errors", json!(self.counts)),
                ("server_pod", json!(errors.servers.first())),
                ("port", json!(errors.flow.port)),
                ("source_at_server", json!(errors.seen_as)),
            ]),
        }
    }
}
