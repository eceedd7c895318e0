//! Distinguishes new failures from repeated ones. The agent works at once for news, and seldom for an unchanged fault.

use std::{
    hash::{BuildHasher as _, Hash},
    mem::discriminant,
    net::SocketAddr,
    time::{Duration, Instant},
};

use foldhash::{HashMap, fast::FixedState};
use tracer_model::event::{Details, Event, Field, question::Name};

/// A failure is news again after a pause of this length.
const REMEMBERED: Duration = Duration::from_mins(1);
/// Most kinds that are remembered. Beyond that, every further one is news.
const MOST: usize = 4096;

/// The kinds of the recent failures.
#[derive(Default)]
pub(super) struct News {
    /// When each kind last occurred.
    known: HashMap<u64, Instant>,
    /// When old kinds were last forgotten.
    tidied: Option<Instant>,
    /// When the last new kind occurred.
    pub latest: Option<Instant>,
}

impl News {
    pub fn note(&mut self, event: &Event, now: Instant) {
        if self.tidied.is_none_or(|at| now >= at + REMEMBERED) {
            self.known.retain(|_, at| now < *at + REMEMBERED);
            self.tidied = Some(now);
        }
        let kind = kind(event);
        let last = self.known.get(&kind).copied();
        if last.is_none_or(|at| now >= at + REMEMBERED) {
            self.latest = Some(now);
        }
        if last.is_some() || self.known.len() < MOST {
            self.known.insert(kind, now);
        }
    }
}

/// A hash of the client, the server and the result.
fn kind(event: &Event) -> u64 {
    let how = match &event.details {
        Details::NeighbourOverflow { family, .. } => hash(family.known().map(discriminant)),
        Details::NeighbourPressure { family, state, .. } => {
            hash((family.known().map(discriminant), state))
        }
        Details::DnsFailure(lookup) | Details::DnsSlow(lookup) => hash((
            lookup.qname.known().map(Name::wire),
            (&lookup.server, &lookup.backend, &lookup.drop_reason),
            lookup.outcome.known().map(discriminant),
            lookup.cause.known().map(discriminant),
        )),
        Details::DnsUnresolved(miss) => hash((
            miss.qname.known().map(Name::wire),
            miss.answer.as_ref().map(discriminant),
        )),
        Details::Drop {
            reason,
            source,
            destination,
            policies,
            ..
        } => hash((reason, ends(source, destination), policies)),
        Details::ConnectFailure(call)
        | Details::ConnectSlow(call)
        | Details::ProtocolError(call) => hash((
            ends(&call.source, &call.destination),
            &call.backend,
            call.result.known().map(discriminant),
            call.dialogue.ending.as_ref().map(discriminant),
        )),
        Details::Unknown(_) => 0,
    };
    let peer = (event.peer.as_ref())
        .map(|peer| (peer.is_gone, peer.service_state.as_ref().map(discriminant)));
    hash((
        &event.pod,
        event.pod.uid(),
        discriminant(&event.details),
        how,
        peer,
    ))
}

/// Both addresses and the lower port. The other port is mostly the client's, which differs for each call.
fn ends(source: &Field<SocketAddr>, destination: &Field<SocketAddr>) -> impl Hash {
    let ends = [source, destination].map(|end| end.known().copied());
    let port = ends
        .iter()
        .flatten()
        .map(SocketAddr::port)
        .filter(|port| *port != 0)
        .min();
    (ends.map(|end| end.map(|end| end.ip())), port)
}

fn hash(of: impl Hash) -> u64 {
    FixedState::default().hash_one(of)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn repeated_failures_are_no_news_but_another_pod_server_or_result_is() {
        let (mut news, start) = (News::default(), Instant::now());
        for (second, pod, server, result, is_news) in [
            (0, "cart", "10.0.0.9:80", "refused", true),
            (4, "cart", "10.0.0.9:80", "refused", false),
            (5, "web", "10.0.0.9:80", "refused", true),
            (6, "cart", "10.0.0.8:80", "refused", true),
            (7, "cart", "10.0.0.9:81", "refused", true),
            (8, "cart", "10.0.0.9:80", "timeout", true),
            (50, "cart", "10.0.0.9:80", "refused", false),
            (100, "cart", "10.0.0.9:80", "refused", false),
            (101, "web", "10.0.0.9:80", "refused", true),
        ] {
            let event = json!({
                "time": "1970-01-01T00:00:00.000000Z", "pod": {"namespace": "shop", "name": pod}, "kind": "connect_failure",
                "source": format!("10.0.0.1:{}", 40_000 + second), "destination": server, "result": result,
            });
            let now = start + Duration::from_secs(second);
            news.note(&serde_json::from_str(&event.to_string()).unwrap(), now);
            assert_eq!(news.latest == Some(now), is_news, "after {second} s");
        }
    }
}
