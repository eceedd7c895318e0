//! A client sends queries that no server can read. An error is the right answer to them.

use crate::causes::prelude::*;

const ID: CauseId = CauseId::new("malformed-query");
pub const CAUSE: Cause = Cause::new(&[ID], explain);

fn explain<'a>(_: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let has_arrived = matches!(
        symptom.lookup_cause()?,
        dns::Cause::Server | dns::Cause::NoAnswer
    );
    let pod = symptom
        .pod
        .filter(|_| has_arrived && symptom.mostly(Failure::is_malformed))?;
    let explanation = Explanation::observed(ID, Hop::ClientPod, Blame::Elsewhere, describe);
    Some(explanation.of([Object::Client(pod)]))
}

fn describe(case: &Case) -> Description {
    let (main, pod) = (case.main(), case.main().pod.unwrap_or_default());
    let answer = match main
        .events
        .most_common(|event| event.outcome.map(dns::Outcome::name))
    {
        Some((outcome, _)) if main.lookup_cause() == Some(dns::Cause::Server) => say!(
            case,
            "[rejects|rejected] them with {}",
            outcome.to_uppercase()
        ),
        _ => say!(case, "[does|did] not answer them"),
    };
    let mut clients = case.evidence.counters.snapshot.looked_up.iter();
    let reason = if clients
        .any(|of| of.pod == pod && of.search.last().is_some_and(|last| last == "."))
    {
        format!(
            "The pod's search list has the domain \".\", from which musl up to 1.2.3 (Alpine) builds a name with an empty label{}",
            case.advice(": remove that domain from the node's resolv.conf or the pod's dnsConfig, or update the image")
        )
    } else {
        "A name with an empty label has this effect, as with the search domain \".\" and musl up to 1.2.3 (Alpine)".to_owned()
    };
    Description {
        headline: say!(case, "{pod} [sends|sent] malformed DNS queries"),
        why: say!(
            case,
            "they [have|had] no valid name and type, so the server {answer}. {reason}"
        ),
        commands: Vec::from_iter(Command::check("cat /etc/resolv.conf").in_debug_container(pod)),
        ..Description::default()
    }
}
