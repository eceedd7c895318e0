//! Collects the declarations of expected failures for a snapshot: `--expect`, and the annotations of each failing pod, its
//! workload and its namespace. Only a failing pod leads to a request to the API server.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    net::IpAddr,
    sync::{Arc, Mutex},
};

use tracer_model::{
    facts::{Called, Declaration, Expectations, Expected, MissingName},
    owner::Owner,
    past::Past,
    snapshot::Snapshot,
};

use super::locks::lock;
use crate::{
    pods::{Annotated, Declarer, Resolver, kubernetes::Directory},
    settings::ExpectedPeer,
};

/// Most addresses that are added to one declaration, and most names to one entry.
const MOST_ADDRESSES: usize = 200;

/// By `NS/NAME`: the pods with failing calls, and the other ends of those calls, where counters have them.
type Failing = BTreeMap<String, BTreeSet<IpAddr>>;

/// See the module.
pub struct Declarations {
    resolver: Arc<Mutex<Resolver>>,
    setting: Vec<Expected>,
    /// By `NS/NAME`. A deleted pod stays while its failures are in the window.
    pods: HashMap<String, (Arc<Owner>, Arc<Annotated>)>,
}

impl Declarations {
    pub fn new(resolver: Arc<Mutex<Resolver>>, setting: &[ExpectedPeer]) -> Self {
        Self {
            resolver,
            setting: setting.iter().map(|peer| peer.0.clone()).collect(),
            pods: HashMap::new(),
        }
    }

    /// What applies to the failures of this snapshot. Never waits for the API server.
    pub fn now(&mut self, snapshot: &Snapshot, directory: Option<&Directory>) -> Expectations {
        let failing = failing(snapshot);
        if !failing.is_empty() {
            let present = lock(&self.resolver).annotated();
            // The youngest pod with a name comes first, and must win.
            let present = present.into_iter().rev();
            (self.pods).extend(present.map(|pod| (pod.0.to_string(), pod)));
        }
        self.pods.retain(|pod, _| failing.contains_key(pod));

        let mut all = Vec::new();
        for (pod, peers) in &failing {
            let Some((owner, own)) = self.pods.get(pod) else {
                continue;
            };
            for mut declaration in of_pod(owner, own, directory) {
                complete(&mut declaration.entries, peers, owner, directory);
                all.push(declaration);
            }
        }
        let names = || snapshot.node_facts.names.missing.iter();
        for declaration in &mut all {
            let own = names().filter(|name| declaration.pod.as_ref() == Some(&name.pod));
            add_names(&mut declaration.entries, &own);
        }
        if !self.setting.is_empty() {
            let mut entries = self.setting.clone();
            let directory = directory.filter(|_| !failing.is_empty());
            let peers: BTreeSet<IpAddr> = failing.into_values().flatten().collect();
            complete(&mut entries, &peers, &Owner::other(), directory);
            add_names(&mut entries, &names());
            all.push(Declaration {
                entries,
                ..Declaration::default()
            });
        }
        Expectations(all)
    }
}

/// The declarations of the pod, its workloads and its namespace, in this order.
fn of_pod(
    pod: &Arc<Owner>,
    own: &Arc<Annotated>,
    directory: Option<&Directory>,
) -> Vec<Declaration> {
    let namespace = pod.namespace();
    let read = |kind, name: &str| directory?.annotated(kind, namespace, name, pod);
    let mut objects = vec![(format!("pod {pod}"), own.clone())];
    let mut next = own.controller.clone();
    while let Some((kind, name)) = next.take()
        && let Some(found) = read(kind, &name)
    {
        next = (found.controller.clone())
            .filter(|(above, _)| (kind, *above) == (Declarer::Job, Declarer::CronJob));
        objects.push((format!("{} {namespace}/{name}", kind.name()), found));
    }
    let found = read(Declarer::Namespace, namespace);
    objects.extend(found.map(|found| (format!("namespace {namespace}"), found)));

    // A missing right matters only to those who use the annotation. The log has it in any case.
    let is_used = objects.iter().any(|(_, found)| !found.entries.is_empty());
    let declare = |(object, found): (String, Arc<Annotated>)| {
        let denied = (is_used && found.is_denied).then_some("the agent may not get this object");
        let message = found.message.as_deref().or(denied);
        (!found.entries.is_empty() || message.is_some()).then(|| Declaration {
            pod: Some(pod.to_string()),
            declared_on: Some(object),
            entries: found.entries.clone(),
            message: message.map(str::to_owned),
        })
    };
    objects.into_iter().filter_map(declare).collect()
}

/// Adds the addresses of each Service, because not all evidence has its name. Adds the failing peers in each range, because
/// pseudonyms do not keep ranges.
fn complete(
    entries: &mut [Expected],
    peers: &BTreeSet<IpAddr>,
    asker: &Arc<Owner>,
    directory: Option<&Directory>,
) {
    let mut left = MOST_ADDRESSES;
    for entry in entries {
        let addresses: BTreeSet<IpAddr> = if let Some(service) = &entry.service {
            directory.map_or_default(|directory| directory.addresses(service, asker))
        } else if entry.ranges.iter().any(|range| range.contains('/')) {
            let is_covered = |address: &IpAddr| {
                entry.covers(Called {
                    address: Some(*address),
                    ..Called::default()
                })
            };
            peers.iter().copied().filter(is_covered).collect()
        } else {
            continue;
        };
        let addresses = addresses.iter().take(left);
        left -= addresses.len();
        entry.ranges.extend(addresses.map(ToString::to_string));
    }
}

/// Adds the missing names that match a pattern, because pseudonyms do not keep patterns.
fn add_names<'a>(
    entries: &mut [Expected],
    names: &(impl Iterator<Item = &'a MissingName> + Clone),
) {
    let has_pattern = |entry: &&mut Expected| entry.patterns.iter().any(|of| of.contains('*'));
    for entry in entries.iter_mut().filter(has_pattern) {
        let is_covered = |name: &&str| {
            entry.covers(Called {
                name: Some(name),
                ..Called::default()
            })
        };
        let names = names.clone().map(|name| &*name.qname).filter(is_covered);
        let names: BTreeSet<&str> = names.take(MOST_ADDRESSES).collect();
        entry.patterns.extend(names.into_iter().map(str::to_owned));
    }
}

fn failing(snapshot: &Snapshot) -> Failing {
    let mut all = Failing::new();
    let mut add = |pod: &str, peer: Option<IpAddr>| {
        all.entry(pod.to_owned()).or_default().extend(peer);
    };
    let is_worse = |past: Option<&Past>| past.is_some_and(|of| of.hangs || of.fails_more.is_some());
    for pod in &snapshot.pods {
        if (pod.figures.episodes.iter()).any(|episode| episode.recent_failed > 0) {
            add(&format!("{}/{}", pod.namespace, pod.pod), None);
        }
    }
    for flow in snapshot.flows.iter() {
        if flow.traffic.counts().failed > 0 || is_worse(flow.past.as_deref()) {
            add(&flow.pod, Some(flow.address));
        }
    }
    for row in snapshot.connects_by_server.iter() {
        add(&row.pod, Some(row.called.ip()));
    }
    for row in snapshot.datagrams.iter() {
        if !row.errors.is_empty() || is_worse(row.past.as_deref()) {
            add(&row.pod, Some(row.address));
        }
    }
    for row in snapshot.lookups_by_server.iter() {
        if row.failed > 0 {
            add(&row.pod, Some(row.server.ip()));
        }
    }
    let facts = &snapshot.node_facts;
    let unresolved = facts.names.missing.iter().map(|name| &name.pod);
    let refusing = facts
        .closed_ports
        .iter()
        .filter_map(|port| port.pod.as_ref());
    let stalled = facts.stalled_servers.iter().map(|server| &server.pod);
    for pod in unresolved.chain(refusing).chain(stalled) {
        add(pod, None);
    }
    all
}
