//! The verdict on a node or a pod: the findings of all rules as one to three sentences.

use std::time::Duration;

use serde::Serialize;
use tracer_common::Hook;

use super::{
    evidence::{Facts, Recent, lacks_details},
    failure::Failure,
    finding::{Finding, Weight},
    refusals::GRACE,
    rules,
    signal::Signal,
    words,
};
use crate::{
    export::snapshot::{Pod, Snapshot},
    output::printable,
};

/// Figures older than this do not show the present state, seconds.
const STALE: f64 = 10.0;

/// A failure that goes on is seen again within this time, in most cases: clients wait up to 5 s, and try again.
const OVER: Duration = Duration::from_secs(20);

/// Most findings of one rule; the snapshot has the rest.
const MOST: usize = 3;

/// State of a node or a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// Nothing fails, or next to nothing.
    Fine,
    /// Something fails, and nothing on this node is seen to be the cause.
    FailsElsewhere,
    /// Nothing fails yet.
    Warning,
    /// This node drops packets.
    Sick,
}

/// What people and programs get to know.
#[derive(Clone, Debug, Serialize)]
pub struct Verdict {
    /// The node's name.
    pub node: String,
    /// `NS/NAME`, where a pod was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// When the figures were taken, RFC 3339, UTC.
    pub time: String,
    /// The state.
    pub health: Health,
    /// True if nothing is found that the node itself causes.
    #[serde(skip)]
    pub is_blameless: bool,
    /// One to three sentences.
    pub sentences: Vec<String>,
    /// The command to run next.
    pub next: String,
    /// All that was found, the worst first, with the figures.
    pub findings: Vec<Finding>,
    /// What cannot be known from here, or not now.
    pub unknown: Vec<String>,
}

/// Those of these pods that [`judge`] reports, because something fails for them or towards them.
pub fn reported<'a, 's>(
    snapshot: &'s Snapshot,
    failures: impl IntoIterator<Item = &'a Failure>,
    pods: impl IntoIterator<Item = &'s Pod>,
) -> Vec<&'s Pod> {
    let recent = &Recent::of(snapshot, failures);
    let fails = |pod: &&Pod| {
        let pod = Some(*pod);
        let facts = Facts {
            snapshot,
            recent,
            pod,
            most: MOST,
            part: None,
        };
        let mut found = rules::findings(&facts).into_iter();
        found.any(|finding| matches!(finding.weight, Weight::Node | Weight::Elsewhere))
    };
    pods.into_iter()
        .filter(|pod| recent.names(pod))
        .filter(fails)
        .collect()
}

/// Judges the node, or a pod of it.
///
/// `failures`: those that the agent holds, of all pods, oldest first.
pub fn judge<'a>(
    snapshot: &Snapshot,
    failures: impl IntoIterator<Item = &'a Failure>,
    pod: Option<&Pod>,
) -> Verdict {
    let facts = Facts {
        snapshot,
        recent: &Recent::of(snapshot, failures),
        pod,
        most: MOST,
        part: None,
    };
    let findings = rules::findings(&facts);
    let health = match findings.first().map(|f| f.weight) {
        Some(Weight::Node) => Health::Sick,
        Some(Weight::Warning) => Health::Warning,
        Some(Weight::Elsewhere) => Health::FailsElsewhere,
        Some(Weight::Few | Weight::Past) | None => Health::Fine,
    };
    let next = match (&findings[..], pod) {
        ([first, ..], _) => first.next.clone(),
        ([], Some(pod)) => {
            let pod = words::argument(&words::name(pod));
            format!("tracer events --since 30m --pod {pod}")
        }
        ([], None) => "tracer top".into(),
    };
    let is_blameless = match pod {
        Some(_) => is_blameless(&findings) && is_blameless(&rules::findings(&facts.of_node())),
        None => is_blameless(&findings),
    };
    Verdict {
        is_blameless,
        node: snapshot.node.clone(),
        pod: pod.map(words::name),
        time: snapshot.time.clone(),
        health,
        sentences: sentences(&facts, &findings, health, is_blameless),
        next,
        unknown: unknown(&facts, &findings),
        findings,
    }
}

/// True if none of the findings is on this node: no fault, no warning, and no server that does not answer.
fn is_blameless(findings: &[Finding]) -> bool {
    findings
        .iter()
        .all(|f| f.weight <= Weight::Elsewhere && !f.towards_here)
}

fn sentences(
    facts: &Facts,
    findings: &[Finding],
    health: Health,
    is_blameless: bool,
) -> Vec<String> {
    let little = findings.iter().any(|f| f.weight == Weight::Few);
    let [first, rest @ ..] = findings else {
        return vec![fine(facts, little)];
    };
    let mut sentences = Vec::new();
    let told = |finding: &Finding| format!("{}{}", finding.sentence, last(facts, finding));
    match health {
        Health::Fine => sentences.push(fine(facts, little)),
        Health::FailsElsewhere if !is_blameless => sentences.push(told(first)),
        Health::FailsElsewhere => sentences.push(format!(
            "{} that tracer can see; what fails is: {}",
            if little {
                "Next to nothing is wrong on this node"
            } else {
                "Nothing is wrong on this node"
            },
            told(first)
        )),
        Health::Warning | Health::Sick => sentences.push(told(first)),
    }
    if health == Health::Fine {
        sentences.push(capital(&told(first)));
    }
    // Three at most: people read this under stress.
    let more = 3 - sentences.len();
    sentences.extend(rest.iter().take(more).map(|f| capital(&told(f))));
    sentences
        .into_iter()
        .map(|sentence| printable(&format!("{}.", capital(&sentence))).into_owned())
        .collect()
}

/// `; the last failure was at 13:29:07 UTC`, if that was some time ago: it may be over.
fn last(facts: &Facts, finding: &Finding) -> String {
    let trouble = finding.trouble;
    let trouble = trouble.filter(|trouble| trouble.signal() != Signal::Neighbour);
    let last = (trouble.and_then(|trouble| facts.active(trouble))).map(|episode| &episode.last);
    let now = &facts.snapshot.time;
    let is_old = |last: &&String| words::later(last, now).is_some_and(|age| age >= OVER);
    last.filter(is_old).map_or_else(String::new, |last| {
        format!("; the last failure was at {}", words::moment(last, now))
    })
}

fn fine(facts: &Facts, little: bool) -> String {
    let figures = facts.figures();
    let window = facts.snapshot.window_seconds;
    let subject = match facts.pod {
        Some(pod) => format!("with {}", words::name(pod)),
        None => "on this node".into(),
    };
    let lookups = figures.failure_ratio.get(Signal::Dns.name());
    let connects = match figures.failure_ratio.get(Signal::Connect.name()) {
        _ if facts.pod.is_none() => "",
        Some(ratio) if *ratio > 0.0 => ", some TCP connects failed",
        Some(_) => ", no TCP connect failed",
        None if lookups.is_none() => " and no TCP connects",
        None => ", there were no TCP connects",
    };
    let lookups = match lookups {
        Some(ratio) if *ratio > 0.0 && *ratio < 0.001 => {
            "less than 0.1 % of the lookups failed".into()
        }
        Some(ratio) if *ratio > 0.0 => format!("{:.1} % of the lookups failed", 100.0 * ratio),
        Some(_) => "no lookup failed".into(),
        None => "there were no lookups".into(),
    };
    let tables: Vec<String> = facts
        .snapshot
        .tables
        .iter()
        .filter_map(|table| {
            let entries = table.entries?;
            Some(format!(
                "{} of {} {}",
                words::count(entries),
                words::count(table.limits[2]),
                words::family(&table.family)
            ))
        })
        .collect();
    let tables = if tables.is_empty() {
        String::new()
    } else {
        let shared = if facts.snapshot.shared_kernel {
            ", shared by all nodes on this kernel,"
        } else {
            ""
        };
        format!(
            ", and the neighbour tables{shared} hold {} entries",
            tables.join(" and ")
        )
    };
    if seen(facts) {
        let nothing = if little { "Next to nothing" } else { "Nothing" };
        format!(
            "{nothing} is wrong {subject}: {lookups}{connects} in the last {window:.0} s{tables}"
        )
    } else {
        // Without the hooks, no failure would be seen.
        format!("Tracer sees nothing wrong {subject}, but not all: see what it cannot know")
    }
}

/// True if the figures are fresh, and the hooks are attached that would have seen a failure.
fn seen(facts: &Facts) -> bool {
    facts.snapshot.read_age_seconds <= STALE
        && [Hook::Neigh, Hook::Dns, Hook::Tcp]
            .into_iter()
            .all(|hook| facts.is_attached(hook))
}

/// First letter upper case, unless it is a name.
fn capital(sentence: &str) -> String {
    let first_word = sentence.split(' ').next().unwrap_or_default();
    let mut chars = sentence.chars();
    match chars.next() {
        Some(first) if first_word.chars().all(|c| c.is_ascii_alphabetic()) => {
            first.to_uppercase().chain(chars).collect()
        }
        _ => sentence.to_owned(),
    }
}

/// What tracer did not see, and what the rules cannot know.
fn unknown(facts: &Facts, findings: &[Finding]) -> Vec<String> {
    let snapshot = facts.snapshot;
    let mut unknown = Vec::new();
    // Who asks about a pod has seen it fail.
    if facts.pod.is_some() && findings.is_empty() {
        unknown.push(
            "TCP connects that fail before a packet is sent, because the pod has no route: run `ip route` in its network \
             namespace"
                .to_owned(),
        );
    }
    if let (None, Some(server)) = (facts.pod, facts.refusals().undecided()) {
        unknown.push(format!(
            "whether {} is restarting, ending or down: it has just refused connections, so ask again in {GRACE} s",
            facts.destination(server)
        ));
    }
    if snapshot.read_age_seconds > STALE {
        unknown.push(format!(
            "anything of the last {}: the agent cannot read the kernel's counters, and its log says why",
            words::span(snapshot.read_age_seconds)
        ));
    }
    for hook in snapshot.hooks.iter().filter(|hook| !hook.is_attached()) {
        let what = match hook.name.known() {
            Some(Hook::Neigh) => "entries and overflows",
            Some(Hook::Gc) => "who throws entries out",
            Some(Hook::Dns) => "lookups",
            Some(Hook::Drops) => "why packets are dropped",
            Some(Hook::Tcp) => "connections",
            Some(Hook::Cgroups) | None => "what it would see",
        };
        let colon = if hook.reason.is_empty() { "" } else { ": " };
        unknown.push(format!(
            "{what}: the hook {} is {}{colon}{}",
            hook.name, hook.state, hook.reason
        ));
    }
    for source in &snapshot.sources {
        if !source.reason.is_empty() && !source.idle {
            unknown.push(format!(
                "names of pods: the source {} does not answer: {}",
                source.name, source.reason
            ));
        }
    }
    let incomplete = snapshot.hooks.iter().filter(|h| lacks_details(snapshot, h));
    let lost: u64 = incomplete.map(|h| h.lost + h.suppressed).sum();
    if lost > 0 && findings.iter().any(|f| f.weight != Weight::Past) {
        unknown.push(format!(
            "details of recent failures: the agent lost or held back events ({} since counting began); the counts above are complete",
            words::count(lost)
        ));
    }
    for finding in findings {
        if let Some(what) = &finding.unknown
            && !unknown.contains(what)
        {
            unknown.push(what.clone());
        }
    }
    if let Some(watched) = words::later(snapshot.watched_since(), &snapshot.time)
        && watched.as_secs_f64() < snapshot.window_seconds
    {
        unknown.push(format!(
            "what was before {}: tracer has watched for {} only",
            words::moment(snapshot.watched_since(), &snapshot.time),
            words::span(watched.as_secs_f64())
        ));
    }
    for line in &mut unknown {
        *line = printable(line).into_owned();
    }
    unknown
}
