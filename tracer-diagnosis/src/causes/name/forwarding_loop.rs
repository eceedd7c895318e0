//! A DNS server on this node forwards queries to itself.

use std::net::SocketAddr;

use crate::causes::prelude::*;

const ID: CauseId = CauseId::new("dns-forwarding-loop");
pub const CAUSE: Cause = Cause::new(&[ID], explain);

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    // Circling queries also fill the server's socket, and their answers find closed ports.
    let is_within =
        symptom.pod == symptom.server_pod && symptom.packet().is_some_and(|of| of.is_udp);
    let is_of_server = matches!(
        symptom.counted(),
        Some(FailureKind::Unanswered | FailureKind::ReceiveBufferFull)
    );
    if symptom.lookup_cause().is_none() && !is_of_server && !is_within {
        return None;
    }
    let (&pod, &address) = evidence
        .dns_loops
        .get_key_value(symptom.server_pod.or_else(|| symptom.unready_pod())?)?;
    let describe = move |case: &Case| describe(case, pod, address);
    Some(
        Explanation::observed(ID, Hop::ServerPod, Blame::Involved, describe)
            .of([Object::Name(pod)]),
    )
}

fn describe(case: &Case, pod: &str, address: SocketAddr) -> Description {
    let fix = if address.ip().to_canonical().is_loopback() {
        "A pod inherits such an address from a node that has a local resolver: set the kubelet's resolvConf to the file with \
         the real servers (with systemd-resolved, /run/systemd/resolve/resolv.conf)"
    } else {
        "Give it an upstream server outside the cluster, in its own settings or in the node's resolv.conf"
    };
    let log = Command::of_pod("logs", pod, " --tail=20");
    Description {
        headline: say!(
            case,
            "DNS server {pod} [forwards|forwarded] queries to itself"
        ),
        why: say!(
            case,
            "its upstream server {address} [is|was] its own socket, so each query [goes|went] in a loop{}",
            case.advice(&format!(". {fix}"))
        ),
        commands: [Command::check("grep nameserver /etc/resolv.conf")]
            .into_iter()
            .chain(log)
            .collect(),
        figures: figures([("forwarder", json!(pod)), ("upstream", json!(address))]),
        ..Description::default()
    }
}
