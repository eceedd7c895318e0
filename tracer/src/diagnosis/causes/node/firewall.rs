//! A netfilter rule drops or rejects the packets, and the rule is unknown.

use crate::diagnosis::causes::prelude::*;
const ID: &str = "firewall-rule";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    symptom
        .dropped
        .as_ref()
        .filter(|of| of.reason == DropReason::NetfilterDrop)?;
    // To the kernel, a rejection is a drop too. A client that blocks in connect() does not notice it, and the kernel sends
    // only one error a second.
    let mut asked = symptom.called.into_iter().chain(symptom.server);
    let is_rejected = symptom.lookup_cause().is_none()
        && symptom.what != What::Packets
        && asked.any(|asked| evidence.is_refusing(asked));
    let blame = if is_rejected {
        Blame::Involved
    } else {
        blame_of_filter(evidence, symptom)
    };
    let describe = move |case: &Case| describe(case, is_rejected);
    Some(Explanation::new(ID, hop_of_drop(evidence, symptom), blame, describe).of_ends(symptom))
}

fn describe(case: &Case, is_rejected: bool) -> Description {
    let packet = case.packet();
    let in_pod = packet.and_then(Failure::dropped_by_end);
    let (place, namespace) = match in_pod {
        Some(pod) => (
            format!("in {pod}"),
            format!("in the network namespace of {pod}"),
        ),
        None => (format!("on {}", case.node()), "on this node".to_owned()),
    };
    let (blocks, drops) = if is_rejected {
        (
            case.tense("rejects", "rejected"),
            case.tense("rejects", "rejected"),
        )
    } else if case.main().lookup_cause().is_some() {
        (
            case.tense("blocks", "blocked"),
            case.tense("drops or rejects", "dropped or rejected"),
        )
    } else {
        (
            case.tense("blocks", "blocked"),
            case.tense("drops", "dropped"),
        )
    };
    let dropped = case.main().dropped.as_ref();
    let what = if dropped.is_some_and(|of| of.is_answer) {
        "answers"
    } else {
        "packets"
    };
    let masquerade = packet.and_then(Failure::host);
    let masquerade = masquerade.filter(|_| dropped.is_some_and(|of| of.is_masqueraded));
    let after = masquerade.map_or_else(String::new, |to| {
        format!(" after translating their source to {to}")
    });
    let mut commands = Command::check("nft list ruleset").inside(
        case.evidence,
        packet.and_then(|of| of.dropped_in.as_deref()),
    );
    if masquerade.is_some() {
        let ports =
            "conntrack -S  # if insert_failed grows, masquerade with more ports or addresses";
        commands.insert(0, Command::check(ports));
    }
    Description {
        headline: match case.servers() {
            own if Some(&*own) == in_pod => format!("a firewall rule {place} {blocks} incoming calls"),
            servers => format!("a firewall rule {place} {blocks} calls to {servers}"),
        },
        why: format!("netfilter {namespace} {drops} the {what}{after}"),
        unknown: Some(match in_pod {
            // Neither kube-proxy nor a masquerade works there.
            Some(_) => "which rule it is: those inside a pod come from its containers, a service mesh or the network plugin".into(),
            None => "which rule it is: that of a network policy, of kube-proxy or of the node's own firewall".into(),
        }),
        commands,
        ..Description::default()
    }
}
