//! Finds the findings of one fault. Each node has judged alone, so one fault may be a dropped packet on one node, a timeout
//! without a cause on another, and an unready Service on a third.
//!
//! Findings belong together if a verdict of that time (`judged`) has them in one chain, or if they have the key of one fault.
//! Observations are removed sooner than findings. So without a verdict, two findings are also linked if they are about the same
//! calls, or if the server of one is a failing caller of the other. Time alone links nothing.
//!
//! A finding joins at most one other. So one that fits two faults does not make one of them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use tracer_model::history::{Change, Course, Entry, Severity, Ties};
use tracer_model::owner::OwnerRef;

use super::history::{PRESENT, PastFinding};
use crate::evidence::hop::Hop;
use crate::link::merge::Sets;
use crate::thresholds::{CAUSE_LAGS, EFFECT_FOLLOWS, LONGEST_FLAP};
use crate::words::seconds_between;

/// Most findings with which one is compared for each thing that they share: those that began last before it.
const CANDIDATES: usize = 64;
/// Most steps from a finding to its root.
const DEPTH: usize = 32;

/// For a finding that has neither an end nor a present state.
static NO_COURSE: LazyLock<Course> = LazyLock::new(Course::default);

/// A finding of one node.
pub(super) struct Member<'a> {
    pub node: &'a str,
    pub finding: &'a PastFinding,
    pub course: &'a Course,
    /// The entry that describes it best.
    pub best: &'a Entry,
    /// Its first entry.
    pub start: SystemTime,
    /// Its last failure, or now if it goes on.
    pub last: SystemTime,
    /// The worst that it has had.
    pub severity: Severity,
    /// True if its server may fail only because of the root.
    pub is_effect: bool,
}

impl<'a> Member<'a> {
    pub fn of(node: &'a str, finding: &'a PastFinding, now: SystemTime) -> Self {
        let (start, first) = &finding.entries[0];
        let entries = finding.entries.iter().map(|(_, entry)| entry);
        let course = finding.summary().and_then(|(_, of)| of.course.as_deref());
        let course = course.unwrap_or(&NO_COURSE);
        let is_best = |of: &&Entry| of.cause == course.ties.cause && of.change != Change::Ended;
        Self {
            node,
            finding,
            best: entries.clone().find(is_best).unwrap_or(first),
            start: *start,
            last: finding.end().unwrap_or(now).max(*start),
            severity: entries.map(|of| of.severity).max().unwrap_or_default(),
            is_effect: false,
            course,
        }
    }

    pub const fn ties(&self) -> &'a Ties {
        &self.course.ties
    }

    /// Its last failure so far. One node may take longer than another to call that the end.
    fn failed(&self) -> SystemTime {
        self.finding.summary().map_or(self.last, |(time, _)| *time)
    }

    /// The first failure of any pod. The history of one pod lacks the entries from before that pod was named.
    pub fn first_failure(&self) -> SystemTime {
        let pods = self.course.pods.keys();
        pods.filter_map(|pod| self.start_of(pod))
            .fold(self.start, SystemTime::min)
    }

    /// The first failure of the latest pod with this name, unless that is the start.
    pub fn start_of(&self, pod: &str) -> Option<SystemTime> {
        let (pods, totals) = (&self.course.pods, &self.course.totals);
        let is_shared = pods.len() > 1 || totals.iter().any(|of| !of.earlier_pods.is_empty());
        // A warning begins before any failure.
        let own = pods
            .get(pod)
            .filter(|_| is_shared && self.finding.entries[0].1.pod_count > 0)?;
        self.failed()
            .checked_sub(Duration::from_millis(own.milliseconds))
    }

    pub fn is_at(&self, hop: Hop) -> bool {
        self.best.hop == hop.name()
    }

    /// Of the findings of a fault, the greatest describes it.
    fn strength(&self) -> impl Ord + use<'a> {
        let (ties, lasted) = (self.ties(), self.last.duration_since(self.start).ok());
        let is_exact = !ties.is_of_family(&ties.cause);
        // One that has ended at once was a passing state, such as a pod that shuts down.
        let lasts = lasted.is_some_and(|of| of.as_secs_f64() > CAUSE_LAGS);
        let is_present_root = self
            .finding
            .chains
            .get(&PRESENT)
            .is_some_and(|place| place.incident == 0);
        let knows = (
            self.course.part_of.is_none(),
            ties.rank,
            is_present_root,
            lasts,
            is_exact,
        );
        (
            knows,
            self.severity,
            lasted,
            Reverse((self.node, self.best.finding)),
        )
    }

    /// The named servers that may fail only because their own calls do. With `on_sick_node`, that is any server of calls
    /// without a cause.
    fn awaited(&self, on_sick_node: bool) -> impl Iterator<Item = &'a String> + use<'a> {
        let ties = self.ties();
        let lacks_cause = on_sick_node && ties.rank < Ties::EXPLAINED;
        let others = ties.servers.iter().filter(move |_| lacks_cause);
        let all = ties.waits_for.iter().chain(others);
        all.filter(|pod| OwnerRef::of(pod).is_known())
    }

    /// Where its calls go.
    fn peers(&self) -> impl Iterator<Item = Key<'a>> + use<'a> {
        let ties = self.ties();
        let services = ties.services.iter().map(|name| Key::Service(name));
        ties.endpoints
            .iter()
            .copied()
            .map(Key::Endpoint)
            .chain(services)
    }

    /// How it follows from another finding, if no verdict has both.
    fn link(&self, other: &Self) -> Option<Link> {
        let mut verdicts = self.finding.chains.keys();
        if !self.is_during(other)
            || verdicts.any(|verdict| other.finding.chains.contains_key(verdict))
        {
            return None;
        }
        let (own, others) = (self.ties(), other.ties());
        let is_weaker = self.strength() < other.strength();
        let same_client =
            !own.pods.is_disjoint(&others.pods) || !own.clients.is_disjoint(&others.clients);
        let same_endpoint = !own.endpoints.is_disjoint(&others.endpoints) && !self.exceeds(other);
        // Before a backend is chosen, it does not matter which one it is.
        let same_service = other.is_at(Hop::Service) && !own.services.is_disjoint(&others.services);
        let is_at_server = other.is_at(Hop::ServerPod)
            || self.node != other.node && !own.endpoints.is_disjoint(&others.witnessed);
        if is_weaker && same_client && (same_endpoint || same_service) {
            Some(Link::SameCalls)
        } else if is_weaker
            && own.rank < Ties::EXPLAINED
            && (same_service || same_endpoint && is_at_server)
        {
            Some(Link::SameServer)
        } else {
            let follows = seconds_between(other.start, self.start) <= EFFECT_FOLLOWS
                && other.severity > Severity::Info;
            (follows
                && self
                    .awaited(other.severity == Severity::Critical)
                    .any(|pod| others.pods.contains(pod)))
            .then_some(Link::ServerWaits)
        }
    }

    /// True if most of its clients and servers are not those of the other. A node that knows no cause may have put the
    /// calls of two faults into one finding.
    fn exceeds(&self, other: &Self) -> bool {
        let (own, others) = (self.ties(), other.ties());
        let clients = self.best.pod_count.min(own.clients.len() as u64);
        clients > 1
            && 2 * own.clients.intersection(&others.clients).count() as u64 <= clients
            && 2 * own.endpoints.intersection(&others.endpoints).count() <= own.endpoints.len()
    }

    /// True if it has not begun before the other, nor long after the other's last failure.
    fn is_during(&self, other: &Self) -> bool {
        seconds_between(other.start, self.start) >= -CAUSE_LAGS
            && seconds_between(other.last, self.start) <= LONGEST_FLAP
            && seconds_between(other.last, self.last) <= EFFECT_FOLLOWS
    }
}

/// How a finding follows from another, the weakest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Link {
    /// Both have the same cause and object.
    SameCause,
    /// Its server is a failing client of the other.
    ServerWaits,
    /// It lacks a cause, and the other has one at its server.
    SameServer,
    /// Both have the same client and server.
    SameCalls,
    /// A verdict has it as an effect of the other.
    Effect,
    /// A verdict has both as one fault.
    SameIncident,
    /// The agent has seen its failures pass to the other.
    TakenOver,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Key<'a> {
    Endpoint(SocketAddr),
    Service(&'a str),
    /// A pod whose own calls fail.
    Caller(&'a str),
}

/// For each finding, the place of the one that it follows from.
struct Parents(Vec<Option<(usize, Link)>>);

impl Parents {
    /// The steps to the root.
    fn way(&self, from: usize) -> impl Iterator<Item = (usize, Link)> {
        std::iter::successors(self.0[from], |(at, _)| self.0[*at]).take(DEPTH)
    }

    fn root(&self, of: usize) -> usize {
        self.way(of).last().map_or(of, |(root, _)| root)
    }

    /// Does nothing if it has a parent, or if pods wait for each other.
    fn set(&mut self, child: usize, parent: usize, link: Link) {
        if self.0[child].is_none() && self.root(parent) != child {
            self.0[child] = Some((parent, link));
        }
    }
}

/// The findings of each fault: first the one with the cause, then the others by their start.
pub(super) fn faults(mut members: Vec<Member<'_>>) -> Vec<Vec<Member<'_>>> {
    members.sort_by_key(|of| (of.start, of.node));
    let mut parents = Parents(vec![None; members.len()]);
    link_taken_over(&members, &mut parents);
    link_by_verdicts(&members, &mut parents);
    link_calls(&members, &mut parents);
    link_causes(&members, &mut parents);
    let mut faults: BTreeMap<usize, Vec<Member>> = BTreeMap::new();
    for (place, mut member) in members.into_iter().enumerate() {
        member.is_effect = parents
            .way(place)
            .any(|(_, link)| matches!(link, Link::Effect | Link::ServerWaits));
        let root = parents.root(place);
        let fault = faults.entry(root).or_default();
        fault.insert(if root == place { 0 } else { fault.len() }, member);
    }
    faults.into_values().collect()
}

fn link_taken_over(members: &[Member], parents: &mut Parents) {
    let numbers = members.iter().map(|of| (of.node, of.best.finding));
    let places: HashMap<(&str, u64), usize> = numbers.zip(0..).collect();
    for (place, member) in members.iter().enumerate() {
        if let Some(number) = member.course.part_of
            && let Some(&other) = places.get(&(member.node, number))
            && member.is_during(&members[other])
        {
            parents.set(place, other, Link::TakenOver);
        }
    }
}

/// Takes the chains of the verdicts as they are, those of the latest verdict first.
fn link_by_verdicts(members: &[Member], parents: &mut Parents) {
    // By verdict and chain: the findings of each incident.
    let mut chains: BTreeMap<(usize, usize), BTreeMap<usize, Vec<usize>>> = BTreeMap::new();
    for (place, member) in members.iter().enumerate() {
        for (verdict, at) in &member.finding.chains {
            let chain = chains.entry((*verdict, at.chain)).or_default();
            chain.entry(at.incident).or_default().push(place);
        }
    }
    for incidents in chains.values().rev() {
        let mut root = None;
        for (number, findings) in incidents {
            // One that is linked already takes the others into its fault.
            let rank = |at: &&usize| (parents.0[**at].is_some(), members[**at].strength());
            let Some(&lead) = findings.iter().max_by_key(rank) else {
                continue;
            };
            let same = findings.iter().map(|of| (*of, lead, Link::SameIncident));
            for (child, parent, link) in same.chain(root.map(|root| (lead, root, Link::Effect))) {
                parents.set(child, parent, link);
            }
            if *number == 0 {
                root = Some(lead);
            }
        }
    }
}

fn link_calls(members: &[Member], parents: &mut Parents) {
    let mut index: HashMap<Key, Vec<usize>> = HashMap::new();
    for (place, member) in members.iter().enumerate() {
        let callers = member.ties().pods.iter().map(|pod| Key::Caller(pod));
        for key in member.peers().chain(callers) {
            index.entry(key).or_default().push(place);
        }
    }
    // The latest first, so that the first of a cycle is its root.
    for (place, member) in members.iter().enumerate().rev() {
        let servers = member.awaited(true).map(|pod| Key::Caller(pod));
        let lists = member
            .peers()
            .chain(servers)
            .filter_map(|key| index.get(&key));
        let mut candidates: Vec<usize> = lists
            .flat_map(|all| {
                let end = all.partition_point(|at| {
                    seconds_between(member.start, members[*at].start) <= CAUSE_LAGS
                });
                all[..end].iter().rev().take(CANDIDATES).copied()
            })
            .filter(|at| *at != place)
            .collect();
        candidates.sort_unstable();
        candidates.dedup();
        let links = candidates
            .into_iter()
            .filter_map(|at| Some((member.link(&members[at])?, at)));
        if let Some((link, parent)) =
            links.max_by_key(|(link, at)| (*link, members[*at].strength()))
        {
            parents.set(place, parent, link);
        }
    }
}

fn link_causes(members: &[Member], parents: &mut Parents) {
    let mut sets = Sets::new(members.len());
    let mut latest: HashMap<&str, usize> = HashMap::new();
    for (place, member) in members.iter().enumerate() {
        for key in &member.ties().faults {
            let other = latest.entry(key).or_insert(place);
            if seconds_between(members[*other].last, member.start) <= EFFECT_FOLLOWS {
                sets.join(*other, place);
            }
            if member.last > members[*other].last {
                *other = place;
            }
        }
    }
    for group in sets.groups(0..members.len()).into_values() {
        let strongest = group.iter().max_by_key(|at| members[**at].strength());
        for place in &group {
            parents.set(*place, *strongest.unwrap_or(place), Link::SameCause);
        }
    }
}
