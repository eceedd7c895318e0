//! What tracer has watched, and what it could not see.

use std::collections::BTreeSet;

use tracer_common::{Hook, ending::Ending, tcp::Outcome};
use tracer_model::{event::Signal, question::Scope};

use crate::evidence::{Evidence, counters::Counters};
use crate::thresholds::{FEW, OUTAGE_SHARE, STALE_COUNTERS};
use crate::words::{clock, count, counted, list, span};

/// In the place of an all-clear, if failed calls may have been missed.
pub const PARTLY_BLIND: &str = "tracer sees no failure, but it cannot see everything";

/// One line for a node or pod without a finding that matters.
pub fn all_clear(counters: &Counters, pod: Option<&str>) -> String {
    let snapshot = counters.snapshot;
    let hooks = [Hook::Neigh, Hook::Dns, Hook::Tcp];
    if snapshot.read_age_seconds > STALE_COUNTERS
        || pod.is_some_and(|pod| is_sandbox(counters, pod))
        || !hooks.into_iter().all(|hook| counters.is_attached(hook))
    {
        return PARTLY_BLIND.into();
    }
    let ratio = |signal: Signal| {
        counters
            .figures(pod)?
            .failure_ratio
            .get(signal.name())
            .copied()
    };
    let signals = [
        (ratio(Signal::Dns), "lookup"),
        (ratio(Signal::Connect), "TCP connect"),
    ];
    let made = signals.iter().filter(|(ratio, _)| ratio.is_some());
    let failed = made.clone().filter_map(|(ratio, what)| match (*ratio)? {
        ..=0.0 => None,
        ..0.001 => Some(format!("less than 0.1 % of the {what}s")),
        ratio => Some(format!("{:.1} % of the {what}s", 100.0 * ratio)),
    });
    let failed: Vec<String> = failed.collect();
    let mut made: Vec<&str> = made.map(|(_, what)| *what).collect();
    // The ratio leaves NXDOMAIN out.
    let nxdomain = counters
        .figures(pod)
        .and_then(|of| of.dns.outcomes.get("nxdomain"));
    // So are the connects that a proxy accepts.
    if made.is_empty() && (nxdomain > Some(&0) || counters.is_meshed(pod)) {
        made = vec!["lookup", "TCP connect"];
    }
    let mut connects = snapshot.connects_by_server.iter();
    if made.is_empty() && connects.any(|of| of.waiting > 0 && pod.is_none_or(|pod| pod == of.pod)) {
        made = vec!["TCP connect"];
    }
    let names = snapshot.node_facts.names.missing.iter();
    let names = names.filter(|of| pod.is_none_or(|pod| pod == of.pod));
    let unresolved = names.fold(0, |sum: u64, of| sum.saturating_add(of.failed));
    let what = if unresolved > 0 && failed.is_empty() {
        format!(
            "nothing needs action so far: {} got no address",
            counted(unresolved, "lookup", "lookups")
        )
    } else if made.is_empty() {
        "no lookups and no outgoing TCP connects were seen".to_owned()
    } else if failed.is_empty() {
        format!("no {} failed", made.join(" or "))
    } else if signals
        .iter()
        .any(|(ratio, _)| *ratio >= Some(OUTAGE_SHARE))
    {
        format!(
            "nothing seems to need action so far, although {} failed",
            failed.join(" and ")
        )
    } else {
        format!("nothing needs action: {} failed", failed.join(" and "))
    };
    match watched(counters) {
        Some(seconds) => format!("{what} in the {} that tracer has watched", span(seconds)),
        None => format!("{what} in the last {:.0} s", snapshot.window_seconds),
    }
}

fn is_sandbox(counters: &Counters, pod: &str) -> bool {
    let sandboxes = &counters.snapshot.node_facts.sandboxes;
    sandboxes.iter().any(|of| of == pod)
}

/// What the data path hides: that of the node, and of the pods that are asked for.
fn of_data_path(evidence: &Evidence, scope: &Scope) -> Vec<String> {
    let is_asked =
        |pod: &str| scope.has_pod(pod) || scope.has_node(&evidence.counters.snapshot.node);
    let (counters, sandboxes) = (&evidence.counters, &evidence.facts().sandboxes);
    // In a question about many pods, a sidecar of another pod on the same node does not count.
    let pods = counters.snapshot.pods.iter();
    let names = pods.filter(|of| of.figures.proxied_connects > 0);
    let names = names.map(|of| format!("{}/{}", of.namespace, of.pod));
    let meshed: BTreeSet<String> = names.filter(|of| is_asked(of)).collect();
    let unseen = if counters.snapshot.reads_headers {
        "are seen only in plain HTTP/1"
    } else {
        "fail nothing in the kernel"
    };
    let mesh = (!meshed.is_empty()).then(|| {
        format!(
            "what a mesh proxy answers in {}: its errors, such as HTTP 503 for a Service without \
             endpoints or a denial by the mesh's policy, {unseen}. Read the \
             proxy's log",
            list(meshed.iter())
        )
    });
    let hidden: Vec<&String> = sandboxes.iter().filter(|of| is_asked(of)).collect();
    let sandbox = (!hidden.is_empty()).then(|| {
        format!(
            "the lookups and connections of {}: a sandbox such as gVisor or Kata has its own \
             network stack, so only its dropped packets are seen",
            list(hidden.iter())
        )
    });
    let plain = evidence.data_path().not_seen().into_iter();
    plain
        .map(str::to_owned)
        .chain(mesh)
        .chain(sandbox)
        .collect()
}

/// A request on a socket that was already reset fails without a packet.
fn idle_resets(evidence: &Evidence, scope: &Scope) -> Option<String> {
    let resets = evidence.ended.only(|of| {
        scope.has_pod(&of.pod)
            && of.result == Some(Outcome::Reset)
            && of.dialogue.ending == Some(Ending::Answered)
            && of.dialogue.reused_seconds.is_none()
            && of.circumstances.idle_seconds.is_none()
            && !of.is_interrupted
    });
    let (server, number) = resets.most_common(|of| of.destination)?;
    let name = evidence.name(server);
    let name = name.map_or_else(String::new, |name| format!(" ({name})"));
    (number >= FEW).then(|| {
        format!(
            "whether the client tried to reuse the {} connections to {server}{name} that were reset \
             after their last answer: such a call fails without a packet",
            count(number)
        )
    })
}

/// The seconds for which the agent has watched, if that is less than its window.
fn watched(counters: &Counters) -> Option<f64> {
    let snapshot = counters.snapshot;
    let watched = snapshot
        .time
        .duration_since(*snapshot.watched_since)
        .ok()?
        .as_secs_f64();
    (watched < snapshot.window_seconds).then_some(watched)
}

/// What tracer would normally see, and did not. `has_failures`: the verdict has findings that rest on events.
pub fn of_agent(evidence: &Evidence, scope: &Scope, has_failures: bool) -> Vec<String> {
    let counters = &evidence.counters;
    let snapshot = counters.snapshot;
    let mut unknown = of_data_path(evidence, scope);
    if !has_failures {
        unknown.extend(idle_resets(evidence, scope));
    }
    if snapshot.read_age_seconds > STALE_COUNTERS {
        unknown.push(format!(
            "anything of the last {}: the agent cannot read the kernel's counters, and its log \
             says why",
            span(snapshot.read_age_seconds)
        ));
    }
    let mut pauses = snapshot.node_facts.agent_pauses.iter();
    unknown.extend(pauses.rfind(|of| of.seconds > STALE_COUNTERS).map(|pause| {
        format!(
            "all details of the {} before {}: the agent was stopped or got no CPU time; the kernel \
             went on counting lookups and connects",
            span(pause.seconds),
            clock(pause.time, snapshot.time)
        )
    }));
    unknown.extend(snapshot.node_facts.evictions.iter().map(|of| {
        let what = if of.waiting {
            "every request that hangs"
        } else {
            "the full counts of requests and bytes"
        };
        format!("{what}: the node has more connections than tracer can follow")
    }));
    for hook in snapshot.hooks.iter().filter(|hook| !hook.is_attached()) {
        let what = match hook.name.known() {
            Some(Hook::Neigh) => "entries and overflows",
            Some(Hook::Gc) => "what evicts neighbour entries",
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
    for source in snapshot
        .sources
        .iter()
        .filter(|of| !of.reason.is_empty() && !of.idle)
    {
        unknown.push(format!(
            "names of pods: the source {} does not answer: {}",
            source.name, source.reason
        ));
    }
    let lost = (snapshot.hooks.iter())
        .filter(|hook| hook.last_lost.is_some_and(|at| counters.may_count(*at)))
        .flat_map(|hook| [hook.lost, hook.suppressed])
        .fold(0, u64::saturating_add);
    if lost > 0 && has_failures {
        unknown.push(format!(
            "details of recent failures: the agent lost or held back events ({} since counting \
             began); the counts of lookups and connects are complete",
            count(lost)
        ));
    }
    unknown
}

/// What no verdict of this kind can know. The text leaves it out. `is_fine`: there is no finding.
pub fn always(counters: &Counters, pod: Option<&str>, is_fine: bool) -> Vec<String> {
    let snapshot = counters.snapshot;
    // Somebody who asks about a pod has seen it fail.
    let without_route = (pod.is_some() && is_fine).then(|| {
        "TCP connects that fail before a packet is sent, because the pod has no route: run `ip \
         route` in its network namespace"
            .to_owned()
    });
    let earlier = watched(counters).map(|seconds| {
        let since = clock(*snapshot.watched_since, snapshot.time);
        format!(
            "what was before {since}: tracer has watched for {} only",
            span(seconds)
        )
    });
    let uncounted =
        (snapshot.not_collected()).map(|parts| format!("{parts}: the agent did not count them"));
    [without_route, earlier, uncounted]
        .into_iter()
        .flatten()
        .collect()
}
