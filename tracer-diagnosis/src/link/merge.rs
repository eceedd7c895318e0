//! Merges symptoms into faults: one fault is one finding, however many pods, destinations and kinds of failure it has.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::SystemTime;

use tracer_model::event::FailureKind;

use tracer_model::facts::Relation;

use crate::cause_id::Trait;
use crate::causes::diagnoses::Seen;
use crate::causes::explanation::{Blame, UNKNOWN};
use crate::evidence::Evidence;
use crate::symptoms::{Symptom, What, count::sum};
use crate::thresholds::{BEGAN_TOGETHER, CLIENTS_STOPPED, FEW, MANY_SERVERS, PATTERN, is_most};
use crate::words::seconds_between;

/// The symptoms of each fault, the most important first. The first one has the cause.
pub fn merge<'a>(evidence: &Evidence, seen: Vec<Seen<'a>>) -> Vec<Vec<Seen<'a>>> {
    let (vague, clear): (Vec<Seen>, Vec<Seen>) =
        seen.into_iter().partition(|of| lacks_details(evidence, of));
    let (attached, rest) = attach(vague, &clear);
    let all: Vec<Seen> = clear.into_iter().chain(rest).collect();
    let mut sets = Sets::new(all.len());
    let (mut first_with, mut first_of) = (HashMap::new(), HashMap::new());
    for (place, Seen { cause, fault, .. }) in all.iter().enumerate() {
        if let Some(fault) = fault {
            sets.join(
                *first_of.entry((cause.family, fault)).or_insert(place),
                place,
            );
        }
        for key in cause.keys() {
            sets.join(*first_with.entry(key).or_insert(place), place);
        }
    }
    widen(&all, &mut sets);
    join_many_servers(&all, &mut sets);
    let mut faults = sets.groups(all.iter().copied());
    for fault in faults.values_mut() {
        // The calls may have gone to another server for a moment, long ago.
        let most = fault
            .iter()
            .map(|seen| seen.symptom)
            .max_by_key(|symptom| symptom.failed);
        let is_outdated = |own: &Symptom| {
            most.is_some_and(|most| {
                let times = own.last().zip(most.last());
                (own.pod, own.called) == (most.pod, most.called)
                    && own.server != most.server
                    && own.failed < FEW
                    && times
                        .is_some_and(|(own, most)| seconds_between(own, most) >= CLIENTS_STOPPED)
            })
        };
        fault.sort_by_key(|seen| (is_outdated(seen.symptom), importance(seen)));
    }
    for (place, seen) in attached {
        faults.entry(sets.root(place)).or_default().push(seen);
    }
    faults.into_values().collect()
}

/// Joins the names that the same pods cannot resolve, unless they have a more specific cause. The history needs them apart, because each name has its
/// own start and end.
pub fn join_missing_names(faults: Vec<Vec<Seen<'_>>>) -> Vec<Vec<Seen<'_>>> {
    let kind = |Seen { cause, symptom, .. }: &Seen| {
        // A name that resembles a Service has advice of its own.
        let found = symptom.missing_name.and_then(|name| name.found.as_ref());
        let is_vague = cause.id.has(Trait::VagueName)
            && found.is_none_or(|found| found.relation == Relation::Nothing);
        let is_malformed = symptom.missing_name.is_some_and(|name| name.flaw.is_some());
        (is_vague || is_malformed).then_some(is_malformed)
    };
    let (mut sets, mut first_with) = (Sets::new(faults.len()), HashMap::new());
    for (place, fault) in faults.iter().enumerate() {
        if let Some(kind) = kind(&fault[0]) {
            let pods: BTreeSet<_> = fault.iter().map(|of| of.symptom.pod).collect();
            let is_over = fault
                .iter()
                .all(|of| of.symptom.period.is_some_and(|of| of.is_over));
            sets.join(
                *first_with.entry((kind, pods, is_over)).or_insert(place),
                place,
            );
        }
    }
    let join = |mut group: Vec<Vec<_>>| {
        let rank = |first: &Seen| {
            (
                Reverse(first.cause.blame),
                first.symptom.missing_name.is_none(),
                importance(first),
            )
        };
        group.sort_by_key(|fault| rank(&fault[0]));
        group.concat()
    };
    sets.groups(faults).into_values().map(join).collect()
}

/// The order of a fault's symptoms: the most exact cause first, then what is closest to the applications.
fn importance(seen: &Seen) -> impl Ord + use<> {
    let Seen { symptom, cause, .. } = seen;
    let distance = match symptom.what {
        _ if symptom.is_server_end => 3,
        _ if symptom.is_slow() => 2,
        What::Counted(FailureKind::TableFull(_) | FailureKind::Recreated(_)) | What::Packets => 4,
        What::Counted(_) | What::Unresolved => 0,
        What::Established(_) => 1,
        What::State => 5,
    };
    (
        cause.id == cause.family,
        Reverse(cause.certainty),
        distance,
        seen.rule(),
        Reverse(symptom.failed),
    )
}

/// True if events that would show the cause of these calls may be missing.
fn lacks_details(evidence: &Evidence, seen: &Seen) -> bool {
    let Seen { symptom, cause, .. } = seen;
    let lacks_drops =
        cause.id == UNKNOWN && evidence.drops.has_gaps && symptom.lookup_cause().is_none();
    cause.blame > Blame::Nobody
        && !symptom.is_of_other_servers
        && (symptom.is_call() && !symptom.is_server_end && symptom.events.is_empty() || lacks_drops)
}

/// In a flood, some pods have counts but no events. Such a symptom joins those of the same kind that have details, if they
/// agree on the cause. Returns the symptoms that join one, each with that one's place in `clear`, and the others.
fn attach<'a>(vague: Vec<Seen<'a>>, clear: &[Seen<'a>]) -> (Vec<(usize, Seen<'a>)>, Vec<Seen<'a>>) {
    let kind = |of: &Symptom| match of.what {
        What::Counted(kind) => (kind.signal().name(), kind.cause().name()),
        _ => ("", of.rule.name()),
    };
    // `None`: they do not agree.
    let mut targets: HashMap<_, Option<usize>> = HashMap::new();
    for (place, seen) in clear
        .iter()
        .enumerate()
        .filter(|(_, of)| of.cause.blame > Blame::Nobody)
    {
        for address in [None, seen.symptom.called, seen.symptom.server] {
            let target = targets
                .entry((kind(seen.symptom), address))
                .or_insert(Some(place));
            target.take_if(|at| {
                (clear[*at].cause.id, clear[*at].cause.scope) != (seen.cause.id, seen.cause.scope)
            });
        }
    }
    let (mut attached, mut rest) = (Vec::new(), Vec::new());
    for seen in vague {
        let has_stopped = |target: usize| {
            let times = seen.symptom.last().zip(clear[target].symptom.last());
            times.is_some_and(|(own, other)| seconds_between(own, other) >= CLIENTS_STOPPED)
        };
        match targets.get(&(kind(seen.symptom), seen.symptom.server)) {
            Some(Some(target)) if !has_stopped(*target) => attached.push((*target, seen)),
            _ => rest.push(seen),
        }
    }
    (attached, rest)
}

/// Joins faults whose cause does not name a culprit, if they share more than each has alone:
/// - servers on the same node that began to fail together;
/// - three or more servers that began to fail together;
/// - three or more servers with only one or two failures each.
fn widen(all: &[Seen], sets: &mut Sets) {
    // By cause: the start of each fault, the node of its servers, and one of its symptoms.
    let mut spreading: BTreeMap<_, Vec<(SystemTime, Option<&str>, usize)>> = BTreeMap::new();
    let mut scattered: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (root, fault) in sets.groups(all.iter().copied()) {
        let cause = fault[0].cause;
        let failed = fault
            .iter()
            .fold(0, |sum: u64, of| sum.saturating_add(of.symptom.failed));
        if cause.id == UNKNOWN && failed < PATTERN as u64 {
            scattered
                .entry((cause.id, cause.scope))
                .or_default()
                .push(root);
        }
        let first = fault.iter().filter_map(|of| of.symptom.first()).min();
        if let Some(first) = first.filter(|_| fault.iter().any(|of| of.cause.may_spread)) {
            let mut remote = fault
                .iter()
                .map(|of| of.symptom)
                .filter(|of| of.server_pod.is_none());
            let node = remote.find_map(Symptom::peer_node);
            spreading
                .entry((cause.id, cause.scope))
                .or_default()
                .push((first, node, root));
        }
    }
    for roots in scattered.values().filter(|roots| roots.len() >= PATTERN) {
        sets.join_all(roots.iter().copied());
    }
    for faults in spreading.values_mut() {
        faults.sort_unstable();
        let mut rest = &faults[..];
        while let Some((start, ..)) = rest.first() {
            let count = rest
                .partition_point(|(first, ..)| seconds_between(*start, *first) <= BEGAN_TOGETHER);
            let (together, later) = rest.split_at(count);
            let mut nodes: BTreeMap<Option<&str>, Vec<usize>> = BTreeMap::new();
            for (_, node, root) in together {
                nodes.entry(*node).or_default().push(*root);
            }
            for (_, roots) in nodes.iter().filter(|(node, _)| node.is_some()) {
                sets.join_all(roots.iter().copied());
            }
            let nameless = nodes.get(&None).map_or(0, Vec::len);
            if nodes.keys().flatten().count() + nameless >= PATTERN {
                sets.join_all(together.iter().map(|(.., root)| *root));
            }
            rest = later;
        }
    }
}

/// Joins the faults of a pod that fails in the same way at many servers, if they have the same cause. Those without a cause join the
/// largest of these groups. A fault with a large part of the pod's failures at one address stays apart, so that a scan does not hide an
/// outage. Addresses count, not faults, because earlier steps may have joined many of them already.
fn join_many_servers(all: &[Seen], sets: &mut Sets) {
    // The failures of each fault at each address, and at its worst one.
    let (mut at_address, mut worst) = (HashMap::<_, u64>::new(), vec![0_u64; all.len()]);
    let mut pods: BTreeMap<_, Vec<(usize, &Seen)>> = BTreeMap::new();
    for (place, seen @ Seen { symptom, cause, .. }) in all.iter().enumerate() {
        let root = sets.root(place);
        if !symptom.is_of_other_servers {
            let failed = at_address.entry((root, symptom.called)).or_default();
            *failed = failed.saturating_add(symptom.failed);
            worst[root] = worst[root].max(*failed);
        }
        if let What::Established(result) | What::Counted(FailureKind::Connect(result)) =
            symptom.what
            && symptom.is_own_call()
            && cause.blame > Blame::Nobody
        {
            let key = (symptom.pod, result.name());
            pods.entry(key).or_default().push((root, seen));
        }
    }
    for own in pods.into_values() {
        let failed = sum(own.iter().map(|(_, seen)| seen.symptom.failed));
        let mut causes: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        let mut is_mostly_elsewhere = false;
        for (root, Seen { symptom, cause, .. }) in own {
            is_mostly_elsewhere |= symptom.is_of_other_servers && is_most(symptom.failed, failed);
            if symptom.is_of_other_servers || worst[root] <= failed / MANY_SERVERS as u64 {
                let servers = causes.entry(cause.id).or_default();
                servers.insert((root, symptom.called));
            }
        }
        let mut unknown = causes.remove(&UNKNOWN).unwrap_or_default();
        let mut groups: Vec<_> = causes.into_values().collect();
        groups.sort_by_key(BTreeSet::len);
        unknown.extend(groups.pop().unwrap_or_default());
        groups.retain(|servers| servers.len() >= MANY_SERVERS);
        groups.extend((unknown.len() >= MANY_SERVERS || is_mostly_elsewhere).then_some(unknown));
        for servers in groups {
            sets.join_all(servers.into_iter().map(|(root, _)| root));
        }
    }
}

/// Disjoint sets of the numbers below a size. The smallest number of a set is its root.
pub struct Sets(Vec<usize>);

impl Sets {
    /// Each number in a set of its own.
    pub fn new(size: usize) -> Self {
        Self((0..size).collect())
    }

    fn root(&mut self, mut member: usize) -> usize {
        while self.0[member] != member {
            self.0[member] = self.0[self.0[member]];
            member = self.0[member];
        }
        member
    }

    /// Makes one set of those of two numbers.
    pub fn join(&mut self, one: usize, other: usize) {
        let (one, other) = (self.root(one), self.root(other));
        self.0[one.max(other)] = one.min(other);
    }

    fn join_all(&mut self, mut members: impl Iterator<Item = usize>) {
        if let Some(first) = members.next() {
            members.for_each(|member| self.join(first, member));
        }
    }

    /// The items with these numbers, by root.
    pub fn groups<T>(&mut self, items: impl IntoIterator<Item = T>) -> BTreeMap<usize, Vec<T>> {
        let mut groups: BTreeMap<usize, Vec<T>> = BTreeMap::new();
        for (place, item) in items.into_iter().enumerate() {
            groups.entry(self.root(place)).or_default().push(item);
        }
        groups
    }
}
