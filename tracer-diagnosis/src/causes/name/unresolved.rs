//! The DNS server answers, but no name of the search list has an address.

mod words;

use tracer_model::{
    directory::is_in_zone,
    event::{NoAddress, question::REDACTED},
    facts::{MissingName, NameForm, Relation},
};

use crate::causes::prelude::*;
use crate::evidence::failure::DNS_PORT;
use crate::symptoms::symptom::Period;
use crate::thresholds::{CLIENTS_STOPPED, NAME_LATE, NAME_STAYS_RESOLVED, NXDOMAIN_CACHED};
use crate::words::seconds_between;

macro_rules! reasons {
    ($($reason:ident = $id:expr,)*) => {
        /// Why a name has no address. `docs/causes.md` describes them.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        enum Reason {
            $($reason,)*
        }

        impl Reason {
            const IDS: &[CauseId] = &[$($id,)*];
        }
    };
}

reasons! {
    NotFound = CauseId::new("name-not-found").with(&[Trait::OnlyTheError, Trait::NoServer, Trait::VagueName]),
    Sometimes = CauseId::new("name-resolves-sometimes").with(&[Trait::OnlyTheError]),
    ManyNames = CauseId::new("many-names-not-found").with(&[Trait::OnlyTheError, Trait::VagueName]),
    OtherNamespace = CauseId::new("service-in-other-namespace"),
    Misspelled = CauseId::new("service-name-misspelled"),
    NotReady = CauseId::new("headless-service-not-ready").with(&[Trait::NoServer]),
    NoRecord = CauseId::new("pod-without-dns-record"),
    OutsideResolver = CauseId::new("resolver-outside-cluster"),
    WrongDomain = CauseId::new("wrong-cluster-domain"),
    NotSearched = CauseId::new("search-list-unused"),
    UnknownToDns = CauseId::new("service-unknown-to-dns"),
    SearchStopped = CauseId::new("search-ends-early"),
    Truncated = CauseId::new("truncated-answer-not-retried"),
    Malformed = CauseId::new("name-malformed"),
    InHostsFile = CauseId::new("hosts-file-ignored"),
    Probe = CauseId::new("optional-name"),
    Late = CauseId::new("name-appeared-late"),
}

/// The cause that guesses which Service was meant.
pub const MISSPELLED: CauseId = Reason::IDS[Reason::Misspelled as usize];
/// The cause that a search gives if it loses a query.
pub const MANY_NAMES: CauseId = Reason::IDS[Reason::ManyNames as usize];

pub const CAUSE: Cause = Cause::new(Reason::IDS, explain);

/// Many servers answer a name without a dot with an error. That ends a search which has failed already.
fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    symptom
        .lookup_cause()
        .filter(|cause| *cause == dns::Cause::Server)?;
    let own = evidence
        .facts()
        .names
        .missing
        .iter()
        .filter(|of| Some(&*of.pod) == symptom.pod);
    let mut own = own.filter(|of| of.searched && !of.qname.contains('.'));
    let fact = own.find(|fact| {
        symptom.mostly(|of| {
            of.name
                .as_ref()
                .is_some_and(|name| name.eq_ignore_ascii_case(&fact.qname))
        })
    })?;
    Some(of_fact(evidence, fact, |symptom| symptom)?.1)
}

pub fn symptoms<'a>(
    evidence: &'a Evidence,
    locate: impl Fn(Symptom<'a>) -> Symptom<'a>,
) -> impl Iterator<Item = Explained<'a>> {
    let facts = evidence.facts().names.missing.iter();
    facts.filter_map(move |fact| of_fact(evidence, fact, &locate))
}

fn of_fact<'a>(
    evidence: &'a Evidence,
    fact: &'a MissingName,
    locate: impl Fn(Symptom<'a>) -> Symptom<'a>,
) -> Option<Explained<'a>> {
    let counters = &evidence.counters;
    let (first, last) = (*fact.since, *fact.time);
    // The client does ask again over TCP. What happens to that has a finding of its own.
    let tries_tcp = |of: &&Failure| {
        of.pod == fact.pod
            && (of.opens || of.result.is_some() || of.over_tcp)
            && of
                .rare
                .translated_from
                .or(of.destination)
                .is_some_and(|to| to.port() == DNS_PORT)
    };
    if fact.answer == NoAddress::Truncated && evidence.events.iter().any(tries_tcp) {
        return None;
    }
    let mut reason = reason(fact, last);
    let (lasted, quiet) = (seconds_between(first, last), counters.age(last));
    // A new Service's name also comes and goes, but only until the caches of all DNS replicas have expired.
    let is_flapping =
        fact.recoveries > 1 && fact.found.as_ref().is_none_or(|of| of.service.is_none());
    let is_resolved = fact.resolved.map(|at| *at).is_some_and(|at| at > last)
        && quiet
            >= if is_flapping {
                CLIENTS_STOPPED
            } else {
                NAME_STAYS_RESOLVED
            };
    let relation = fact.found.as_ref().map(|found| found.relation);
    let may_appear = matches!(reason, Reason::NotReady)
        || reason == Reason::NotFound && relation == Some(Relation::Same);
    let patience = if may_appear {
        NXDOMAIN_CACHED
    } else {
        NAME_LATE
    };
    if is_resolved && lasted < patience {
        reason = Reason::Late;
    }
    let blame = match reason {
        Reason::Probe | Reason::Late => Blame::Nobody,
        _ => Blame::Elsewhere,
    };
    let pause = lasted / fact.total.saturating_sub(1).max(1) as f64;
    let is_shown = !fact.qname.is_empty() && fact.qname != REDACTED;
    let symptom = Symptom {
        missing_name: Some(fact),
        past: fact.past.as_deref(),
        failed: fact.failed,
        // In a flood of names, the agent may lose answers without knowing whose they were.
        is_sampled: fact.is_incomplete || fact.qname.is_empty(),
        period: Some(Period {
            first,
            last,
            is_over: is_resolved || quiet >= CLIENTS_STOPPED.max(3.0 * pause),
        }),
        ..Symptom::new(What::Unresolved, Rule::NameUnresolved, Some(&fact.pod))
    };
    let symptom = Symptom {
        missing_name: is_shown.then_some(fact),
        ..locate(symptom)
    };
    // The samples have the pod's other names too. A Service says more about its own.
    let is_sampled = symptom.followed.as_ref().is_some_and(|followed| {
        let mut failing = followed
            .client
            .groups
            .iter()
            .filter(|of| of.result.is_failure());
        !is_shown
            || failing.any(|of| {
                of.domain.is_empty()
                    || of.domain.contains(&fact.qname)
                    || is_in_zone(&fact.qname, &of.domain)
                    || fact.searched
                        && followed
                            .client
                            .search
                            .iter()
                            .any(|domain| is_in_zone(&of.domain, domain))
            })
    });
    let symptom = if is_sampled {
        symptom
    } else {
        Symptom {
            followed: None,
            contrast: None,
            ..symptom
        }
    };
    if matches!(
        reason,
        Reason::NotFound | Reason::Sometimes | Reason::ManyNames
    ) && relation.is_none_or(|of| of == Relation::Nothing)
        && let Some(better) = super::origin::of_missing_name(&symptom, blame)
    {
        return Some((symptom, better));
    }
    let describe = move |case: &Case| words::describe(case, reason, fact);
    // These are settings of the pod, whichever names it asks for.
    let is_of_pod = matches!(
        reason,
        Reason::OutsideResolver | Reason::SearchStopped | Reason::Truncated
    );
    let object = if is_shown && !is_of_pod {
        Object::Name(&fact.qname)
    } else {
        Object::Client(&fact.pod)
    };
    let explanation = Explanation {
        // A short name means something else in each namespace.
        scope: fact
            .pod
            .split_once('/')
            .map_or("", |(namespace, _)| namespace),
        rule: Some(Rule::NameUnresolved),
        ..Explanation::observed(Reason::IDS[reason as usize], Hop::Name, blame, describe)
    };
    let is_guess = reason == Reason::WrongDomain && fact.domain.is_none();
    Some((symptom, explanation.of([object]).inferred_if(is_guess)))
}

fn reason(fact: &MissingName, last: std::time::SystemTime) -> Reason {
    let found = fact.found.as_ref();
    let relation = found.map(|found| found.relation);
    let exists = matches!(
        relation,
        Some(Relation::Same | Relation::NotReady | Relation::NoSuchHost | Relation::Alias)
    );
    let is_of_cluster = fact.form == NameForm::Full || exists;
    let is_outside = fact.has_cluster_search == Some(false) && fact.is_cluster_dns != Some(true);
    let is_lone_label = (found.is_none() && fact.has_cluster_search == Some(true)
        || !fact.untried.is_empty())
        && !fact.qname.contains('.')
        && fact.qname != REDACTED;
    let changed = found.and_then(|found| found.since?.known());
    let is_settled = changed.is_some_and(|at| seconds_between(at, last) >= NXDOMAIN_CACHED);
    match relation {
        _ if fact.form == NameForm::Probe => Reason::Probe,
        _ if fact.answer == NoAddress::Truncated => Reason::Truncated,
        _ if fact.qname.is_empty() => Reason::ManyNames,
        _ if fact.flaw.is_some() => Reason::Malformed,
        _ if fact.in_hosts_file => Reason::InHostsFile,
        Some(Relation::Same)
            if is_settled && fact.answer == NoAddress::Nxdomain && fact.disagreeing().is_some() =>
        {
            Reason::UnknownToDns
        }
        // The caches of a DNS server's replicas forget a pod at different times.
        _ if fact.recoveries >= 2
            && !matches!(relation, Some(Relation::NotReady | Relation::NoSuchHost)) =>
        {
            Reason::Sometimes
        }
        // No other spelling of a Service's name would help.
        _ if (is_of_cluster || relation == Some(Relation::OtherNamespace))
            && is_outside
            && (exists || fact.is_cluster_dns.is_some() || fact.host_network) =>
        {
            Reason::OutsideResolver
        }
        _ if fact.domain.is_none() && words::pod_record(&fact.qname).is_some() => Reason::NoRecord,
        _ if fact.domain.is_some()
            && (exists || found.is_none() && fact.form == NameForm::Full) =>
        {
            Reason::WrongDomain
        }
        _ if fact.has_unusual_domain && exists => Reason::WrongDomain,
        Some(Relation::OtherNamespace) => Reason::OtherNamespace,
        Some(Relation::Similar) => Reason::Misspelled,
        _ if exists && fact.form == NameForm::Malformed => Reason::Misspelled,
        Some(Relation::NoSuchHost) if found.is_some_and(|of| of.is_pod_nameless) => {
            Reason::NoRecord
        }
        Some(Relation::NotReady | Relation::NoSuchHost) => Reason::NotReady,
        _ if fact.stopped_at.is_some() && !is_of_cluster => Reason::SearchStopped,
        _ if (exists || is_lone_label)
            && fact.form == NameForm::Short
            && !fact.searched
            && fact.answer == NoAddress::Nxdomain =>
        {
            Reason::NotSearched
        }
        Some(Relation::Same) if is_settled && fact.answer == NoAddress::Nxdomain => {
            Reason::UnknownToDns
        }
        _ => Reason::NotFound,
    }
}
