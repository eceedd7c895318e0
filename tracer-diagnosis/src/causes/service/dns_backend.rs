//! Lookups fail at one pod behind a Service, while others answer. Either new lookups reach that pod too, or only an old entry
//! of connection tracking still sends a client there.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::SystemTime;

use tracer_model::owner::OwnerRef;

use crate::causes::explanation::PORT_CLOSED;
use crate::causes::name::server_error;
use crate::causes::network::next_hop;
use crate::causes::old_address::{ENTRY, Entries, Keeper, OldAddress, Owner};
use crate::causes::prelude::*;
use crate::evidence::drop_reasons::NO_ROUTE;
use crate::thresholds::{FEW, NEW_LOOKUPS_PER_BACKEND, PATTERN, UNDER_WAY};
use crate::words::{list, seconds_between};

pub const REPLICA: CauseId = CauseId::new("dns-replica-fails").with(&[
    Trait::OneReplica,
    Trait::NotServing,
    Trait::SilenceUnexplained,
]);
pub const ONE_REPLICA: Cause = Cause::new(&[REPLICA], one_replica);
pub const STALE_ENTRY: Cause = Cause::new(&[ENTRY], stale_entry);

/// The failures at one backend, and the answers since the first of them.
struct Backend<'a> {
    service: SocketAddr,
    address: SocketAddr,
    /// By client and its port.
    flows: BTreeMap<(&'a str, Option<u16>), Events<'a>>,
    /// How many there were, including those without an event.
    flow_count: u64,
    /// The other backends that answer.
    others: BTreeSet<SocketAddr>,
    /// Sampled lookups that those have answered.
    answered: usize,
}

impl<'a> Backend<'a> {
    /// `None` unless it answers nothing, and no other backend fails as much.
    fn of(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Self> {
        symptom.lookup_cause().filter(|_| !symptom.is_slow())?;
        let (service, address) = symptom.called.zip(symptom.server)?;
        let failing = &evidence.dns_servers.failing_backends;
        let failures = failing.get(&(service, address))?;
        let began = failures.iter().filter_map(|of| began(of)).min()?;
        let mut backend = Self {
            service,
            address,
            flows: BTreeMap::new(),
            flow_count: failures.distinct(|of| Some((&of.pod, of.source_port))),
            others: BTreeSet::new(),
            answered: 0,
        };
        for fact in evidence
            .facts()
            .names
            .answering
            .iter()
            .filter(|of| of.server == service)
        {
            let times = fact.times.iter().map(|time| **time);
            let answered = times
                .filter(|time| seconds_between(began, *time) > UNDER_WAY)
                .count();
            let failed = failing
                .get(&(service, fact.backend))
                .map_or(0, Events::total);
            // One that answers with errors may still know the cluster's own names.
            let is_silent = symptom.lookup_cause() != Some(dns::Cause::Server);
            if fact.backend == address && answered > 0 && is_silent {
                return None;
            }
            if fact.backend != address && answered > 0 && 10 * failed < failures.total().max(1) {
                backend.others.insert(fact.backend);
                backend.answered += answered;
            }
        }
        for &failure in failures {
            backend
                .flows
                .entry((&failure.pod, failure.source_port))
                .or_default()
                .push(failure);
        }
        (!backend.others.is_empty()).then_some(backend)
    }

    fn others(&self) -> String {
        list(self.others.iter().map(|of| of.ip().to_string()))
    }
}

fn began(lookup: &Failure) -> Option<SystemTime> {
    let waited = std::time::Duration::try_from_secs_f64(lookup.waited.unwrap_or_default()).ok()?;
    lookup.time.checked_sub(waited)
}

/// True for a client port that is used for one lookup after another. A resolver asks for two address families at most.
fn is_lasting(failures: &Events) -> bool {
    failures.total_until_last() >= FEW
}

fn stale_entry<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let backend = Backend::of(evidence, symptom)
        .filter(|_| symptom.lookup_cause() != Some(dns::Cause::Server))
        .filter(|_| !symptom.mostly(|of| of.translated_at().is_some()))?;
    // Other clients may have failed there until the pod left the Service.
    let last = |failures: &Events| failures.last().and_then(|of| began(of));
    let last_new = backend
        .flows
        .values()
        .filter(|of| !is_lasting(of))
        .filter_map(last)
        .max();
    let answering = evidence
        .facts()
        .names
        .answering
        .iter()
        .filter(|of| backend.others.contains(&of.backend));
    let times = answering.flat_map(|of| &of.times).map(|time| **time);
    let ((_, port), failures) = backend.flows.iter().find(|((pod, _), failures)| {
        Some(*pod) == symptom.pod && is_lasting(failures) && last(failures) > last_new
    })?;
    let port = (*port)?;
    // Later lookups that went to the failing pod have not timed out yet.
    let known_until = last(failures);
    let since_then = times
        .filter(|time| Some(*time) > last_new && Some(*time) <= known_until)
        .count();
    if since_then.min(backend.answered) < NEW_LOOKUPS_PER_BACKEND * backend.others.len() {
        return None;
    }
    let entries = Entries {
        udp: true,
        ports: vec![port],
        proven: None,
        answering: backend.others.iter().map(SocketAddr::ip).collect(),
    };
    let old = OldAddress::of(
        evidence,
        symptom,
        (Keeper::Entries(entries), Owner::Former),
        backend.address,
    );
    Some(
        old.explanation()
            .inferred_if(true)
            .builds_on(&[next_hop::ID, NO_ROUTE, PORT_CLOSED]),
    )
}

fn one_replica<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let backend = Backend::of(evidence, symptom).filter(|of| of.flow_count >= PATTERN as u64)?;
    // If some names fail at every backend, a few of them reach the same one by chance.
    if symptom.lookup_cause() == Some(dns::Cause::Server)
        && backend.flow_count < NEW_LOOKUPS_PER_BACKEND as u64
    {
        return None;
    }
    let objects = [Object::Socket(backend.address)];
    let describe = move |case: &Case| {
        let main = case.main();
        let pod = main.server_pod.or(main.peer_pod());
        let name = pod.map_or_else(|| backend.address.ip().to_string(), str::to_owned);
        let what = if main.lookup_cause() == Some(dns::Cause::Server) {
            "an error"
        } else {
            "no answer"
        };
        let ask = pod.filter(|pod| main.server_pod.is_none() && OwnerRef::of(pod).is_pod());
        let ask = ask.map(Command::why_pod);
        let log = pod.and_then(|pod| Command::of_pod("logs", pod, " --tail=50"));
        Description {
            headline: say!(
                case,
                "one DNS replica [fails|failed] while the others [answer|answered]: {name}"
            ),
            why: say!(
                case,
                "lookups at {} that [are|were] sent to {} [get|got] {what}; those sent to {} [are|were] answered",
                backend.service,
                backend.address,
                backend.others()
            ),
            unknown: Some("whether the pod, its node or the way there is at fault".into()),
            commands: ask.into_iter().chain(log).chain([case.events()]).collect(),
            figures: figures([
                ("backend", json!(backend.address)),
                ("answering", json!(backend.others)),
            ]),
        }
    };
    let hop = (symptom.lookup_cause() == Some(dns::Cause::Server)).then_some(Hop::ServerPod);
    Some(
        Explanation::inferred(REPLICA, hop, Blame::Elsewhere, describe)
            .builds_on(&[server_error::ID])
            .may_wait(symptom)
            .of(objects),
    )
}
