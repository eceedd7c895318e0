//! A pod has no default route, and its connects or datagrams find no other.

use crate::diagnosis::causes::prelude::*;
use crate::diagnosis::thresholds::PATTERN;
use crate::diagnosis::words::{counted, parse_time};

const ID: &str = "pod-without-route";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

/// Where the kernel lets tracer see them, such lookups have events.
fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    symptom
        .lookup_cause()
        .filter(|cause| *cause == dns::Cause::NoRoute && symptom.packet().is_none())?;
    states(evidence).find_map(|(state, cause)| (state.pod == symptom.pod).then_some(cause))
}

/// Such connects have none.
pub fn states<'a>(evidence: &'a Evidence) -> impl Iterator<Item = (Symptom<'a>, Explanation<'a>)> {
    let pods = evidence.facts().pods_without_route.iter();
    pods.filter(|of| of.failed >= PATTERN as u64).map(|fact| {
        let (pod, family) = (&*fact.pod, if fact.ipv6 { "IPv6" } else { "IPv4" });
        let describe = move |case: &Case| {
            let clock =
                |time: &str| parse_time(time).map_or_else(String::new, |time| case.clock(time));
            Description {
                headline: format!("{pod} has no default route for {family}"),
                why: format!(
                    "from {} to {}, at least {} failed at once with \"network is unreachable\"",
                    clock(&fact.since),
                    clock(&fact.time),
                    counted(fact.failed, "connect or send", "connects or sends"),
                ),
                unknown: Some("which addresses the pod calls: no packet is sent".into()),
                commands: Command::check(if fact.ipv6 { "ip -6 route" } else { "ip route" })
                    .inside(case.evidence, Some(pod)),
                figures: figures([("pod", json!(pod)), ("failed", json!(fact.failed))]),
            }
        };
        let explanation = Explanation::new(ID, Hop::ClientPod, Blame::Involved, describe);
        (
            Symptom::new(What::State, Rule::PodCannotSend, Some(pod)),
            explanation.of([Object::Name(pod)]),
        )
    })
}
