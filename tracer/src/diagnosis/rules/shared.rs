//! What several rules need: shares of the pods concerned, and times in words.

use std::collections::HashSet;

use serde_json::{Map, Value};

use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::Failure;
use crate::diagnosis::finding::Weight;
use crate::diagnosis::signal::{Signal, Trouble};
use crate::diagnosis::words::{count, counted, later, moment, name, share};
use crate::export::snapshot::{Episode, Figures, Pod};

/// Fewer failures than this do not make a node sick if their share is below [`LITTLE`] as well: a scanner that meets a
/// network policy, or a datagram lost in a burst.
pub(super) const FEW: u64 = 5;
pub(super) const LITTLE: f64 = 0.01;

/// What cannot be known of packets that netfilter drops or rejects.
pub(super) fn which_netfilter_rule(drop: Option<&Failure>) -> String {
    match drop.and_then(Failure::dropped_by_end) {
        // Neither kube-proxy nor a masquerade works there.
        Some(pod) => format!(
            "which rule does so, and who made it: rules in the network namespace of {pod} are those of its containers, \
             a service mesh or the network plugin"
        ),
        None => "why netfilter does so: a network policy, kube-proxy's rule for a Service without endpoints, or no free \
                 source port for a masquerade (`conntrack -S`: insert_failed grows)"
            .to_owned(),
    }
}

/// Failures of a signal in the window for any cause, and its attempts.
pub(super) fn recent(figures: &Figures, signal: Signal) -> (u64, u64) {
    let episodes = figures.episodes.iter();
    let episodes = episodes.filter(|e| e.signal == signal);
    let (failed, attempts) = episodes.fold((0, 0), |(failed, attempts), e| {
        (failed + e.recent_failed, e.recent_attempts.max(attempts))
    });
    (failed, attempts.max(failed))
}

/// The pods in which something fails, and how many of their attempts fail.
pub(super) struct Victims {
    /// ` of shop/cart`, ` of 37 pods`, or empty where no pod is known.
    whose: String,
    pub pods: usize,
    /// `NS/NAME` of each.
    pub names: Vec<String>,
    pub failed: u64,
    pub attempts: u64,
    /// `, 2.9 % of the node's`, where most attempts are those of other pods.
    of_node: String,
    /// Since when it fails.
    pub since: String,
}

impl Victims {
    /// `4.8 % of the lookups of 37 pods (12 of 250 in the last 60 s)`, with `more` before the bracket closes.
    pub fn sentence(&self, facts: &Facts, what: &str, more: &str) -> String {
        format!(
            "{} of the {what}{} ({} of {} {}{}{more})",
            share(self.failed, self.attempts),
            self.whose,
            count(self.failed),
            count(self.attempts),
            window(facts),
            self.of_node,
        )
    }
}

/// The pod that was asked for, or all pods with this trouble. Their share is one of their own attempts only.
pub(super) fn victims(facts: &Facts, trouble: Trouble, episode: &Episode) -> Victims {
    victims_among(facts, episode, &facts.suffering(trouble))
}

/// The same for these pods.
pub(super) fn victims_among(
    facts: &Facts,
    episode: &Episode,
    pods: &[(&Pod, &Episode)],
) -> Victims {
    let part = facts.part.into_iter().flatten();
    let part: HashSet<_> = part.map(|f| (&f.namespace, &f.pod)).collect();
    let is_in_part =
        |(pod, _): &(&Pod, _)| facts.part.is_none() || part.contains(&(&pod.namespace, &pod.pod));
    let pods: Vec<_> = pods.iter().copied().filter(is_in_part).collect();
    let whose = match (facts.pod, &pods[..]) {
        (Some(pod), _) => format!(" of {}", name(pod)),
        (None, [(pod, _)]) => format!(" of {}", name(pod)),
        (None, []) => String::new(),
        (None, many) => format!(" of {}", counted(many.len() as u64, "pod", "pods")),
    };
    let theirs: Vec<&Episode> = if facts.pod.is_some() || pods.is_empty() {
        vec![episode]
    } else {
        pods.iter().map(|(_, episode)| *episode).collect()
    };
    let failed: u64 = theirs.iter().map(|e| e.recent_failed).sum();
    let failed = facts
        .part
        .map_or(failed, |part| failed.min(part.len() as u64));
    let attempts = theirs.iter().map(|e| e.recent_attempts).sum();
    let of_node = if facts.pod.is_none() && 2 * attempts < episode.recent_attempts {
        let part = share(failed, episode.recent_attempts);
        format!(", {part} of the node's")
    } else {
        String::new()
    };
    Victims {
        whose,
        pods: pods.len(),
        names: match facts.pod {
            Some(pod) => vec![name(pod)],
            None => pods.iter().map(|(pod, _)| name(pod)).collect(),
        },
        failed,
        attempts,
        of_node,
        since: (theirs.iter().map(|e| &e.since).min()).map_or_else(String::new, String::clone),
    }
}

/// Weight of failures that this node causes. Not for the neighbour table: there the first refusals warn of many more.
pub(super) fn of_this_node(failed: u64, share: f64) -> Weight {
    if failed < FEW && share < LITTLE {
        Weight::Few
    } else {
        Weight::Node
    }
}

/// Weight of failures that nothing on this node is seen to cause. A few among many are no outage: pods come and go, and
/// packets get lost.
pub(super) fn elsewhere(failed: u64, share: f64) -> Weight {
    if failed < FEW && share < LITTLE {
        Weight::Few
    } else {
        Weight::Elsewhere
    }
}

/// `since 13:29:07 UTC`, and `or before` where it began with the agent. `began` is RFC 3339, as an episode has it.
pub(super) fn since(facts: &Facts, began: &str) -> String {
    let now = &facts.snapshot.time;
    // The first reading comes within a second or two of the start. Episodes are rounded to the second, and so may seem to
    // be older than it.
    let with_the_agent =
        later(facts.snapshot.watched_since(), began).is_none_or(|gap| gap.as_secs() < 3);
    let at = moment(began, now);
    if with_the_agent {
        format!("since {at} or before")
    } else {
        format!("since {at}")
    }
}

/// ` since 13:29:07 UTC`, of the first of several failures.
pub(super) fn since_first(facts: &Facts, first: &Failure) -> String {
    format!(" since {}", moment(&first.time, &facts.snapshot.time))
}

/// How long these typically waited, seconds.
pub(super) fn median_wait(failures: &[&Failure]) -> Option<f64> {
    let mut waited: Vec<f64> = failures.iter().filter_map(|f| f.waited).collect();
    waited.sort_by(f64::total_cmp);
    waited.get(waited.len() / 2).copied()
}

/// `in the last 60 s`.
pub(super) fn window(facts: &Facts) -> String {
    format!("in the last {:.0} s", facts.snapshot.window_seconds)
}

pub(super) fn figures<const N: usize>(pairs: [(&str, Value); N]) -> Map<String, Value> {
    pairs
        .into_iter()
        .filter(|(_, value)| !value.is_null())
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

pub(super) fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 {
        0.0
    } else {
        part as f64 / whole as f64
    }
}
