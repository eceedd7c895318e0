//! Joins a pod's queries to the lookups of its applications. An application asks for `db`, and its resolver tries
//! `db.shop.svc.cluster.local` and so on: each such name is a step.
//!
//! All lookups of one name by one pod are joined, so threads that ask at the same time do not disturb each other. Answers come
//! from the snapshot's `looked_up`, and errors and timeouts from the events.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use tracer_common::dns::Outcome;
use tracer_model::{
    event::{Kind, NoAddress},
    looked_up::{Answers, LookedUp, MOST_ADDRESSES},
};

use super::{Events, counters::Counters};

/// Seconds. A step that was last seen this much earlier than the latest one belongs to other lookups.
const LONGEST_LOOKUP: f64 = 30.0;
/// Seconds. A result that still occurs is seen within this time of the lookup's others, despite samples and timeouts.
const SEEN_WITHIN: f64 = 8.0;
/// Most search domains and answers of a pod that are read. No agent sends more.
const MOST_DOMAINS: usize = 33;
const MOST_ANSWERS: usize = 4096;

/// What became of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reply {
    /// It got an answer without an address.
    NoAddress(NoAddress),
    /// It got an error, or no answer: the name of its outcome.
    Failed(&'static str),
    /// It was no valid query.
    Malformed,
    /// It got an address.
    Address,
}

/// The queries for one name and type at one server that ended alike.
#[derive(Clone, Debug)]
pub struct Step<'a> {
    /// The name in the queries.
    pub name: &'a str,
    /// The search domain at its end, if the resolver added one.
    pub domain: Option<&'a str>,
    /// Such as `AAAA`.
    pub kind: &'a str,
    /// The address that was asked.
    pub server: SocketAddr,
    /// False for UDP.
    pub over_tcp: bool,
    /// How they ended.
    pub reply: Reply,
    /// Those of the window that were seen.
    pub count: u64,
    /// How long the last one took.
    pub seconds: f64,
    /// The seconds since then.
    pub age: f64,
    /// True if later lookups have ended otherwise.
    pub is_former: bool,
    /// What its answer said, unless it failed.
    pub answers: Option<&'a Answers>,
}

/// The lookups of one name by one pod.
#[derive(Clone, Debug)]
pub struct Lookup<'a> {
    /// The pod, and its resolver's settings.
    pub client: &'a LookedUp,
    /// The name that the application wanted.
    pub name: &'a str,
    /// `name` without the first search domain. If no other name was tried, the application may have wanted either.
    pub short_name: Option<&'a str>,
    /// In the resolver's order, and then the former ones. Not empty.
    pub steps: Vec<Step<'a>>,
}

impl<'a> Lookup<'a> {
    /// The steps of the latest lookups.
    pub fn present(&self) -> impl Iterator<Item = &Step<'a>> + Clone {
        self.steps.iter().filter(|step| !step.is_former)
    }

    /// Those of them that got an address.
    pub fn found(&self) -> impl Iterator<Item = &Step<'a>> {
        self.present().filter(|step| step.reply == Reply::Address)
    }

    /// The addresses that it has ever got, each with its step.
    pub fn addresses(&self) -> impl Iterator<Item = (IpAddr, &Step<'a>)> {
        self.steps.iter().flat_map(|step| {
            let all = (step.answers.iter())
                .flat_map(|of| of.addresses.iter().chain(&of.earlier_addresses));
            all.take(2 * MOST_ADDRESSES)
                .map(move |address| (*address, step))
        })
    }

    /// All names by which a user may know it.
    pub fn names(&self) -> impl Iterator<Item = &'a str> {
        let tried = self.steps.iter().map(|step| step.name);
        [self.name].into_iter().chain(self.short_name).chain(tried)
    }

    /// The seconds since its last query ended.
    pub fn age(&self) -> f64 {
        self.steps
            .iter()
            .map(|step| step.age)
            .fold(f64::MAX, f64::min)
    }

    /// The number of lookups in the window that were seen. Each asks for a name and type once, and again over TCP.
    pub fn count(&self) -> u64 {
        let mut counts = BTreeMap::<_, u64>::new();
        for step in &self.steps {
            let count = counts
                .entry((
                    step.name,
                    step.kind,
                    step.server,
                    step.over_tcp,
                    step.answers.is_some(),
                ))
                .or_default();
            *count = count.saturating_add(step.count);
        }
        counts.into_values().max().unwrap_or_default()
    }

    /// The seconds that the last one took. The types of a name are asked together.
    pub fn seconds(&self) -> f64 {
        let mut longest = BTreeMap::<_, f64>::new();
        for step in self.present() {
            let known = longest.entry((step.name, step.over_tcp)).or_default();
            *known = known.max(step.seconds);
        }
        longest.into_values().sum()
    }

    /// True if the resolver should try the name itself before the search list.
    pub fn is_absolute_first(&self) -> bool {
        (self.client.ndots).is_none_or(|ndots| self.name.matches('.').count() >= usize::from(ndots))
    }

    /// `NS/NAME` of the Service that it asked for in vain, and has not asked for since.
    pub fn missed_service(&self) -> Option<String> {
        let names = self
            .steps
            .iter()
            .filter(|of| of.reply == Reply::NoAddress(NoAddress::Nxdomain));
        let mut services =
            names.filter_map(|of| match of.name.split('.').collect::<Vec<_>>()[..] {
                [name, namespace, "svc", _, ..] => Some(format!("{namespace}/{name}")),
                _ => None,
            });
        services
            .next()
            .filter(|_| self.found().next().is_none() && self.age() > LONGEST_LOOKUP)
    }
}

/// The lookups of a node's pods. There are none unless a user asks.
#[derive(Debug, Default)]
pub struct Lookups<'a> {
    by_pod: BTreeMap<&'a str, Vec<Lookup<'a>>>,
    /// The place among its pod's lookups, by the pod and a name that it has tried.
    places: BTreeMap<(&'a str, &'a str), usize>,
}

impl<'a> Lookups<'a> {
    /// Takes the events of the window.
    pub fn of(counters: &Counters<'a>, events: &Events<'a>) -> Self {
        let clients = &counters.snapshot.looked_up;
        if clients.is_empty() {
            return Self::default();
        }
        let mut failed = failed_steps(counters, events);
        let of_pod = |client: &'a LookedUp| {
            let answered = client.answers.iter().take(MOST_ANSWERS).map(answered_step);
            let steps = answered.chain(
                failed
                    .remove(&*client.pod)
                    .unwrap_or_default()
                    .into_values(),
            );
            (
                &*client.pod,
                join(client, steps.collect(), counters.snapshot.window_seconds),
            )
        };
        let by_pod: BTreeMap<_, _> = clients.iter().map(of_pod).collect();
        let mut places = BTreeMap::new();
        for (pod, own) in &by_pod {
            for (place, lookup) in own.iter().enumerate() {
                places.extend(lookup.steps.iter().map(|step| ((*pod, step.name), place)));
            }
        }
        Self { by_pod, places }
    }

    /// Those of all pods.
    pub fn all(&self) -> impl Iterator<Item = &Lookup<'a>> {
        self.by_pod.values().flatten()
    }

    /// Those of one pod.
    pub fn of_pod(&self, pod: &str) -> &[Lookup<'a>] {
        self.by_pod.get(pod).map_or(&[], Vec::as_slice)
    }

    /// How many lookups of a pod are known to have got an address, from this server or from any. Also true if there may be more.
    pub fn with_address(&self, pod: &str, server: Option<SocketAddr>) -> (u64, bool) {
        let own = self.of_pod(pod);
        let mut is_sampled = own.first().is_none_or(|of| of.client.omitted > 0);
        let mut all = 0_u64;
        for lookup in own {
            let mut kinds = BTreeMap::<_, u64>::new();
            let found = lookup
                .steps
                .iter()
                .filter(|step| step.reply == Reply::Address);
            for step in found.filter(|step| server.is_none_or(|at| at == step.server)) {
                is_sampled |= step.answers.is_some_and(|of| of.sampled);
                let count = kinds.entry((step.kind, step.over_tcp)).or_default();
                *count = count.saturating_add(step.count);
            }
            all = all.saturating_add(kinds.into_values().max().unwrap_or_default());
        }
        (all, is_sampled)
    }

    /// The one in which this pod has tried this name.
    pub fn with_query(&self, pod: &str, name: &str) -> Option<&Lookup<'a>> {
        self.of_pod(pod).get(*self.places.get(&(pod, name))?)
    }
}

fn answered_step(answers: &Answers) -> Step<'_> {
    Step {
        name: &answers.qname,
        domain: None,
        kind: if answers.ipv6 { "AAAA" } else { "A" },
        server: answers.server,
        over_tcp: answers.over_tcp,
        reply: answers.answer.map_or(Reply::Address, Reply::NoAddress),
        count: answers.count,
        seconds: answers.seconds,
        age: answers.age_seconds,
        is_former: false,
        answers: Some(answers),
    }
}

type StepKey<'a> = (&'a str, &'a str, SocketAddr, bool, Reply);

/// By pod.
fn failed_steps<'a>(
    counters: &Counters,
    events: &Events<'a>,
) -> BTreeMap<&'a str, BTreeMap<StepKey<'a>, Step<'a>>> {
    let mut all = BTreeMap::<_, BTreeMap<_, Step>>::new();
    for &event in events
        .iter()
        .filter(|of| of.kind == Kind::DnsFailure && !of.is_pod_replaced)
    {
        let name = event.name.as_deref().filter(|name| !name.is_empty());
        let Some((name, server)) = name.zip(event.destination) else {
            continue;
        };
        let (kind, reply) = if event.is_malformed() {
            ("", Reply::Malformed)
        } else {
            let outcome = event.outcome.map_or("failed", Outcome::name);
            (
                event.name_type.as_deref().unwrap_or_default(),
                Reply::Failed(outcome),
            )
        };
        let (own, key) = (
            all.entry(&*event.pod).or_default(),
            (name, kind, server, event.over_tcp, reply),
        );
        let before = own.get(&key).map_or(0, |step| step.count);
        let step = Step {
            name,
            domain: None,
            kind,
            server,
            over_tcp: event.over_tcp,
            reply,
            count: before.saturating_add(event.count),
            seconds: event.waited.unwrap_or_default(),
            age: counters.age(event.time).max(0.0),
            is_former: false,
            answers: None,
        };
        own.insert(key, step);
    }
    all
}

/// The names that a search may have turned into this one, each with the place of its domain in the search list.
fn stems<'a>(name: &'a str, search: &'a [String]) -> impl Iterator<Item = (&'a str, usize)> {
    let stem = move |domain: &String| name.strip_suffix(domain.as_str())?.strip_suffix('.');
    search
        .iter()
        .enumerate()
        .filter_map(move |(place, domain)| Some((stem(domain)?, place)))
}

/// Every search begins with the first domain. So a stem is a wanted name only if it was tried with that domain, and each tried
/// name goes to the stem that explains most.
fn join<'a>(client: &'a LookedUp, steps: Vec<Step<'a>>, window: f64) -> Vec<Lookup<'a>> {
    let search = &client.search[..client.search.len().min(MOST_DOMAINS)];
    let tried: BTreeSet<&str> = steps.iter().map(|step| step.name).collect();
    let first = |name: &'a str| {
        stems(name, search)
            .find(|(_, place)| *place == 0)
            .map(|(stem, _)| stem)
    };
    let mut sizes: BTreeMap<&str, usize> = tried
        .iter()
        .filter_map(|name| Some((first(name)?, 0)))
        .collect();
    for name in &tried {
        for stem in stems(name, search).map(|(stem, _)| stem).chain([*name]) {
            sizes.entry(stem).and_modify(|size| *size += 1);
        }
    }
    let mut by_name = BTreeMap::<&str, Vec<(usize, Step)>>::new();
    for step in steps {
        let searched = stems(step.name, search).map(|(stem, place)| (stem, Some(place)));
        let size = |(stem, _): &(&str, _)| sizes.get(stem).copied().unwrap_or_default();
        let is_open = |of: &(&str, _)| size(of) > 1;
        let best = searched
            .chain([(step.name, None)])
            .filter(is_open)
            .max_by_key(size);
        let (name, place) = best.unwrap_or((step.name, None));
        let domain = place.map(|place| search[place].as_str());
        by_name
            .entry(name)
            .or_default()
            .push((place.map_or(0, |place| place + 1), Step { domain, ..step }));
    }
    let lookup = |(name, mut steps): (&'a str, Vec<(usize, Step<'a>)>)| {
        let latest = steps
            .iter()
            .map(|(_, step)| step.age)
            .fold(f64::MAX, f64::min);
        steps.retain(|(_, step)| {
            step.age <= window.max(latest + LONGEST_LOOKUP) || step.reply == Reply::Address
        });
        let mut newest = BTreeMap::<_, f64>::new();
        for (_, step) in &steps {
            let known = newest.entry((step.name, step.kind)).or_insert(step.age);
            *known = known.min(step.age);
        }
        for (_, step) in &mut steps {
            // An address ends a lookup, so no other step of it is much later.
            let rival = if step.reply == Reply::Address {
                latest
            } else {
                newest[&(step.name, step.kind)]
            };
            step.is_former = step.age > rival + SEEN_WITHIN;
        }
        let mut lookup = Lookup {
            client,
            name,
            short_name: first(name).filter(|_| steps.iter().all(|(place, _)| *place == 0)),
            steps: Vec::new(),
        };
        // Some resolvers ignore `ndots`, but none goes on after an address.
        let found: Vec<usize> = (steps
            .iter()
            .filter(|(_, step)| step.reply == Reply::Address && !step.is_former))
        .map(|(place, _)| *place)
        .collect();
        let is_last = |place: usize| place == 0 && !lookup.is_absolute_first();
        steps.sort_by_key(|(place, step)| {
            (
                step.is_former,
                found.contains(place),
                is_last(*place),
                *place,
                step.over_tcp,
                step.kind,
                step.reply,
            )
        });
        lookup.steps = steps.into_iter().map(|(_, step)| step).collect();
        lookup
    };
    by_name.into_iter().map(lookup).collect()
}
