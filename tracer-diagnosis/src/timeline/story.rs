//! One fault from its start to its end, on all nodes together.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, SystemTime};

use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use tracer_model::owner::OwnerRef;
use tracer_model::{
    history::{Change, Entry, PathChange, Severity, Ties, Total, TracedLoss},
    question::Scope,
    rule::Rule,
};

use super::history::PRESENT;
use super::join::{self, Member};
use super::{changed, totals};
use crate::causes::explanation::UNKNOWN;
use crate::thresholds::EFFECT_FOLLOWS;
use crate::words::{rfc3339, seconds_between};

/// The default of the agent's `--window`, in seconds.
const WINDOW: f64 = 60.0;
/// Most effects that a story lists.
const EFFECTS: usize = 20;

/// One fault, from its start to its end.
#[derive(Serialize, JsonSchema)]
pub(super) struct Story<'a> {
    /// Its start in milliseconds since 1970, or the next free number.
    pub id: u64,
    /// The id of the cause.
    pub cause: &'a str,
    /// The cause in at most 12 words.
    pub headline: &'a str,
    /// The worst severity.
    pub severity: Severity,
    /// The first failure.
    #[serde(serialize_with = "time")]
    #[schemars(with = "String")]
    pub start: SystemTime,
    /// The last failure, if the fault is over.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "end")]
    #[schemars(with = "Option<String>")]
    pub end: Option<SystemTime>,
    /// True if the failures have stopped.
    pub over: bool,
    /// True if it is over, but new failures would still continue it.
    pub provisional: bool,
    /// The nodes that have seen it.
    pub nodes: BTreeSet<&'a str>,
    /// The affected pods that its entries name.
    pub pods: BTreeSet<&'a str>,
    /// What has failed, on all nodes.
    pub totals: Vec<Total>,
    /// Where a trace on a client's node saw the packets end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace: Option<TracedLoss>,
    /// Up to 20 failures that seem to follow from it.
    pub effects: Vec<Effect>,
    /// Up to 5 changes on the path shortly before the start.
    pub changed: Vec<PathChange>,
    /// The numbers of its findings in the history of each node. 0 is a finding that only the present verdict has.
    pub findings: BTreeMap<&'a str, Vec<u64>>,
    /// How long other pods had failed before the pod that was asked for.
    #[serde(skip)]
    pub lasted_before: Duration,
    /// The start, and then what is news after it. Not empty.
    #[serde(skip)]
    pub steps: Vec<Step<'a>>,
    /// What its findings have called.
    #[serde(skip)]
    pub ties: Vec<&'a Ties>,
    /// How bad its findings are that go on.
    #[serde(skip)]
    pub severity_now: Option<Severity>,
}

/// An entry that a story shows.
pub(super) struct Step<'a> {
    pub time: SystemTime,
    pub node: &'a str,
    pub entry: Entry,
    pub is_effect: bool,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Effect {
    /// When it began.
    time: String,
    /// The node that has seen it.
    node: String,
    /// The id that it would have alone.
    cause: String,
    /// What fails.
    headline: String,
    /// The affected pods.
    pods: Vec<String>,
}

fn time<S: Serializer>(time: &SystemTime, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&rfc3339(*time))
}

#[expect(clippy::ref_option, reason = "serde calls it so")]
fn end<S: Serializer>(time: &Option<SystemTime>, serializer: S) -> Result<S::Ok, S::Error> {
    time.map(rfc3339).serialize(serializer)
}

/// The stories that a question is about, by their start. With a `pod`, they have only its start and its totals.
pub(super) fn all<'a>(
    members: Vec<Member<'a>>,
    scope: &Scope,
    pod: Option<&str>,
) -> Vec<Story<'a>> {
    let faults = join::faults(members).into_iter();
    let mut stories: Vec<Story> = faults.filter_map(|of| Story::of(&of, scope, pod)).collect();
    stories.sort_by_key(|of| of.start);
    let mut free = 0;
    for story in &mut stories {
        let start = story
            .start
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        story.id = u64::try_from(start.as_millis())
            .unwrap_or_default()
            .max(free);
        free = story.id + 1;
    }
    stories
}

impl<'a> Story<'a> {
    /// `None` if the question is about none of these findings. The first has the cause.
    fn of(members: &[Member<'a>], scope: &Scope, pod: Option<&str>) -> Option<Self> {
        let root = members.first()?;
        // The client's node may not know the pod behind a Service.
        let is_server = root.ties().servers.iter().any(|of| scope.has_pod(of));
        let calls_it = |of: &Member| is_server && !of.is_effect && of.ties().servers.is_empty();
        let asked: Vec<&Member> = members
            .iter()
            .filter(|of| is_asked(of, scope) || calls_it(of))
            .collect();
        let last = asked.iter().map(|of| of.last).max()?;
        let own_start = pod.and_then(|pod| {
            // Dropped packets do not show which pod of a name has sent them. Calls do.
            let has_earlier = |of: &&&Member| {
                (of.course.totals.iter()).any(|total| total.earlier_pods.contains_key(pod))
            };
            let recreated = asked.iter().filter(has_earlier);
            let all = asked.iter();
            let all = all.map(|of| of.start_of(pod).unwrap_or_else(|| of.first_failure()));
            let recreated = recreated.filter_map(|of| of.start_of(pod)).min();
            recreated.or_else(|| all.min())
        });
        let start = own_start.or(members.iter().map(|of| of.start).min())?;
        let first = own_start.and_then(|_| asked.iter().map(|of| of.first_failure()).min());
        let open = asked.iter().filter(|of| of.finding.end().is_none());
        let severity_now = open
            .filter_map(|of| Some(of.finding.entries.last()?.1.severity))
            .max();
        let over = severity_now.is_none();
        let steps = steps(root, &asked, start, scope);
        let effect = |of: &Step| Effect {
            time: rfc3339(of.time),
            node: of.node.to_owned(),
            cause: of.entry.cause.clone(),
            headline: of.entry.headline.clone(),
            pods: of.entry.pods.clone(),
        };
        let mut findings: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        for member in members {
            findings
                .entry(member.node)
                .or_default()
                .push(member.best.finding);
        }
        let has_named_pod =
            (asked.iter().flat_map(|of| pods(of))).any(|pod| OwnerRef::of(pod).is_known());
        Some(Self {
            findings,
            id: 0,
            cause: &root.best.cause,
            headline: &root.best.headline,
            severity: asked
                .iter()
                .map(|of| of.severity)
                .fold(root.severity, Ord::max),
            start,
            lasted_before: first
                .and_then(|at| start.duration_since(at).ok())
                .unwrap_or_default(),
            end: over.then_some(last),
            over,
            provisional: over && asked.iter().any(|of| of.finding.so_far.is_some()),
            nodes: asked.iter().map(|of| of.node).chain([root.node]).collect(),
            pods: (asked.iter())
                .flat_map(|of| pods(of).filter(|pod| is_shown(pod, of.node, scope)))
                // The server's node does not know the clients that their own nodes name.
                .filter(|pod| OwnerRef::of(pod).is_known() || !has_named_pod)
                .collect(),
            totals: sum(&asked, scope, pod),
            effects: steps
                .iter()
                .filter(|of| of.is_effect)
                .take(EFFECTS)
                .map(effect)
                .collect(),
            changed: changed::of(root, asked.iter().copied()),
            trace: [root]
                .iter()
                .chain(&asked)
                .filter(|of| !of.is_effect)
                .find_map(|of| of.course.trace.clone()),
            ties: [root].iter().chain(&asked).map(|of| of.ties()).collect(),
            steps,
            severity_now,
        })
    }

    /// From its start to its end, or to `now`.
    pub fn lasted(&self, now: SystemTime) -> Duration {
        self.end
            .unwrap_or(now)
            .duration_since(self.start)
            .unwrap_or_default()
    }
}

/// The pods that a finding names.
fn pods<'a>(member: &Member<'a>) -> impl Iterator<Item = &'a str> + use<'a> {
    let entries = member.finding.entries.iter().chain(&member.finding.so_far);
    let pods = entries.flat_map(|(_, of)| {
        of.pods
            .iter()
            .chain(of.course.iter().flat_map(|of| &of.ties.pods))
    });
    pods.map(String::as_str)
}

/// True if the subject is a client or a server of this finding.
pub(super) fn is_asked(member: &Member, scope: &Scope) -> bool {
    let ties = member.ties();
    if member.finding.chains.contains_key(&PRESENT)
        || scope.has_node(member.node)
        || ties.servers.iter().any(|of| scope.has_pod(of))
    {
        return true;
    }
    if let Some(service) = scope.service() {
        let is_in_name = |c: char| c.is_ascii_alphanumeric() || "/-".contains(c);
        let entries = member.finding.entries.iter();
        let mut words = entries.flat_map(|(_, of)| of.sentence.split(|c| !is_in_name(c)));
        return ties.services.contains(service) || words.any(|word| word == service);
    }
    if (scope.services().iter()).any(|of| ties.services.contains(of.as_str())) {
        return true;
    }
    let is_in_namespace = |name| {
        ties.services.iter().any(|of| scope.has_pod(of))
            || member
                .course
                .totals
                .iter()
                .any(|of| of.namespaces.contains_key(name))
    };
    pods(member)
        .chain(member.course.pods.keys().map(String::as_str))
        .any(|pod| scope.has_pod(pod))
        || scope.namespace().is_some_and(is_in_namespace)
}

/// False for a pod that only shares a fault with the subject. A name in parentheses is no pod.
fn is_shown(pod: &str, node: &str, scope: &Scope) -> bool {
    scope.has_node(node)
        || !scope.services().is_empty()
        || scope.has_pod(pod)
        || !OwnerRef::of(pod).is_pod()
}

/// What has failed for the subject: its own calls, or else the calls to it.
fn sum(members: &[&Member], scope: &Scope, pod: Option<&str>) -> Vec<Total> {
    let counted = members.iter().flat_map(|member| &member.course.totals);
    let mut all = totals::sum(counted.clone().cloned());
    if pod.is_some() || !scope.has_all_tenants() {
        let shown = counted.filter(|total| all.iter().any(|sum| sum.what == total.what));
        let own = totals::sum(shown.filter_map(|total| totals::part(total, scope, pod)));
        all = if own.is_empty() {
            served(members, scope, pod)
        } else {
            own
        };
    }
    for total in &mut all {
        total
            .namespaces
            .retain(|name, _| scope.namespace().is_none_or(|own| own == name));
        (total.pods, total.earlier_pods) = <_>::default();
    }
    all
}

/// The calls to the subject. A finding does not count by server, so one that has other servers too is left out.
fn served(members: &[&Member], scope: &Scope, pod: Option<&str>) -> Vec<Total> {
    let is_subject = |name: &String| scope.has_pod(name) || pod == Some(name);
    let is_its_service = |name: &String| {
        scope.has_service(name) || scope.namespace().is_some() && scope.has_pod(name)
    };
    let names_it = |ties: &Ties| {
        ties.servers.iter().any(is_subject) || ties.services.iter().any(is_its_service)
    };
    let is_server = members.iter().any(|member| names_it(member.ties()));
    // The client's node may not know the pod behind a Service.
    let calling = members.iter().filter(|member| {
        names_it(member.ties())
            || is_server && !member.is_effect && member.ties().servers.is_empty()
    });
    let (only, mixed): (Vec<&&Member>, Vec<_>) = calling.partition(|member| {
        let Ties {
            servers, services, ..
        } = member.ties();
        let has_only_its_services = !services.is_empty() && services.iter().all(is_its_service);
        has_only_its_services
            || servers.iter().all(is_subject) && (!servers.is_empty() || services.len() < 2)
    });
    let mut all = totals::sum(only.iter().flat_map(|member| member.course.totals.clone()));
    for total in &mut all {
        total.at_least |= !mixed.is_empty();
    }
    all
}

/// The entries of a finding, without those from before its cause was known. The first has the time of its start.
fn entries<'a>(member: &Member<'a>) -> impl Iterator<Item = (SystemTime, &'a Entry)> + use<'a> {
    let (start, best) = (member.start, member.best);
    let all = &member.finding.entries;
    let place = all
        .iter()
        .position(|(_, of)| std::ptr::eq(of, best))
        .unwrap_or_default();
    let first = &all[0].1;
    let is_same_state = first.cause == UNKNOWN.name
        || first.rule != Rule::TableFills && seconds_between(start, all[place].0) <= EFFECT_FOLLOWS;
    let shown = &all[if is_same_state { place } else { 0 }..];
    let later = shown[1..]
        .iter()
        .filter(|(_, of)| of.change != Change::Ended);
    std::iter::once((start, &shown[0].1)).chain(later.map(|(time, entry)| (*time, entry)))
}

/// The start, and each later entry with another cause, missing name or node, a worse severity or twice as many pods.
fn steps<'a>(
    root: &Member<'a>,
    asked: &[&Member<'a>],
    start: SystemTime,
    scope: &Scope,
) -> Vec<Step<'a>> {
    let mut known: HashMap<_, usize> = HashMap::new();
    let mut steps: Vec<Step> = Vec::new();
    let others = asked.iter().copied().filter(|of| !std::ptr::eq(*of, root));
    for member in [root].into_iter().chain(others) {
        for (time, entry) in entries(member) {
            let words = match () {
                () if entry.cause.is_empty() => &entry.sentence,
                () if member.is_effect => &entry.headline,
                () => &entry.cause,
            };
            let key = (
                member.node,
                &**words,
                member.is_effect,
                entry.missing_name(),
            );
            if let Some(earlier) = known.get(&key).map(|place| &mut steps[*place]) {
                // In its first minute, a fault only shows its size.
                let is_settling = seconds_between(earlier.time, time) < WINDOW;
                let before = &mut earlier.entry;
                if is_settling {
                    before.severity = before.severity.max(entry.severity);
                }
                if entry.severity <= before.severity
                    && entry.pod_count / 2 < before.pod_count.max(2)
                {
                    continue;
                }
            }
            known.insert(key, steps.len());
            steps.push(Step {
                time: if steps.is_empty() {
                    start
                } else {
                    time.max(start)
                },
                node: member.node,
                entry: entry.clone(),
                is_effect: member.is_effect,
            });
        }
    }
    for step in &mut steps {
        step.entry = narrowed(&step.entry, step.node, scope);
    }
    steps.sort_by_key(|of| of.time);
    steps.shrink_to_fit();
    steps
}

/// Only the headline, if the entry has the failures of pods that were not asked for.
fn narrowed(entry: &Entry, node: &str, scope: &Scope) -> Entry {
    let mut own = Entry {
        course: None,
        ..entry.clone()
    };
    own.pods.retain(|pod| is_shown(pod, node, scope));
    if own.pods.len() < entry.pods.len() && !own.headline.is_empty() {
        own.pod_count = own.pods.len() as u64;
        // A missing name is shown only to those who looked it up.
        own.sentence = if own.pods.is_empty() {
            entry.headline.clone()
        } else {
            entry.title()
        };
        (own.hit, own.next, own.figures) = <_>::default();
    }
    own
}
