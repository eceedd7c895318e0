//! Large packets are lost on the way, while small ones arrive.

use crate::causes::prelude::*;
use std::net::IpAddr;

pub const ID: CauseId =
    CauseId::new("large-packets-lost").with(&[Trait::WithoutPlace, Trait::BetweenNodes]);
pub const CAUSE: Cause = Cause::new(&[ID], explain);

/// A wrong MTU affects all pods of a node, so this is one fault.
fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let explanation = Explanation::observed(ID, Hop::Network, Blame::Elsewhere, describe);
    let mut losses = symptom
        .events
        .iter()
        .filter_map(|of| evidence.large_packets.get(&of.connection()));
    (symptom.rule == Rule::LargePacketsLost)
        .then(|| explanation.inferred_if(!losses.any(|of| of.is_certain)))
}

/// Bytes of the headers of a ping to this address.
fn headers(to: IpAddr) -> u16 {
    if to.is_ipv6() { 48 } else { 28 }
}

/// Sends the largest pings that this end of a connection can send to the other one. Empty for a Service, which does not
/// answer pings.
pub fn ping(evidence: &Evidence, end: &Failure) -> Vec<Command> {
    let to = end
        .server()
        .map(|to| to.ip())
        .filter(|to| !evidence.is_service(*to));
    to.map_or_else(Vec::new, |to| {
        let size = end.mtu.unwrap_or(1500).saturating_sub(headers(to));
        Command::check(format!("ping -c 3 -M do -s {size} {to}")).inside(evidence, Some(&end.pod))
    })
}

fn describe(case: &Case) -> Description {
    let evidence = case.evidence;
    let mut events = case.symptoms.iter().flat_map(|of| &of.events);
    let Some(loss) = events.find_map(|of| evidence.large_packets.get(&of.connection())) else {
        return Description::default();
    };
    let end = loss.event;
    let peer = end.server().map(|to| to.ip());
    let other = end
        .owner()
        .or_else(|| end.peer.as_ref()?.pod.as_deref())
        .map(str::to_owned)
        .or(peer.map(|peer| peer.to_string()));
    let (own, other) = (end.pod.to_string(), other.unwrap_or_default());
    let (from, to) = if loss.is_sent {
        (own, other)
    } else {
        (other, own)
    };
    let why = if loss.is_certain {
        say!(
            case,
            "small packets [arrive|arrived], but not the large ones that were sent before them"
        )
    } else if end.may_poll() {
        say!(
            case,
            "the client [still waits|waited] after {} bytes of an answer; unless that is a stream without \
             news, only small packets [arrive|arrived]",
            end.dialogue.bytes_received.unwrap_or_default()
        )
    } else {
        say!(
            case,
            "{} again and again and none [arrives|arrived], while the small packets of new connections [arrive|arrived]",
            if end.is_of_server() {
                case.tense(
                    "the server sends its answers",
                    "the server sent its answers",
                )
            } else {
                case.tense(
                    "the client sends its requests",
                    "the client sent its requests",
                )
            }
        )
    };
    let commands = ping(evidence, end);
    let client = case.main();
    Description {
        headline: say!(case, "large packets from {from} to {to} [are|were] lost"),
        why: format!("{why}, as with an MTU that is too large for the path"),
        unknown: peer.filter(|_| !commands.is_empty()).map(|peer| {
            format!(
                "the largest packet that arrives: lower the size of the ping until {peer} \
                 replies, and add {} to get the MTU",
                headers(peer)
            )
        }),
        commands,
        figures: if loss.is_certain || !end.is_of_server() {
            figures([("from", json!(from)), ("to", json!(to))])
        } else {
            figures([
                ("server", json!(end.source)),
                ("server_pod", json!(end.pod)),
                (
                    "client_pod",
                    json!(client.pod.filter(|_| !client.is_server_end)),
                ),
            ])
        },
    }
}
