//! Follows failing lookups from their client through the DNS servers to the one that first fails them, and compares what that one
//! fails with what it answers. It knows no cause.

mod ceiling;
mod compare;

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::rc::Rc;

use tracer_common::dns;
use tracer_model::{
    directory::Directory,
    event::{DropReason, FailureKind, NoAddress},
    facts::{QueryGroup, QueryResult, QuerySample},
    flow::Side,
};

use self::compare::Row;
use crate::evidence::cluster::Node;
use crate::evidence::failure::DNS_PORT;
use crate::symptoms::lookups::{Followed, Forwards, Origin, Property, Shared};
use crate::symptoms::{Group, Symptom};
use crate::thresholds::{
    MOST_CANDIDATES, MOST_FOLLOWED, MOST_FORWARDERS, NEARLY_ALL, is_most, ratio,
};

/// Results that one fault gives side by side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Class {
    Errors,
    Waits,
    Empty,
    Truncated,
    Contradicted,
}

impl Class {
    const fn of(result: QueryResult) -> Option<Self> {
        Some(match result {
            QueryResult::Answer | QueryResult::Negative => return None,
            QueryResult::Contradicted => Self::Contradicted,
            QueryResult::Empty => Self::Empty,
            QueryResult::Truncated => Self::Truncated,
            QueryResult::Slow | QueryResult::Silent => Self::Waits,
            QueryResult::Servfail | QueryResult::Refused | QueryResult::Error => Self::Errors,
        })
    }

    fn has(self, group: &QueryGroup) -> bool {
        Self::of(group.result) == Some(self)
    }

    /// True if a server's client gets such a result when these queries of the server fail.
    fn may_follow(self, own: &QueryGroup) -> bool {
        matches!(
            (self, Self::of(own.result)),
            (Self::Errors, Some(Self::Errors)) | (Self::Errors | Self::Waits, Some(Self::Waits))
        )
    }

    /// That of the forwarded query, if its failure is what the server passes on.
    fn passed_on(group: &QueryGroup) -> Option<Self> {
        Self::of(group.forwarded?.result)
    }
}

/// A sample, and the node of its pod.
type Placed<'a> = (Node<'a>, &'a QuerySample);

/// The node, the pod, the server that it asks, and how it fails. A server's own symptom has no server.
type Start<'a> = (&'a str, &'a str, Option<IpAddr>, Class);

/// The samples of all nodes.
#[derive(Default)]
pub struct Lookups<'a> {
    directory: Option<&'a Directory>,
    /// By node, pod and side.
    samples: HashMap<(&'a str, &'a str, Side), Placed<'a>>,
    /// By the side of the sample, and its own address.
    at: HashMap<(Side, IpAddr), Vec<Placed<'a>>>,
    /// By the side of the sample, and an address at its other end.
    with: HashMap<(Side, IpAddr), Vec<Placed<'a>>>,
    known: RefCell<HashMap<Start<'a>, Option<Rc<Followed<'a>>>>>,
    /// What the clients of an address have in common, for those beyond [`MOST_FOLLOWED`].
    shared: RefCell<HashMap<Server, Rc<Followed<'a>>>>,
}

/// An address that is asked, and how it fails.
type Server = (Option<IpAddr>, Class);

/// The sums of some counts by key, the largest first.
fn ranked<T: Ord>(counts: impl Iterator<Item = (T, u64)>) -> Vec<(T, u64)> {
    let mut sums = BTreeMap::new();
    for (key, count) in counts {
        let sum: &mut u64 = sums.entry(key).or_default();
        *sum = sum.saturating_add(count);
    }
    let mut sums = Vec::from_iter(sums);
    sums.sort_by_key(|(_, sum)| Reverse(*sum));
    sums
}

fn sum(counts: impl Iterator<Item = u64>) -> u64 {
    counts.fold(0, u64::saturating_add)
}

impl<'a> Lookups<'a> {
    /// Builds the indexes.
    pub fn of(nodes: &[Node<'a>], directory: Option<&'a Directory>) -> Self {
        let mut all = Self {
            directory,
            ..Self::default()
        };
        for node in nodes {
            let samples = node.evidence.facts().names.queries.iter();
            for sample in samples.filter(|of| of.is_within_limits()) {
                all.samples
                    .insert((node.name, &sample.pod, sample.side), (*node, sample));
                for address in &sample.addresses {
                    all.at
                        .entry((sample.side, *address))
                        .or_default()
                        .push((*node, sample));
                }
                let peers: BTreeSet<IpAddr> =
                    sample.groups.iter().filter_map(|of| of.peer).collect();
                for peer in peers {
                    all.with
                        .entry((sample.side, peer))
                        .or_default()
                        .push((*node, sample));
                }
            }
        }
        all
    }

    /// Sets [`Symptom::followed`], and adds its groups to the contrast.
    pub fn locate(&self, node: &'a str, symptom: &mut Symptom<'a>) {
        let Some(start @ (_, pod, called, class)) =
            start(node, symptom).filter(|_| !self.samples.is_empty())
        else {
            return;
        };
        let are_many = self.known.borrow().len() >= MOST_FOLLOWED;
        let follow = || {
            let side = if called.is_some() {
                Side::Client
            } else {
                Side::Server
            };
            let own = *self.samples.get(&(node, pod, side))?;
            let mut shared = self.shared.borrow_mut();
            if let Some(alike) = shared.get(&(called, class)).filter(|_| are_many) {
                let (client, alike) = (own.1, Followed::clone(alike));
                return Some(Rc::new(Followed { client, ..alike }));
            }
            let mut followed = self.follow(own, called, class)?;
            followed.called = called;
            if let Some(clients) =
                called.and_then(|to| self.passed_on_for(own, to, class, &followed))
            {
                followed.shared = vec![clients];
            }
            let followed = Rc::new(followed);
            if followed.is_of_any_client() {
                shared
                    .entry((called, class))
                    .or_insert_with(|| followed.clone());
            }
            Some(followed)
        };
        let mut known = self.known.borrow_mut();
        symptom
            .followed
            .clone_from(known.entry(start).or_insert_with(follow));
        if let Some(followed) = &symptom.followed
            && (!followed.shared.is_empty() || !followed.forwarders.is_empty())
        {
            symptom.contrast = Some(
                followed
                    .shared
                    .iter()
                    .cloned()
                    .map(Group::Queries)
                    .collect(),
            );
        }
    }

    /// The only clients to which the first server passes failures on. Its upstream server sees all of them as one.
    fn passed_on_for(
        &self,
        client: Placed<'a>,
        called: IpAddr,
        class: Class,
        followed: &Followed,
    ) -> Option<Shared<'a>> {
        if followed.forwarders.is_empty() || !followed.properties().all(Property::is_limit) {
            return None;
        }
        let itself = self
            .samples
            .get(&(client.0.name, &*client.1.pod, Side::Server));
        let servers = itself
            .map_or_else(|| self.servers(client, called), |of| vec![*of])
            .into_iter();
        let rows: Vec<Row> = servers.flat_map(|of| Row::all(of, class)).collect();
        // A limit may hit only the busy client, but not each of its queries.
        let (group, _) = compare::by_client(&rows, &|address| self.name(address))?;
        (followed.shared.is_empty() || group.fail_nearly_all()).then_some(group)
    }

    fn follow(
        &self,
        start: Placed<'a>,
        mut called: Option<IpAddr>,
        mut class: Class,
    ) -> Option<Followed<'a>> {
        let (mut askers, mut forwarders) = (vec![start], Vec::new());
        // A server's own lookups are those that it forwards.
        if called.is_some()
            && self
                .samples
                .contains_key(&(start.0.name, &*start.1.pod, Side::Server))
        {
            forwarders.push(&*start.1.pod);
        }
        while forwarders.len() <= MOST_FORWARDERS {
            let servers = called.map_or_else(|| vec![start], |to| self.servers(askers[0], to));
            let failing = failing(&servers, called.map(|_| askers[0]), class);
            let is_theirs =
                called.is_none_or(|to| accounts_for(&servers, &failing, askers[0].1, to, class));
            let Some((_, first)) = failing.first().filter(|_| is_theirs) else {
                let rows = self.rows_of_askers(&askers, called?, class)?;
                return self.compare(start.1, forwarders, &rows, class);
            };
            // A truncated answer has sent the client to TCP, and the server cannot ask that way either.
            let lacks_tcp =
                |(place, of): &(usize, &QueryGroup)| of.over_tcp && cannot_connect(servers[*place]);
            let truncates = |(_, of): &Placed| {
                of.groups
                    .iter()
                    .any(|of| Class::passed_on(of) == Some(Class::Truncated))
            };
            if failing.iter().all(lacks_tcp)
                && servers.iter().any(truncates)
                && class != Class::Truncated
            {
                class = Class::Truncated;
                continue;
            }
            let all = sum(failing.iter().map(|(_, of)| of.count));
            let passed = failing.iter().filter_map(|(place, of)| {
                Some((
                    (*place, of.forwarded?.address, of.forwarded?.result),
                    of.count,
                ))
                .filter(|_| Class::passed_on(of).is_some())
            });
            let mut passed = ranked(passed);
            let as_client = |(node, of): &Placed<'a>| {
                self.samples
                    .get(&(node.name, &*of.pod, Side::Client))
                    .copied()
            };
            if passed.is_empty() && first.forwarded.is_none() {
                // A server that follows an alias or a search list asks for other names than its client.
                let own = servers
                    .iter()
                    .enumerate()
                    .filter_map(|(place, of)| Some((place, as_client(of)?.1)));
                let own =
                    own.flat_map(|(place, of)| of.groups.iter().map(move |group| (place, group)));
                let own = own.filter(|(_, of)| class.may_follow(of));
                passed = ranked(
                    own.filter_map(|(place, of)| Some(((place, of.peer?, of.result), of.count))),
                );
            }
            if !is_most(sum(passed.iter().map(|(_, count)| *count)), all) {
                let class = if class.has(first) {
                    class
                } else {
                    Class::of(first.result)?
                };
                return self.compare(
                    start.1,
                    forwarders,
                    &rows_of_servers(&servers, class),
                    class,
                );
            }
            let ((place, upstream, result), _) = passed[0];
            askers = vec![as_client(&servers[place])?];
            let others = servers
                .iter()
                .enumerate()
                .filter(|(other, _)| *other != place);
            askers.extend(others.filter_map(|(_, of)| as_client(of)));
            forwarders.push(&askers[0].1.pod);
            (called, class) = (Some(upstream), Class::of(result)?);
        }
        None
    }

    /// The servers that get the queries which a client sends to this address.
    fn servers(&self, (node, client): Placed<'a>, called: IpAddr) -> Vec<Placed<'a>> {
        let at = |address: IpAddr| {
            self.at
                .get(&(Side::Server, address))
                .into_iter()
                .flatten()
                .copied()
        };
        let is_here = |(other, of): &Placed| {
            other.name == node.name && (!called.is_loopback() || of.pod == client.pod)
        };
        // Each node's cache has the same address.
        let mut found: Vec<Placed> = at(called).filter(is_here).collect();
        if found.is_empty() && !called.is_loopback() {
            let direct = at(called).filter(|_| at(called).nth(1).is_none());
            let behind = self.backends(node, called).into_iter().flat_map(at);
            // If it asks only one address, each server that sees it is behind that.
            let has_one = client.groups.iter().all(|of| of.peer == Some(called));
            let seeing = client
                .addresses
                .iter()
                .filter(|own| has_one && !node.own_addresses().any(|of| of == **own));
            let seeing = seeing
                .filter_map(|own| self.with.get(&(Side::Server, *own)))
                .flatten();
            found = direct
                .chain(behind)
                .chain(seeing.copied())
                .take(MOST_CANDIDATES)
                .collect();
        }
        found.sort_by_key(|(node, of)| (&of.pod, node.name));
        found.dedup_by_key(|(node, of)| (&of.pod, node.name));
        found
    }

    /// The addresses behind a Service, as far as this node or the API server shows them.
    fn backends(&self, node: Node<'a>, called: IpAddr) -> BTreeSet<IpAddr> {
        let failing = node.evidence.dns_servers.failing_backends.iter();
        let failing = failing.filter(|((service, _), _)| service.ip() == called);
        let listed = failing.clone().take(1).filter_map(|(_, events)| {
            self.directory?
                .endpoints(events.last()?.peer.as_ref()?.service.as_ref()?)
        });
        let answering = node.evidence.facts().names.answering.iter();
        (failing.map(|((_, backend), _)| *backend))
            .chain(listed.flat_map(|of| of.listed.iter().copied()))
            .chain(
                answering
                    .filter(|of| of.server.ip() == called)
                    .map(|of| of.backend),
            )
            .map(|of| of.ip())
            .collect()
    }

    /// The queries of some clients, and those of others to the same address. `None` if they do not fail at that address.
    fn rows_of_askers(
        &self,
        askers: &[Placed<'a>],
        called: IpAddr,
        class: Class,
    ) -> Option<Vec<Row<'a>>> {
        // A load balancer at the socket has sent them to the backends.
        let backends = self.backends(askers[0].0, called);
        let is_called = |of: &QueryGroup| {
            of.peer
                .is_some_and(|peer| peer == called || backends.contains(&peer))
        };
        askers[0]
            .1
            .groups
            .iter()
            .find(|of| is_called(of) && class.has(of))?;
        Some(askers.iter().flat_map(|of| Row::all(*of, class)).collect())
    }

    /// `rows`: the queries at the origin. `None` if none of them fails.
    fn compare(
        &self,
        client: &'a QuerySample,
        forwarders: Vec<&'a str>,
        rows: &[Row<'a>],
        class: Class,
    ) -> Option<Followed<'a>> {
        let failed = || rows.iter().filter(|of| of.fails);
        let side = failed().next()?.sample.side;
        let mut shared = compare::shared(rows, &client.search, &|address| self.name(address));
        let origin = if side == Side::Server {
            let pods = ranked(failed().map(|of| (&*of.sample.pod, of.group.count)));
            Origin::Pod {
                pods: pods.into_iter().map(|(pod, _)| pod).collect(),
                forwards: self.forwards(rows),
            }
        } else {
            let peers = ranked(failed().filter_map(|of| Some((of.group.peer?, of.group.count))));
            Origin::Addresses(peers.into_iter().map(|(peer, _)| peer).collect())
        };
        if let (Origin::Addresses(addresses), true) = (&origin, shared.is_empty()) {
            shared.extend(
                addresses
                    .first()
                    .and_then(|at| self.among_clients(rows, *at, class)),
            );
        }
        let mut result = ranked(failed().map(|of| (of.group.result, of.group.count)))[0].0;
        if result == QueryResult::Silent && failed().any(is_answered_late) {
            result = QueryResult::Slow;
        }
        let places = compare::failing_places(rows);
        let is_at_origin = |row: &&Row| places.contains(&row.place());
        let at_origin = || rows.iter().filter(is_at_origin);
        let count =
            |is: fn(&Row) -> bool| sum(at_origin().filter(|of| is(of)).map(|of| of.group.count));
        let in_group = |name: &&str| {
            shared.iter().all(|of| match of.property {
                Property::Zone(zone) | Property::SearchDomain(zone) => name.ends_with(zone),
                _ => true,
            })
        };
        let names = ranked(failed().map(|of| (&*of.group.domain, of.group.count)));
        Some(Followed {
            client,
            called: None,
            forwarders,
            origin,
            result,
            counts: [count(|of| of.fails), count(|_| true)],
            example: names
                .into_iter()
                .map(|(name, _)| name)
                .find(in_group)
                .unwrap_or_default(),
            are_most_negative: is_most(
                count(|of| of.group.result == QueryResult::Negative),
                count(|of| !of.fails),
            ),
            shared,
        })
    }

    /// Only these clients fail at a server whose own socket is not seen.
    fn among_clients(&self, rows: &[Row<'a>], server: IpAddr, class: Class) -> Option<Shared<'a>> {
        let others = self
            .with
            .get(&(Side::Client, server))?
            .iter()
            .take(MOST_CANDIDATES);
        let others = others.filter(|(_, of)| rows.iter().all(|row| !std::ptr::eq(row.sample, *of)));
        let all = rows
            .iter()
            .copied()
            .chain(others.flat_map(|of| Row::all(*of, class)));
        compare::clients(
            &all.filter(|of| of.group.peer == Some(server))
                .collect::<Vec<_>>(),
        )
    }

    fn forwards(&self, rows: &[Row<'a>]) -> Forwards {
        let failed = || rows.iter().filter(|of| of.fails);
        let upstreams =
            ranked(failed().map(|of| (of.group.forwarded.map(|to| to.address), of.group.count)));
        let asks = |row: &Row<'a>| {
            self.samples
                .contains_key(&(row.node.name, &*row.sample.pod, Side::Client))
        };
        match upstreams[0].0 {
            Some(upstream) => Forwards::To(upstream),
            None if failed().any(asks) => Forwards::Others,
            None => Forwards::Nothing,
        }
    }

    /// The pod that sends queries from this address, or else the address.
    fn name(&self, address: IpAddr) -> String {
        let known = self.at.get(&(Side::Client, address)).map(Vec::as_slice);
        let hosts = self.directory.into_iter().flat_map(|of| &of.hosts);
        let pod = match known {
            Some([(node, only)]) if node.own_addresses().all(|own| own != address) => {
                Some(&only.pod)
            }
            _ => hosts
                .filter(|of| of.addresses.contains(&address))
                .find_map(|of| of.pod.as_ref()),
        };
        pod.map_or_else(|| address.to_string(), Clone::clone)
    }
}

/// `None` for a symptom that is not about DNS.
fn start<'a>(node: &'a str, symptom: &Symptom<'a>) -> Option<Start<'a>> {
    let pod = symptom.pod.filter(|_| !symptom.is_pod_replaced)?;
    let called = symptom.called.or_else(|| symptom.missing_name?.server);
    let class = match (symptom.counted(), symptom.missing_name) {
        (Some(FailureKind::Unanswered), _) => return Some((node, pod, None, Class::Waits)),
        (Some(FailureKind::Dns(dns::Cause::Server)), _) => Class::Errors,
        (Some(FailureKind::Dns(_) | FailureKind::Slow(_)), _) if symptom.lacks_answer() => {
            Class::Waits
        }
        // A truncated answer has sent the client to TCP.
        (Some(FailureKind::Connect(_)), _) if called?.port() == DNS_PORT => Class::Truncated,
        (_, Some(name)) => match name.answer {
            NoAddress::Empty => Class::Empty,
            NoAddress::Truncated => Class::Truncated,
            _ => Class::Contradicted,
        },
        _ => return None,
    };
    Some((node, pod, Some(called?.ip().to_canonical()), class))
}

/// The groups in which servers fail this client, each with the place of its server. The largest first.
fn failing<'a>(
    servers: &[Placed<'a>],
    client: Option<Placed<'a>>,
    class: Class,
) -> Vec<(usize, &'a QueryGroup)> {
    // A client may give up before the server does.
    let fails = |of: &QueryGroup| {
        class.has(of) || class == Class::Waits && Class::passed_on(of) == Some(class)
    };
    let all = (servers.iter().enumerate())
        .flat_map(|(place, (_, of))| of.groups.iter().map(move |group| (place, group)));
    let all = all.filter(|(_, of)| fails(of));
    let from = |is_own: &dyn Fn(Placed, Option<IpAddr>) -> bool| -> Vec<_> {
        all.clone()
            .filter(|(_, of)| client.is_none_or(|client| is_own(client, of.peer)))
            .collect()
    };
    let mut found =
        from(&|(_, client), peer| peer.is_some_and(|at| client.addresses.contains(&at)));
    if found.is_empty() {
        // It is masqueraded, or one of many.
        found = from(&|(node, _), peer| {
            peer.is_none_or(|at| node.own_addresses().any(|own| own == at))
        });
    }
    found.sort_by_key(|(_, of)| Reverse(of.count));
    found
}

/// False if the servers fail far fewer of a client's queries than the client sees fail. The others are lost on the way.
fn accounts_for(
    servers: &[Placed],
    failing: &[(usize, &QueryGroup)],
    client: &QuerySample,
    called: IpAddr,
    class: Class,
) -> bool {
    let sent = || client.groups.iter().filter(|of| of.peer == Some(called));
    let failed = sum(sent().filter(|of| class.has(of)).map(|of| of.count));
    let peers: BTreeSet<Option<IpAddr>> = failing.iter().map(|(_, of)| of.peer).collect();
    let got = servers.iter().flat_map(|(_, of)| &of.groups);
    let got = sum(got.filter(|of| peers.contains(&of.peer)).map(|of| of.count));
    let at_servers = ratio(sum(failing.iter().map(|(_, of)| of.count)), got);
    at_servers >= ratio(failed, sum(sent().map(|of| of.count))) * (1.0 - NEARLY_ALL)
}

/// True if a server's connects to a DNS port fail.
fn cannot_connect((node, server): Placed) -> bool {
    let mut events = node.evidence.events.iter();
    events.any(|of| {
        of.pod == server.pod
            && of.is_failed_connect()
            && of.destination.is_some_and(|to| to.port() == DNS_PORT)
    })
}

/// What a server passes on is not its own.
fn rows_of_servers<'a>(servers: &[Placed<'a>], class: Class) -> Vec<Row<'a>> {
    let rows = servers.iter().flat_map(|of| Row::all(*of, class));
    rows.filter(|of| Class::passed_on(of.group).is_none())
        .collect()
}

/// True if answers come after this client has closed its socket, where the samples do not see them.
fn is_answered_late(row: &Row) -> bool {
    let events = row.node.evidence.events.iter();
    let own = events.filter(|of| {
        of.pod == row.sample.pod
            && of.lookup_cause.is_some()
            && of.destination.map(|at| at.ip()) == row.group.peer
    });
    let late = own.clone().filter(|of| {
        of.drop_reason == Some(DropReason::NoSocket)
            || of.is_slow() && of.lookup_cause == Some(dns::Cause::Server)
    });
    is_most(late.count(), own.count())
}
