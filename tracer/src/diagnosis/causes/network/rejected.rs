//! A firewall on another host answers the connects with an ICMP error.

use crate::diagnosis::causes::prelude::*;
use crate::diagnosis::evidence::failure::most_common;
use crate::event::IcmpError;

const ID: &str = "firewall-on-the-way";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

fn explain<'a>(_: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    symptom
        .connect_result()
        .filter(|_| symptom.dropped.is_none())?;
    let is_rejection =
        |icmp: &IcmpError| matches!(icmp, IcmpError::Prohibited | IcmpError::PortUnreachable);
    let rejection = |of: &'a Failure| {
        Some((
            of.circumstances.icmp.filter(is_rejection)?.label(),
            of.circumstances.icmp_from,
        ))
    };
    // A host sends only one such error a second, so other attempts time out.
    let ((error, sender), _) = most_common(&symptom.events, rejection)?;
    let hop = if sender.is_some() && sender == symptom.server.map(|at| at.ip()) {
        Hop::ServerNode
    } else {
        Hop::Network
    };
    let describe = move |case: &Case| {
        let place = sender.map_or_else(|| "on the way".to_owned(), |sender| format!("at {sender}"));
        let reset = if error == IcmpError::PortUnreachable.label() {
            ", where a closed port would send a reset"
        } else {
            ""
        };
        Description {
            headline: format!(
                "a firewall {place} {} calls to {}",
                case.tense("rejects", "rejected"),
                case.servers()
            ),
            why: format!(
                "it {} with the ICMP error \"{error}\"{reset}",
                case.tense("answers", "answered")
            ),
            unknown: Some("which rule it is: if that host is a node, ask its agent".into()),
            commands: vec![case.events()],
            figures: figures([("icmp", json!(error)), ("icmp_from", json!(sender))]),
        }
    };
    let host = sender.or(symptom.called.map(|at| at.ip()));
    Some(Explanation::new(ID, hop, Blame::Elsewhere, describe).of(host.map(Object::Host)))
}
