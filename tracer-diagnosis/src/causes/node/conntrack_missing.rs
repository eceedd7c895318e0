//! The conntrack entry of an open connection to a Service is gone, so the server's next segment is not translated back. The
//! client's kernel answers it with a reset, which ends the server's connection.

use std::net::SocketAddr;

use crate::causes::prelude::*;
use crate::causes::server_pod::resets::UNKNOWN_CONNECTION;

const ID: &str = "conntrack-entry-missing";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let is_open = matches!(symptom.what, What::Established(_)) && !symptom.is_server_end;
    let called = (symptom.called).filter(|_| is_open && symptom.is_through_service(evidence))?;
    let untranslated = |call: &Failure| {
        // The agent takes the backend from the entry.
        let client = call.source.filter(|_| call.backend.is_none())?;
        let segment = evidence.stray(client).filter(|of| of.time <= call.time)?;
        segment.source.filter(|from| *from != called)
    };
    // A late segment of an earlier connection may hit the same port once.
    let hit = symptom.events.only(|of| untranslated(of).is_some());
    if hit.total() < 2 || !is_most(hit.total(), symptom.events.total()) {
        return None;
    }
    let from = untranslated(hit.last()?)?;
    let describe = move |case: &Case| describe(case, called, from);
    Some(
        Explanation::inferred(ID, Hop::ClientNode, Blame::Node, describe)
            .builds_on(&[UNKNOWN_CONNECTION]),
    )
}

fn describe(case: &Case, called: SocketAddr, from: SocketAddr) -> Description {
    let mut unknown = String::from(
        "whether a program on the node deletes the entries, or they expire while a connection is idle",
    );
    if case.evidence.facts().invalid_packets.is_some() {
        unknown +=
            ". Conntrack has also counted invalid packets, which it does not translate either";
    }
    let watch = format!(
        "timeout 30 conntrack -E -e DESTROY --orig-dst {}",
        called.ip()
    );
    Description {
        headline: format!(
            "{} {} the conntrack entries of open connections to {}",
            case.node(),
            case.tense("loses", "lost"),
            case.servers()
        ),
        why: format!(
            "before they failed, a segment reached the client from {from} instead of {called}, so \
             it was not translated back. It found no socket, and the reset that answers it ends \
             the server's connection"
        ),
        unknown: Some(unknown),
        commands: vec![
            Command::check(watch).note("[USERSPACE] marks the entries that a program deletes"),
        ],
        ..Description::default()
    }
}
