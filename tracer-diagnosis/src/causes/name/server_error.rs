//! A DNS server answers with an error.

use tracer_model::{data_path::Plugin, directory::PolicyCheck};

use crate::causes::prelude::*;
use crate::words::list;

pub const ID: CauseId = CauseId::new("dns-server-error").with(&[Trait::OnlyTheError]);
const PROXY: CauseId = CauseId::new("dns-proxy-refuses");
pub const CAUSE: Cause = Cause::new(&[ID, PROXY], explain);

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    if symptom.counted() != Some(FailureKind::Dns(dns::Cause::Server)) {
        return None;
    }
    if may_be_proxy(evidence, symptom) {
        let explanation = Explanation::inferred(PROXY, Hop::Name, Blame::Involved, by_proxy);
        return Some(explanation.of(symptom.called.map(Object::Socket)));
    }
    let explanation = Explanation::observed(ID, Hop::Name, Blame::Elsewhere, describe)
        .partial()
        .may_wait(symptom);
    Some(explanation.of(symptom.called.map(Object::Socket)))
}

pub(super) fn may_be_proxy(evidence: &Evidence, symptom: &Symptom) -> bool {
    // A server on this node shows whether the answers are its own.
    let served = symptom
        .server_pod
        .and_then(|pod| evidence.counters.figures(Some(pod)));
    evidence.data_path().is(Plugin::Cilium)
        && symptom.mostly(|of| of.outcome == Some(dns::Outcome::Refused))
        && served.is_none_or(|of| of.dns.served.get("refused").is_none_or(|n| *n == 0))
        && symptom.policy_checks(evidence).into_iter().all(may_refuse)
}

/// False if no policy of the pod has a `dns` rule, or one allows every name.
fn may_refuse(check: &PolicyCheck) -> bool {
    let mut patterns = check.selecting.iter().flat_map(|of| &of.dns_patterns);
    check.incomplete
        || check.selecting.iter().any(|of| of.rejected)
        || patterns.clone().next().is_some() && patterns.all(|of| of != "*")
}

fn by_proxy(case: &Case) -> Description {
    let checks = case.main().policy_checks(case.evidence);
    let policies = checks.iter().flat_map(|of| &of.selecting);
    let rules: Vec<String> = (policies.filter(|of| !of.dns_patterns.is_empty()))
        .map(|of| {
            let patterns = list(of.dns_patterns.iter().map(|of| format!("\"{of}\"")));
            format!(". {} {} has only {patterns}", of.kind, of.policy)
        })
        .collect();
    Description {
        headline: say!(case, "lookups [are|were] REFUSED by a DNS policy of Cilium"),
        why: "Cilium's DNS proxy answers REFUSED in the server's name if no `dns` rule of the \
              pod's policies matches. The rule must also match each name of the search list"
            .to_owned()
            + &rules.concat(),
        unknown: Some(
            "whether the server itself refuses: only then is the query in its log".into(),
        ),
        commands: vec![
            Command::kubectl("get ciliumnetworkpolicies,ciliumclusterwidenetworkpolicies -A"),
            case.events(),
        ],
        ..Description::default()
    }
}

fn describe(case: &Case) -> Description {
    let events = case.symptoms.iter().flat_map(|of| &of.events);
    let events: Events = events.copied().collect();
    let errors = events.ranked(|f| f.outcome.map(dns::Outcome::name));
    let names = errors.iter().map(|(name, _)| name.to_uppercase());
    let errors = if errors.is_empty() {
        "errors".to_owned()
    } else {
        list(names)
    };
    let main = case.main();
    let own = main.pod.filter(|_| main.is_server_end);
    let pod = own.or(main.server_pod).or(main.peer_pod());
    let log = pod.and_then(|pod| Command::of_pod("logs", pod, " --tail=50"));
    let server = match own {
        Some(pod) => format!("DNS server {pod}"),
        None if case.symptoms.iter().all(|symptom| symptom.called.is_none()) => {
            "a DNS server".to_owned()
        }
        None => format!("DNS server {}", case.servers()),
    };
    Description {
        headline: say!(case, "{server} [answers|answered] with errors"),
        why: say!(
            case,
            "the queries [reach|reached] it, and it [returns|returned] {errors}"
        ),
        unknown: Some("why the server returns errors: read its log".into()),
        commands: log.into_iter().chain([case.events()]).collect(),
        ..Description::default()
    }
}
