//! NetworkPolicies do not allow the packets.

use crate::diagnosis::causes::prelude::*;
use std::collections::BTreeSet;

use crate::diagnosis::words::list;

const ID: &str = "network-policy";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let is_filtered = [DropReason::NetfilterDrop, DropReason::TcIngress]
        .iter()
        .any(|of| symptom.is_dropped(of));
    let policies = is_filtered.then(|| policies(symptom))?;
    let hop = hop_of_drop(evidence, symptom);
    let explanation = Explanation::new(ID, hop, Blame::Involved, describe);
    (!policies.is_empty()).then(|| explanation.of(policies.iter().map(|name| Object::Name(name))))
}

/// The policies of the latest packet that names any. The agent may ask the API server only so often, so not every event
/// has the answer.
fn policies<'a>(symptom: &Symptom<'a>) -> &'a [String] {
    // Packets of other nodes count for the same name, and their clients may meet other policies.
    let client = symptom.packet().and_then(Failure::host);
    let packets = symptom.packets().iter().rev().take(SEARCHED);
    let mut own = packets.filter(|packet| packet.host() == client);
    own.find(|packet| !packet.policies.is_empty())
        .map_or(&[], |packet| &packet.policies)
}

/// Most packets that are searched for a name.
const SEARCHED: usize = 2000;

fn describe(case: &Case) -> Description {
    let all = case.symptoms.iter().flat_map(|symptom| policies(symptom));
    let all: BTreeSet<&String> = all.collect();
    let first = all.first().map_or("", |name| name.as_str());
    let (subject, blocks) = match all.len() {
        1 => (format!("NetworkPolicy {first}"), "blocks"),
        many => (format!("{many} NetworkPolicies"), "block"),
    };
    Description {
        headline: format!(
            "{subject} {} calls to {}",
            case.tense(blocks, "blocked"),
            case.servers()
        ),
        why: format!(
            "these network policies {} the pod and {} not allow the packets: {}",
            case.tense("select", "selected"),
            case.tense("do", "did"),
            list(all.iter()),
        ),
        commands: Vec::from_iter(Command::of_object("describe networkpolicy", first, "")),
        figures: figures([("policies", json!(all))]),
        ..Description::default()
    }
}
