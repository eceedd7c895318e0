//! A program only sends with a UDP socket, and what comes back fills its buffer: answers, or its own multicast.

use crate::causes::prelude::*;

const ID: CauseId = CauseId::new("send-only-socket");
pub const CAUSE: Cause = Cause::new(&[ID], explain);

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let pod = symptom
        .pod
        .filter(|_| symptom.rule == Rule::ReceiveBufferFull)?;
    let (packet, _) = evidence
        .full_socket(pod)
        .filter(|(_, only_sends)| *only_sends)?;
    let port = packet.destination?.port();
    let describe = move |_: &Case| Description {
        headline: format!("{pod} has never read its socket at port {port}"),
        why: "the socket has only sent, so what comes back has filled its buffer".into(),
        ..Description::default()
    };
    Some(Explanation::observed(ID, Hop::ClientPod, Blame::Nobody, describe).of([Object::Name(pod)]))
}
