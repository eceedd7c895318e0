//! Conntrack holds a segment of the server invalid, and so does not translate it back. Its receiver answers with a reset, which
//! ends the real connection. Or a rule drops such segments, and the connection stalls.

use tracer_model::{facts::InvalidPackets, setting::BE_LIBERAL};

use crate::causes::prelude::*;
use crate::words::count;

const ID: CauseId = CauseId::new("conntrack-invalid");
pub const CAUSE: Cause = Cause::new(&[ID], explain);

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let fact = evidence.facts().invalid_packets.as_ref()?;
    let segment =
        |of: &Failure| (!of.circumstances.untracked).then(|| evidence.invalid.segment(of))?;
    if !symptom.mostly(|of| segment(of).is_some()) {
        return None;
    }
    let mut calls = symptom.events.iter().rev();
    let (call, segment) = calls.find_map(|of| Some((*of, segment(of)?)))?;
    let describe = move |case: &Case| describe(case, fact, call, segment);
    Some(Explanation::observed(
        ID,
        Hop::ClientNode,
        Blame::Node,
        describe,
    ))
}

/// The address of this segment that was not translated, as the end of a sentence.
pub(super) fn example(call: &Failure, segment: &Failure) -> String {
    let (end, addresses) = if segment.destination == call.source {
        ("source", segment.source.zip(call.destination))
    } else {
        ("destination", segment.destination.zip(call.source))
    };
    addresses.map_or_else(String::new, |(has, needs)| {
        format!(": one had the {end} {has} instead of {needs}")
    })
}

fn describe(case: &Case, fact: &InvalidPackets, call: &Failure, segment: &Failure) -> Description {
    let example = example(call, segment);
    let effect = if segment.drop_reason == Some(DropReason::NoSocket) {
        "Such a segment finds no socket, and the reset that answers it ends the server's connection"
    } else {
        "A firewall rule drops them, as that of kube-proxy for invalid packets does"
    };
    let setting = fact.be_liberal.map_or_else(String::new, |is_set| {
        format!(", and nf_conntrack_tcp_be_liberal is {}", u8::from(is_set))
    });
    let (unknown, fix) = if fact.be_liberal == Some(true) {
        (
            "why they are invalid: with this setting, it is not the TCP window; nf_conntrack_log_invalid=6 logs the reason",
            None,
        )
    } else {
        (
            "why they are invalid: usually they are outside the TCP window, after reordering or with asymmetric routes",
            Some(Command::check(format!("sysctl {BE_LIBERAL}")).note(
                "nf_conntrack_tcp_be_liberal=1 accepts such segments, but also forged ones, in all connections of the node",
            )),
        )
    };
    Description {
        headline: say!(
            case,
            "conntrack on {} [marks|marked] segments of {} as invalid",
            case.node(),
            case.servers()
        ),
        why: say!(
            case,
            "they [are|were] not translated back{example}. {effect}. Conntrack's counter of invalid packets grew by {}{setting}",
            count(fact.grown)
        ),
        unknown: Some(unknown.into()),
        commands: fix
            .into_iter()
            .chain([Command::check("conntrack -S").note("its counter invalid has these segments")])
            .collect(),
        figures: figures([
            ("conntrack_invalid", json!(fact.grown)),
            ("tcp_be_liberal", json!(fact.be_liberal)),
        ]),
    }
}
