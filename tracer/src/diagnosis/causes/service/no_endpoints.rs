//! A Service has no ready endpoints.

use crate::diagnosis::causes::prelude::*;
const ID: &str = "service-without-endpoints";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

fn explain<'a>(_: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    // These calls reached an endpoint, or were on their way to one.
    let had_endpoint = symptom.called != symptom.server
        || symptom.is_slow()
        || matches!(symptom.what, What::Established(_))
        || symptom.lookup_cause() == Some(dns::Cause::Server);
    // The agent may ask the API server only so often, so not every event has the answer.
    let rejected = symptom
        .is_dropped(&DropReason::NetfilterDrop)
        .then(|| symptom.packets());
    let mut events = symptom
        .events
        .iter()
        .chain(rejected.unwrap_or_default())
        .rev();
    let service = events.find_map(|event| {
        let peer = event.peer.as_ref().filter(|peer| peer.no_ready_endpoints)?;
        peer.service
            .as_deref()
            .filter(|_| event.translated_from.is_none())
    });
    let service = service.filter(|_| !had_endpoint)?;
    let describe = move |case: &Case| Description {
        headline: format!(
            "the Service {service} {} no ready endpoints",
            case.tense("has", "had")
        ),
        why: format!(
            "the node {} no pod to send the calls to",
            case.tense("has", "had")
        ),
        commands: Vec::from_iter(Command::of_object("describe service", service, "")),
        figures: figures([("service", json!(service))]),
        ..Description::default()
    };
    Some(Explanation::new(ID, Hop::Service, Blame::Involved, describe).of([Object::Name(service)]))
}
