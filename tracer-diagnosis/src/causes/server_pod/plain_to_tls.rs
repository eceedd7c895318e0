//! A port for TLS ends each plain connection at once. Some TLS libraries read the whole request before they close, so the server's
//! end looks like any close, and only the port shows why.

use tracer_common::protocol::Protocol;

use super::{closes, resets};
use crate::causes::prelude::*;
use crate::causes::protocol::mismatch::PLAIN_TO_TLS;
use crate::evidence::failure::{HTTPS_PORTS, median_wait};
use crate::thresholds::{PATTERN, SHORTEST_TIMEOUT};

pub const CAUSE: Cause = Cause::new(&[PLAIN_TO_TLS], explain);

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let route = symptom
        .route
        .as_deref()
        .filter(|_| symptom.rule == Rule::ConnectionsReset)?;
    let server = route.servers.first()?;
    let port = server.address.port();
    let is_plain = |call: &Failure| {
        call.dialogue.answers == Some(0) && call.dialogue.protocol == Some(Protocol::Http)
    };
    let is_prompt = median_wait(symptom.events.iter().copied()) < Some(SHORTEST_TIMEOUT);
    let mut flows = evidence.counters.snapshot.flows.iter();
    let has_answered =
        flows.any(|flow| flow.called() == symptom.called && flow.traffic.answers > 0);
    // A server that crashes on each request refuses the calls until it runs again.
    let is_down = symptom
        .called
        .is_some_and(|called| evidence.is_refusing(called));
    let is_declared = server.declares_tls;
    let fits = (is_declared || HTTPS_PORTS.contains(&port))
        && symptom.failed >= PATTERN as u64
        && symptom.mostly(is_plain)
        && is_prompt
        && !has_answered
        && !is_down;
    let describe = move |case: &Case| {
        let main = case.main();
        let basis = if is_declared { "declared" } else { "usual" };
        let log = closes::server(main).and_then(|pod| Command::of_pod("logs", pod, " --tail=50"));
        Description {
            headline: say!(
                case,
                "{} [sends|sent] plain requests to a TLS port of {}",
                case.only_pod().unwrap_or("a client"),
                case.servers()
            ),
            why: say!(
                case,
                "the server [ends|ended] each connection right after a plain HTTP request, and [answers|answered] none. Port {port} is {basis} for TLS. \
                 This happens if a URL or an Ingress has http in place of https"
            ),
            unknown: Some(
                "whether the server expects TLS: its log may show failed handshakes".into(),
            ),
            commands: Vec::from_iter(log),
            ..Description::default()
        }
    };
    let explanation =
        Explanation::inferred(PLAIN_TO_TLS, Hop::ServerPod, Blame::Elsewhere, describe);
    fits.then(|| {
        explanation
            .builds_on(&[closes::ID, resets::OTHER])
            .of([Object::Socket(route.called)])
    })
}
