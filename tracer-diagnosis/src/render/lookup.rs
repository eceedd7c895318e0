//! A lookup and its steps, in words.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;

use tracer_model::{
    event::NoAddress, facts::Relation, flow::Side, looked_up::MOST_ADDRESSES, text::seconds,
};

use crate::evidence::{
    cluster::{Cluster, Node},
    failure::is_of_cluster,
    lookups::{self, Reply},
};
use crate::link::chain::Chain;
use crate::thresholds::{NXDOMAIN_CACHED, PLAIN_DNS_BYTES, SLOW_LOOKUP};
use crate::verdict::lookup::{Lookup, Step};
use crate::words::{count, counted, list, span};

/// Most lookups of a finding, and most steps of each.
const MOST: usize = 3;
const MOST_STEPS: usize = 40;
/// Most events of a symptom whose names are looked at: the latest.
const MOST_EVENTS: usize = 50;

/// The lookups that fail in a chain, or that gave the address at which its calls fail. Those of most failures first.
pub(super) fn of_chain(chain: &Chain, cluster: &Cluster) -> Vec<Lookup> {
    let (mut found, scope) = (BTreeMap::new(), &cluster.connections.scope);
    for (node, seen) in chain.seen().filter(|(_, seen)| !seen.symptom.is_server_end) {
        let (symptom, lookups) = (seen.symptom, &node.evidence.lookups);
        // A node sends only the subject's answers.
        let is_sent = |pod: &&str| !scope.is_specific() || scope.has_pod(pod);
        let Some(pod) = symptom.pod.filter(is_sent) else {
            continue;
        };
        let names = symptom
            .events
            .iter()
            .rev()
            .take(MOST_EVENTS)
            .filter_map(|event| event.name.as_deref());
        let of_events = names.filter_map(|name| lookups.with_query(pod, name));
        let is_missing = |of: &lookups::Lookup| {
            symptom
                .missing_name
                .is_some_and(|missing| of.names().any(|name| name == missing.qname))
        };
        // The name of a Service or a pod adds nothing to a finding, which names that object.
        let gave_address = |of: &lookups::Lookup| {
            let mut all = of.addresses();
            all.any(|(address, step)| {
                symptom
                    .called
                    .is_some_and(|to| to.ip().to_canonical() == address)
                    && !is_of_cluster(step.name)
            })
        };
        let needs_connect = |of: &lookups::Lookup| {
            let mut answers = of.present().filter_map(|step| step.answers);
            symptom.connect_result().is_some()
                && answers.any(|of| of.truncated && Some(of.server) == symptom.called)
        };
        let of_facts = lookups
            .of_pod(pod)
            .iter()
            .filter(|of| is_missing(of) || gave_address(of) || needs_connect(of));
        for lookup in of_events.chain(of_facts) {
            found.entry(lookup.name).or_insert((0, node, lookup)).0 += 1;
        }
    }
    let mut found: Vec<_> = found.into_values().collect();
    found.sort_by_key(|(failures, ..)| Reverse(*failures));
    (found.into_iter().take(MOST))
        .map(|(_, node, lookup)| report(lookup, node, cluster))
        .collect()
}

/// One lookup of a pod of this node.
pub(crate) fn report(lookup: &lookups::Lookup, node: Node, cluster: &Cluster) -> Lookup {
    let steps = steps(lookup);
    let notes: Vec<String> = of_answers(lookup)
        .into_iter()
        .chain(afterwards(lookup, node, cluster))
        .collect();
    let short = lookup.short_name.filter(|_| !is_of_cluster(lookup.name));
    let short = short.map(|name| format!(" (or \"{name}\" with the first search domain)"));
    let is_searched = steps.iter().any(|step| step.search_domain.is_some());
    let ndots = lookup
        .client
        .ndots
        .filter(|_| is_searched)
        .map(|ndots| format!(" (ndots {ndots})"));
    let age = (lookup.age() > node.evidence.counters.snapshot.window_seconds)
        .then(|| format!(", {} ago", span(lookup.age())));
    let head = [short, ndots, age]
        .into_iter()
        .flatten()
        .collect::<String>();
    let parts: Vec<String> = [summary(&steps, is_searched)]
        .into_iter()
        .chain(notes.iter().map(|note| crate::words::capital(note)))
        .collect();
    Lookup {
        text: format!("\"{}\"{head}: {}", lookup.name, parts.join(". ")),
        name: lookup.name.to_owned(),
        short_name: lookup.short_name.map(str::to_owned),
        pod: lookup.client.pod.clone(),
        search: lookup.client.search.clone(),
        ndots: lookup.client.ndots,
        steps,
        notes,
    }
}

/// The name of a reply in JSON.
pub(crate) const fn result(reply: Reply) -> &'static str {
    match reply {
        Reply::Address => "address",
        Reply::NoAddress(NoAddress::Nxdomain) => "nxdomain",
        Reply::NoAddress(NoAddress::Empty) => "nodata",
        Reply::NoAddress(NoAddress::Alias) => "only_cname",
        Reply::NoAddress(NoAddress::Truncated) => "truncated",
        Reply::Malformed => "malformed",
        Reply::Failed(outcome) => outcome,
    }
}

/// Those that differ only in their type become one.
fn steps(lookup: &lookups::Lookup) -> Vec<Step> {
    let mut all: Vec<Step> = Vec::new();
    for of in &lookup.steps {
        let key = (of.name, of.server, of.over_tcp, result(of.reply));
        let known = all.iter().position(|step| {
            (&*step.name, step.server, step.over_tcp, step.result) == key
                && step.until_seconds_ago.is_some() == of.is_former
        });
        if known.is_none() && all.len() == MOST_STEPS {
            continue;
        }
        all.extend(known.is_none().then(|| Step {
            name: of.name.to_owned(),
            search_domain: of.domain.map(str::to_owned),
            types: Vec::new(),
            server: of.server,
            over_tcp: of.over_tcp,
            result: key.3,
            count: 0,
            sampled: false,
            until_seconds_ago: of.is_former.then_some(of.age.round()),
            seconds: 0.0,
            bytes: None,
            edns: None,
            truncated: false,
            aliases: 0,
            addresses: Vec::new(),
            has_more_addresses: false,
        }));
        let place = known.unwrap_or(all.len() - 1);
        let step = &mut all[place];
        if !of.kind.is_empty() && step.types.iter().all(|kind| kind != of.kind) {
            step.types.push(of.kind.to_owned());
        }
        (step.count, step.seconds) = (step.count.max(of.count), step.seconds.max(of.seconds));
        if let Some(answers) = of.answers {
            // The kernel mutes the names that a successful search tries first.
            step.sampled |=
                answers.sampled || of.reply != Reply::Address && lookup.found().next().is_some();
            (step.bytes, step.edns) = (step.bytes.max(answers.bytes), Some(answers.edns));
            step.truncated |= answers.truncated;
            step.aliases = step.aliases.max(answers.aliases);
            let new: Vec<_> = answers
                .addresses
                .iter()
                .filter(|at| !step.addresses.contains(at))
                .collect();
            step.addresses.extend(new);
            step.has_more_addresses |= answers.has_more_addresses;
        }
    }
    all
}

/// `SERVFAIL`, or `203.0.113.9 and 3 more`.
pub(crate) fn outcome(step: &Step) -> String {
    match step.result {
        "address" if step.addresses.is_empty() => "an answer with records".to_owned(),
        "address" if step.has_more_addresses => format!("{} and others", step.addresses[0]),
        "address" => list(step.addresses.iter().map(IpAddr::to_string)),
        "nodata" => "an empty answer".to_owned(),
        "only_cname" => "only an alias (CNAME)".to_owned(),
        "truncated" => "an empty, truncated answer".to_owned(),
        "malformed" => "a malformed query".to_owned(),
        "timeout" => "no answer".to_owned(),
        "nxdomain" | "servfail" | "refused" | "formerr" | "notimp" => step.result.to_uppercase(),
        other => format!("the result {other}"),
    }
}

/// `A and AAAA at 10.96.0.10, 2.00ms, 759 B`.
pub(crate) fn details(step: &Step) -> String {
    let transport = if step.over_tcp { " over TCP" } else { "" };
    let asked = format!(
        "{} at {}{transport}",
        list(step.types.iter()),
        step.server.ip()
    );
    let has_records = step.result == "address";
    let parts = [
        step.until_seconds_ago
            .map(|ago| format!("until {} ago", span(ago))),
        Some(asked.trim_start().to_owned()),
        Some(format!(
            "{}{}",
            if step.result == "timeout" {
                "within "
            } else {
                ""
            },
            seconds(step.seconds)
        )),
        step.bytes
            .filter(|_| has_records)
            .map(|bytes| format!("{} B", count(bytes.into()))),
        (step.aliases > 0)
            .then(|| format!("through {}", counted(step.aliases, "alias", "aliases"))),
        (step.truncated && has_records).then(|| "truncated".to_owned()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// The steps in one sentence. Quick NXDOMAINs are usual, so they are only listed.
fn summary(steps: &[Step], is_searched: bool) -> String {
    // Most names have no IPv6 address.
    let is_usual = |step: &&Step| {
        step.types == ["AAAA"]
            && ["nodata", "only_cname"].contains(&step.result)
            && step.seconds < SLOW_LOOKUP
            && steps
                .iter()
                .any(|other| other.name == step.name && other.types != step.types)
    };
    let steps: Vec<&Step> = steps.iter().filter(|step| !is_usual(step)).collect();
    let is_passed = |step: &Step| {
        step.result == "nxdomain"
            && step.until_seconds_ago.is_none()
            && step.search_domain.is_some()
            && step.seconds < SLOW_LOOKUP
    };
    let mut last = None;
    let mut text = String::new();
    for run in steps.chunk_by(|a, b| is_passed(a) && is_passed(b)) {
        let step = run[0];
        let is_same_name = last.replace(&run[run.len() - 1].name) == Some(&step.name);
        text += match (text.is_empty(), is_same_name) {
            (true, _) => "",
            _ if step.until_seconds_ago.is_some() => "; earlier ",
            (_, true) => "; also ",
            _ => "; then ",
        };
        let mut domains: Vec<&str> = run
            .iter()
            .filter_map(|step| step.search_domain.as_deref())
            .collect();
        domains.dedup();
        let words = match domains[..] {
            [] if is_searched && !is_same_name => {
                format!("{} for the name itself ({})", outcome(step), details(step))
            }
            [domain] if is_passed(step) => format!("NXDOMAIN with the search domain {domain}"),
            [_, _, ..] => format!("NXDOMAIN with {} search domains", domains.len()),
            [domain] if !is_same_name => format!(
                "{} with the search domain {domain}, as {} ({})",
                outcome(step),
                step.name,
                details(step)
            ),
            _ => format!("{} ({})", outcome(step), details(step)),
        };
        text += &words;
    }
    text
}

/// What may keep a client from using an answer, or give it a wrong one.
fn of_answers(lookup: &lookups::Lookup) -> Vec<String> {
    let answers = || lookup.present().filter_map(|step| step.answers);
    let oversized = answers()
        .filter(|of| !of.edns)
        .filter_map(|of| of.bytes)
        .max()
        .filter(|bytes| *bytes > PLAIN_DNS_BYTES);
    let is_whole = lookup.client.omitted == 0;
    let is_cut = answers().any(|of| of.truncated) && answers().all(|of| !of.over_tcp);
    // A name without a dot is meant for the search list.
    let is_untried = is_whole
        && (lookup.name.contains('.') || lookup.is_absolute_first())
        && lookup.present().all(|step| step.domain.is_some());
    let has_root = lookup.client.search.last().is_some_and(|last| last == ".");
    let is_outside = lookup.found().all(|step| !is_of_cluster(step.name));
    let untried = if lookup.is_absolute_first() && lookup.found().next().is_some() {
        "the name itself was not tried, although by ndots it comes before the search list"
    } else {
        "the name itself was not tried"
    };
    [
        oversized.map(|bytes| format!(
            "the answer has {} B, but the query offered no EDNS, which limits it to {PLAIN_DNS_BYTES} B. Some resolvers cannot read it",
            count(bytes.into())
        )),
        (is_cut && is_whole).then(|| "no answer over TCP followed the truncated one".to_owned()),
        (has_root && lookup.found().next().is_none())
            .then(|| "the search list has the domain \".\", at which some resolvers give up".to_owned()),
        (is_untried && is_outside).then(|| untried.to_owned()),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// What followed the lookup. Many programs look up names that they never call, so these facts raise no alarm.
fn afterwards(lookup: &lookups::Lookup, node: Node, cluster: &Cluster) -> Option<String> {
    if let Some(service) = lookup
        .missed_service()
        .filter(|name| cluster.directory().endpoints(name).is_some())
    {
        return Some(format!(
            "the Service {service} exists now, but the pod has not asked again"
        ));
    }
    if let Some(news) = new_name(lookup, node, cluster) {
        return Some(format!(
            "{news}. A DNS server may still remember NXDOMAIN, as CoreDNS does for up to 30 s"
        ));
    }
    let (snapshot, pod) = (node.evidence.counters.snapshot, &*lookup.client.pod);
    let addresses: HashSet<IpAddr> = lookup.addresses().map(|(address, _)| address).collect();
    // A BPF program may replace the address at the socket, and a limit may hide a call.
    let is_known = lookup.found().next().is_some()
        && lookup.count() > 1
        && lookup
            .found()
            .filter_map(|step| step.answers)
            .all(|of| !of.has_more_addresses && of.earlier_addresses.len() < MOST_ADDRESSES)
        && !node.evidence.data_path().socket_programs
        && snapshot.not_collected().is_none()
        && snapshot.flows_omitted + snapshot.connects_omitted == 0
        && cluster.connections.scope.has_pod(pod)
        && cluster.connections.scope.is_specific();
    let flows = (snapshot.flows.iter())
        .filter(|of| of.side == Side::Client)
        .map(|of| (&of.pod, of.address));
    let connects = (snapshot.connects_by_server.iter()).map(|of| (&of.pod, of.called.ip()));
    let datagrams = snapshot.datagrams.iter().map(|of| (&of.pod, of.address));
    let mut called = flows
        .chain(connects)
        .chain(datagrams)
        .filter(|(caller, _)| *caller == pod);
    (is_known
        && !called.any(|(_, at)| at.is_unspecified() || addresses.contains(&at.to_canonical())))
    .then(|| "no connection or datagram to such an address was seen afterwards".to_owned())
}

/// What shows that Kubernetes has only just got a name for which the pod gets no address.
fn new_name(lookup: &lookups::Lookup, node: Node, cluster: &Cluster) -> Option<String> {
    let mut missing = node.evidence.facts().names.missing.iter();
    let fact = missing.find(|of| of.pod == lookup.client.pod && of.qname == lookup.name)?;
    let found = fact
        .found
        .as_ref()
        .filter(|_| lookup.found().next().is_none())?;
    let service = found.service.as_deref()?;
    let (what, at) = match found.relation {
        Relation::Same => (format!("the Service {service} changed"), found.since?),
        // The agent reads a Service only every 30 s, so the plugin may know a newer pod.
        Relation::NoSuchHost if !found.is_pod_nameless => {
            let name = format!(
                "{}/{}",
                service.split_once('/')?.0,
                lookup.name.split_once('.')?.0
            );
            let pod = (cluster.directory().pod(&name))
                .filter(|of| of.deleted.is_none() && of.unready_since.is_none())?;
            (
                format!("the pod {name} is ready, and was created"),
                pod.created,
            )
        }
        _ => return None,
    };
    let age = node.evidence.counters.age(at).max(0.0);
    (age < NXDOMAIN_CACHED).then(|| format!("{what} {} ago", span(age)))
}
