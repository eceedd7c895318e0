//! Counts the names that do not resolve by pod, in bounded memory.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use tracer_model::{
    facts::{Capture, Detours, MissingName, NameFacts, NameFlaw},
    owner::Owner,
};

use super::{
    clients::Client,
    clock::stamp,
    recent::{Recent, SECOND_NS},
    replicas,
    servers::Servers,
    services::{Meant, USUAL_DOMAIN},
};
use crate::{
    aggregate::searches::{DnsName, Miss},
    export::report::{NameCounts, NameReport, NodeReport},
    host::processes,
    pods::{
        Resolver,
        kubernetes::{Directory, Named},
    },
};

/// Most names of a pod that are counted separately.
const MOST_NAMES: usize = 16;
/// Among more names than this, those that failed only once are added up.
const FEW_NAMES: usize = 5;
/// How many of the other names are reported as examples.
const EXAMPLES: usize = 3;
/// A name is remembered for this long after its last failure, because a pod that crashes asks only once in five minutes.
const REMEMBERED_NS: u64 = 600 * SECOND_NS;
/// The API server is asked about a name for this long after its last failure.
const ASKED_NS: u64 = 10 * SECOND_NS;
/// Most events a second for each pod.
const EVENTS_OF_POD: u32 = 20;
/// Most events a second for the node. A pod's first event in a second always passes.
const EVENTS_OF_NODE: u32 = 100;
/// With fewer wasted queries in the window, `ndots` is not worth a hint.
const MANY_DETOURS: u64 = 100;

/// Events in one second.
#[derive(Default)]
struct Rate(u64, u32);

impl Rate {
    /// Counts one more, and returns their number.
    fn add(&mut self, second: u64) -> u32 {
        *self = Self(second, if self.0 == second { self.1 + 1 } else { 1 });
        self.1
    }
}

struct Missing {
    last: Miss,
    failed: Recent,
    resolved_ns: Option<u64>,
    resolved_by: Option<SocketAddr>,
    recoveries: u64,
    named: Option<Arc<Named>>,
}

#[derive(Default)]
struct Pod {
    names: Vec<Missing>,
    /// Failures of evicted names.
    others: Recent,
    events: Rate,
    answers: Recent,
    detours: Recent,
    ndots: u8,
    gap_ns: u64,
    captured: Recent,
    wildcard: (String, Option<Ipv4Addr>),
}

/// An owner with its uid, so that a pod does not get the names of an earlier pod with its name.
type Instance = (Arc<Owner>, Option<String>);

fn instance(owner: &Arc<Owner>) -> Instance {
    (owner.clone(), owner.uid().map(str::to_owned))
}

/// See the module.
pub struct Pods {
    window_ns: u64,
    known: BTreeMap<Instance, Pod>,
    unresolved: u64,
    /// The count of each owner, and when it last grew.
    by_owner: BTreeMap<Arc<Owner>, (u64, u64)>,
    events: Rate,
    /// The inode of the host's network namespace.
    host_netns: Option<u32>,
}

impl Pods {
    /// Continues the counts of an earlier agent.
    pub fn new(window: Duration, earlier: &NameCounts) -> Self {
        let now_ns = super::clock::now_ns();
        let by_owner = earlier.by_owner.iter();
        Self {
            window_ns: window.as_nanos() as u64,
            known: BTreeMap::new(),
            unresolved: earlier.unresolved,
            by_owner: by_owner
                .map(|(owner, total)| (owner.clone(), (*total, now_ns)))
                .collect(),
            events: Rate::default(),
            host_netns: processes::network_namespace(1),
        }
    }

    /// Counts failed lookups. True if the rate limits allow an event for them.
    pub fn add(&mut self, owner: &Arc<Owner>, miss: &Miss, report: &NodeReport) -> bool {
        let at_ns = miss.head.ktime_ns;
        let owners = &report.figures.owners;
        let is_above_limit = !owners.contains_key(owner) && owners.contains_key(&Owner::other());
        let counted = if is_above_limit {
            Owner::other()
        } else {
            owner.clone()
        };
        let total = self.by_owner.entry(counted).or_default();
        *total = (total.0 + miss.lookups, at_ns);
        self.unresolved += miss.lookups;

        let pod = self.known.entry(instance(owner)).or_default();
        let known = pod
            .names
            .iter()
            .position(|missing| missing.last.name == miss.name);
        let place = known.unwrap_or_else(|| {
            // Names that fail repeatedly are kept, even during a flood of other names.
            let worth = |missing: &Missing| (missing.failed.total.min(3), missing.failed.last_ns);
            let least = (0..pod.names.len()).min_by_key(|place| worth(&pod.names[*place]));
            if let Some(least) = least.filter(|_| pod.names.len() == MOST_NAMES) {
                pod.others.absorb(&pod.names.swap_remove(least).failed);
            }
            pod.names.push(Missing {
                last: miss.clone(),
                failed: Recent::default(),
                resolved_ns: None,
                resolved_by: None,
                recoveries: 0,
                named: None,
            });
            pod.names.len() - 1
        });
        let name = &mut pod.names[place];
        // The name has resolved in between, so this is a new failure.
        if name
            .resolved_ns
            .is_some_and(|resolved_ns| resolved_ns > name.failed.last_ns)
            && at_ns > name.failed.last_ns + self.window_ns
        {
            (name.failed, name.resolved_ns, name.recoveries) = (Recent::default(), None, 0);
        }
        name.failed.add(at_ns, miss.lookups);
        name.last.clone_from(miss);
        let second = super::clock::now_ns() / SECOND_NS;
        let events = pod.events.add(second);
        events == 1 || events <= EVENTS_OF_POD && self.events.add(second) <= EVENTS_OF_NODE
    }

    /// Notes that a name that had failed got an address. `at_ns` is the time of the answer, because several failures and
    /// recoveries may be read at once.
    pub fn found(&mut self, owner: &Arc<Owner>, name: &DnsName, server: SocketAddr, at_ns: u64) {
        let names = self
            .known
            .get_mut(&instance(owner))
            .into_iter()
            .flat_map(|pod| &mut pod.names);
        for missing in names.filter(|known| known.last.name == *name) {
            missing.recoveries += u64::from(missing.resolved_ns < Some(missing.failed.last_ns));
            missing.resolved_ns = Some(at_ns);
            missing.resolved_by = Some(server);
        }
    }

    /// Adds the counts of a client to its pod.
    pub fn take_from(&mut self, owner: &Arc<Owner>, client: &mut Client, now_ns: u64) {
        let pod = self.known.entry(instance(owner)).or_default();
        pod.answers.add(now_ns, client.answers);
        pod.detours.add(now_ns, client.detours);
        pod.ndots = client.conf.as_ref().map_or(pod.ndots, |conf| conf.ndots);
        pod.gap_ns = pod.gap_ns.max(std::mem::take(&mut client.gap_ns));
        if let Some((domain, address, answers)) = client.captures.found.take() {
            pod.captured.add(now_ns, answers);
            pod.wildcard = (domain, address.or(pod.wildcard.1));
        }
    }

    /// Forgets the facts of replaced pods, because they would be attributed to the new pods with the same names.
    pub fn forget_replaced(&mut self, resolver: &Resolver) {
        self.known
            .retain(|(owner, _), _| !resolver.is_replaced(owner));
    }

    /// The counts, and the facts of the window. Forgets what is old.
    pub fn report(
        &mut self,
        report: &NodeReport,
        servers: &mut Servers,
        directory: Option<&Directory>,
        now_ns: u64,
    ) -> NameReport {
        let mut facts = NameFacts::default();
        let mut look = Look {
            servers,
            directory,
            host_netns: self.host_netns,
            now_ns,
            from_ns: now_ns.saturating_sub(self.window_ns),
        };
        self.known
            .retain(|(owner, _), pod| pod.add_facts(owner, &mut look, &mut facts));
        self.by_owner.retain(|owner, (_, at_ns)| {
            report.figures.owners.contains_key(owner) || now_ns < *at_ns + REMEMBERED_NS
        });
        NameReport {
            facts,
            counts: NameCounts {
                unresolved: self.unresolved,
                by_owner: self
                    .by_owner
                    .iter()
                    .map(|(owner, (total, _))| (owner.clone(), *total))
                    .collect(),
            },
            skipped: 0,
        }
    }
}

/// The inputs for one report.
struct Look<'a> {
    servers: &'a mut Servers,
    directory: Option<&'a Directory>,
    host_netns: Option<u32>,
    now_ns: u64,
    /// The beginning of the window.
    from_ns: u64,
}

impl Pod {
    /// Adds the pod's facts. False if the pod can be forgotten.
    fn add_facts(&mut self, owner: &Arc<Owner>, look: &mut Look, facts: &mut NameFacts) -> bool {
        let from_ns = look.from_ns;
        let (queries, wasted) = (self.answers.since(from_ns), self.detours.since(from_ns));
        if wasted >= MANY_DETOURS && 2 * wasted > queries && self.ndots > 1 {
            facts.detours.push(Detours {
                pod: owner.to_string(),
                queries: queries.max(wasted),
                wasted,
                ndots: self.ndots,
            });
        }
        match self.captured.since(from_ns) {
            0 => self.captured = Recent::default(),
            answers => facts.captures.push(Capture {
                pod: owner.to_string(),
                domain: self.wildcard.0.clone(),
                address: self.wildcard.1.map(Into::into),
                answers,
                since: stamp(self.captured.first_ns),
                time: stamp(self.captured.last_ns),
            }),
        }
        self.add_missing(owner, look, facts);
        queries > 0 || !self.names.is_empty()
    }

    fn add_missing(&mut self, owner: &Arc<Owner>, look: &mut Look, facts: &mut NameFacts) {
        let from_ns = look.from_ns;
        self.names
            .retain(|missing| missing.failed.last_ns + REMEMBERED_NS >= from_ns);
        let mut others = self.others.since(from_ns);
        if others == 0 {
            self.others = Recent::default();
        }
        let counted = self
            .names
            .iter_mut()
            .map(|missing| (missing.failed.since(from_ns), missing));
        let mut names: Vec<_> = counted.filter(|(failed, _)| *failed > 0).collect();
        names.sort_by_key(|(failed, _)| std::cmp::Reverse(*failed));
        // Among many names, one that failed once is only an example.
        let is_few = names.len() <= FEW_NAMES && others == 0;
        let own = names
            .iter()
            .take_while(|(_, missing)| is_few || missing.failed.total > 1)
            .count();
        let (own, rest) = names.split_at_mut(own);
        let is_incomplete = self.gap_ns > from_ns;
        for (failed, name) in own {
            facts.missing.push(MissingName {
                failed: *failed,
                is_incomplete,
                ..name.fact(owner, look)
            });
        }
        let Some((_, example)) = rest.first() else {
            return;
        };
        others += rest.iter().map(|(failed, _)| failed).sum::<u64>();
        let counts = rest
            .iter()
            .map(|(_, missing)| &missing.failed)
            .chain([&self.others])
            .filter(|count| count.total > 0);
        facts.missing.push(MissingName {
            pod: owner.to_string(),
            examples: rest
                .iter()
                .take(EXAMPLES)
                .map(|(_, missing)| missing.last.name.to_string())
                .collect(),
            answer: example.last.answer,
            server: Some(example.last.server),
            failed: others,
            total: others,
            is_incomplete,
            since: stamp(
                counts
                    .clone()
                    .map(|count| count.first_ns)
                    .min()
                    .unwrap_or_default(),
            ),
            time: stamp(counts.map(|count| count.last_ns).max().unwrap_or_default()),
            ..MissingName::default()
        });
    }
}

impl Missing {
    fn fact(&mut self, owner: &Arc<Owner>, look: &mut Look) -> MissingName {
        let miss = &self.last;
        let (server, conf) = (miss.server.ip(), miss.conf.as_deref());
        let searched_in = conf.and_then(|conf| conf.cluster_domain());
        let domains = look.servers.domains(server).to_vec();
        let known = match &domains[..] {
            // The server's answers are more reliable than the kubelet's search list. Multi-cluster Services have a domain of
            // their own.
            [only] if !only.starts_with("clusterset.") => Some(only.as_str()),
            _ => searched_in,
        };
        let domain = known.unwrap_or(USUAL_DOMAIN);
        let meant = Meant::of(&miss.name, owner.namespace(), domain);
        let is_in_cluster = matches!(**owner, Owner::Pod { .. });
        if let Some(service) = meant.service.as_deref().filter(|_| is_in_cluster)
            && (self.named.is_none() || look.now_ns < self.failed.last_ns + ASKED_NS)
        {
            let named = look
                .directory
                .and_then(|directory| directory.named(&meant.namespace, service, owner));
            self.named = named.or(self.named.take());
            if searched_in.is_none() {
                look.servers
                    .ask_for_kube_dns(look.directory, owner, look.now_ns);
            }
        }
        let compared = self
            .named
            .as_ref()
            .map(|named| meant.compare(named, domain));
        let (mut found, suggestion) = compared.unzip();
        if let Some((found, named)) = found.as_mut().zip(self.named.as_ref()) {
            found.replicas = replicas::of(named, meant.host.as_deref(), &owner.to_string());
        }
        let used = meant
            .domain
            .as_deref()
            .or(searched_in.filter(|_| meant.service.is_some()));
        let is_other_domain =
            used.is_some_and(|used| used != domain && !domains.iter().any(|listed| listed == used));
        MissingName {
            pod: owner.to_string(),
            qname: miss.name.to_string(),
            form: meant.form,
            answer: miss.answer,
            server: Some(miss.server),
            total: self.failed.total,
            since: stamp(self.failed.first_ns),
            time: stamp(self.failed.last_ns),
            resolved: self.resolved_ns.map(stamp),
            resolved_by: self.resolved_ns.and(self.resolved_by),
            recoveries: self.recoveries,
            searched: miss.searched,
            only_searched: miss.only_searched,
            untried: miss.untried.clone(),
            stopped_at: miss.stopped_at.clone(),
            has_cluster_search: conf.map(|_| searched_in.is_some()),
            flaw: NameFlaw::of(&miss.name.to_string()),
            in_hosts_file: conf.is_some_and(|conf| conf.hosts.contains(&miss.name.to_string())),
            host_network: is_in_cluster && look.host_netns == Some(miss.head.netns),
            is_cluster_dns: look.servers.is_cluster_dns(server),
            domain: known.filter(|_| is_other_domain).map(str::to_owned),
            has_unusual_domain: known.is_none() && is_other_domain,
            found,
            suggestion: suggestion.flatten(),
            ..MissingName::default()
        }
    }
}
