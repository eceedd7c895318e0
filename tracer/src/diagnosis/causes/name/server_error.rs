//! A DNS server answers with an error.

use crate::diagnosis::causes::prelude::*;
use crate::diagnosis::evidence::failure::ranked;
use crate::diagnosis::words::list;

const ID: &str = "dns-server-error";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

fn explain<'a>(_: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    if symptom.counted() != Some(FailureKind::Dns(dns::Cause::Server)) {
        return None;
    }
    let explanation = Explanation::new(ID, Hop::Name, Blame::Elsewhere, describe);
    Some(explanation.of(symptom.called.map(Object::Socket)))
}

fn describe(case: &Case) -> Description {
    let events = case.symptoms.iter().flat_map(|of| &of.events);
    let events: Vec<&Failure> = events.copied().collect();
    let errors = ranked(&events, |f| f.outcome.map(dns::Outcome::name));
    let names = errors.iter().map(|(name, _)| name.to_uppercase());
    let errors = if errors.is_empty() {
        "errors".to_owned()
    } else {
        list(names)
    };
    let main = case.main();
    let pod = main
        .server_pod
        .or(main.peer().and_then(|peer| peer.pod.as_deref()));
    let log = pod.and_then(|pod| Command::of_object("logs", pod, " --tail=50"));
    Description {
        headline: format!(
            "DNS server {} {} with errors",
            case.servers(),
            case.tense("answers", "answered")
        ),
        why: format!(
            "the queries {} it, and it {} {errors}",
            case.tense("reach", "reached"),
            case.tense("returns", "returned")
        ),
        unknown: Some("why the server returns errors: read its log".into()),
        commands: log.into_iter().chain([case.events()]).collect(),
        ..Description::default()
    }
}
