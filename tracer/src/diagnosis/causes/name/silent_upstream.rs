//! A DNS server on this node fails its clients, because its own server does not answer it.

use crate::diagnosis::causes::network::card_losses;
use crate::diagnosis::causes::prelude::*;
use crate::diagnosis::evidence::dns_servers::Forwarder;
use crate::diagnosis::words::share;

const ID: &str = "dns-upstream-silent";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let servers = &evidence.dns_servers;
    let is_error = symptom.counted() == Some(FailureKind::Dns(dns::Cause::Server));
    let is_dns =
        symptom.lookup_cause().is_some() || symptom.counted() == Some(FailureKind::Unanswered);
    let waits = is_dns && symptom.lacks_answer();
    let of_clients = symptom.server_pod.filter(|_| is_error || waits);
    let own = symptom
        .pod
        .filter(|_| waits)
        .and_then(|pod| servers.forwarder(pod));
    let own = own.filter(|own| symptom.called == Some(own.upstream));
    let forwarder = own.or_else(|| servers.forwarder(of_clients?))?;
    let describe = move |case: &Case| describe(case, forwarder);
    let explanation = Explanation::new(ID, Hop::Name, Blame::Elsewhere, describe);
    Some(explanation.of([Object::Socket(forwarder.upstream)]))
}

fn describe(case: &Case, forwarder: Forwarder) -> Description {
    let Forwarder {
        pod,
        upstream,
        episode,
    } = forwarder;
    let description = Description {
        headline: format!(
            "upstream DNS server {upstream} {} lookups unanswered",
            case.tense("leaves", "left")
        ),
        why: format!(
            "{pod} {} no answer to {} of its own lookups, so it {} with errors",
            case.tense("gets", "got"),
            share(episode.recent_failed, episode.recent_attempts),
            case.tense("answers", "answered"),
        ),
        unknown: Some(format!(
            "whether {upstream} limits the rate of queries, or they are lost on the way (on AWS, `ethtool -S` counts \
             linklocal_allowance_exceeded)"
        )),
        commands: vec![Command::events(case.evidence, "dns_failure", Some(pod))],
        figures: figures([("upstream", json!(upstream)), ("forwarder", json!(pod))]),
    };
    card_losses::add(case, episode.recent_failed, description)
}
