//! Computes a row for each node from the answers, and sorts the nodes by how odd they are.

use std::collections::{BTreeMap, HashSet};

use anyhow::{Context as _, Result, ensure};
use tracer_common::tcp::Outcome;
use tracer_diagnosis::words::counted;
use tracer_model::text::printable;

use super::node::{Finding, Node, NodeState, Nodes, Signal};
use super::peers;
use super::score::{ODD, Spread};
use crate::promql::{Answers, Sample};

/// All nodes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Cluster {
    /// The oddest first.
    pub nodes: Vec<Node>,
    /// Median and deviation of each signal.
    pub spreads: Vec<(Signal, Spread)>,
    pub warnings: Vec<String>,
}

impl Cluster {
    /// Computes the nodes from the answers to [`super::queries::Queries::nodes`].
    pub fn new(answers: Answers, range_seconds: f64) -> Result<Self> {
        let Answers {
            samples,
            mut warnings,
        } = answers;
        let count = samples.len();
        let Ok(mut answer) = <[Vec<Sample>; 14]>::try_from(samples) else {
            anyhow::bail!("{count} answers to fourteen queries");
        };
        let addresses = peers::addresses(&answer[10]);
        peers::name(&mut answer[8], &addresses);
        let mut nodes = merge(&answer);
        ensure!(
            !nodes.is_empty(),
            "it knows no agent of tracer: no series tracer_build_info in the last hour; is tracer \
             scraped by it, and is the tenant (--header) or --match the right one?"
        );
        warnings.extend(several_clusters(&answer[0]));
        warnings.extend(no_figures(&nodes, range_seconds));
        peers::set_worst_peers(&mut nodes, &answer[8]);
        let mut spreads = Vec::new();
        judge(&mut nodes, Signal::Neighbour, range_seconds, &mut spreads);
        // Nodes that others fail to reach come before the other signals, because the others are not to blame for these
        // failures.
        let pairs = peers::pairs(&answer[8], &nodes, range_seconds);
        peers::count_towards(&mut nodes, &pairs);
        judge(&mut nodes, Signal::Towards, range_seconds, &mut spreads);
        peers::excuse(&mut nodes, &pairs);
        for signal in [Signal::Dns, Signal::Connect, Signal::Retransmit] {
            judge(&mut nodes, signal, range_seconds, &mut spreads);
        }
        let mut nodes: Vec<Node> = nodes.into_values().collect();
        for node in &mut nodes {
            node.findings.sort_by(|a, b| b.score.total_cmp(&a.score));
        }
        nodes.sort_by(|a, b| {
            let rank = |node: &Node| match node.state {
                NodeState::Down => 0,
                NodeState::Up if node.fails() => 1,
                NodeState::NoTarget => 2,
                NodeState::NoAgent => 3,
                NodeState::Up if node.is_odd() => 4,
                NodeState::Up => 5,
            };
            rank(a)
                .cmp(&rank(b))
                .then_with(|| b.score.total_cmp(&a.score))
                .then_with(|| a.name.cmp(&b.name))
        });
        Ok(Self {
            nodes,
            spreads,
            warnings,
        })
    }

    /// The node with this name. The error names the server `base`.
    pub fn node(&self, name: &str, base: &str) -> Result<&Node> {
        let node = self.nodes.iter().find(|node| node.name == name);
        node.with_context(|| {
            let known = self.nodes.iter().take(10).map(|node| node.name.as_str());
            format!(
                "{base} knows no node {name:?}; it knows {}, such as {}",
                counted(self.nodes.len() as u64, "node", "nodes"),
                printable(&known.collect::<Vec<_>>().join(", "))
            )
        })
    }
}

/// Warns of several clusters. Their nodes cannot be compared and may have the same names.
fn several_clusters(built: &[Sample]) -> Option<String> {
    let mut clusters: Vec<&str> = built.iter().map(|s| s.label("cluster")).collect();
    clusters.sort_unstable();
    clusters.dedup();
    (clusters.len() > 1).then(|| {
        let last = clusters.last().copied().unwrap_or_default();
        let count = clusters.len();
        format!("{count} clusters are mixed here; choose one, such as --match 'cluster={last:?}'")
    })
}

/// Warns if no agent has figures. Every agent reports refused entries from its start.
fn no_figures(nodes: &Nodes, range_seconds: f64) -> Option<String> {
    let is_up = |node: &&Node| node.state == NodeState::Up;
    let is_nothing = nodes.values().any(|node| is_up(&node))
        && nodes.values().filter(is_up).all(|n| n.refused.is_none());
    is_nothing.then(|| {
        format!(
            "no node has figures of the last {range_seconds} s: --range must span two scrapes at \
             least, better four"
        )
    })
}

/// Joins the answers by the name of the node.
fn merge(answer: &[Vec<Sample>; 14]) -> Nodes {
    let [
        built,
        up,
        ready,
        refused,
        causes,
        lookups,
        connects,
        retransmits,
        _,
        used,
        _,
        slow,
        harmless,
        unresolved,
    ] = answer;
    let mut nodes = states(built, up, ready);
    let mut add = |samples: &[Sample], into: fn(&mut Node, &Sample)| {
        for sample in samples.iter().filter(|s| s.value.is_finite()) {
            if let Some(node) = nodes.get_mut(sample.label("node")) {
                into(node, sample);
            }
        }
    };
    add(refused, |node, s| node.refused = Some(s.value));
    add(causes, |node, s| node.dns.count(s.label("cause"), s.value));
    add(lookups, |node, s| node.dns.all = s.value);
    add(connects, |node, s| {
        node.connects.all += s.value;
        if s.label("result") != Outcome::Established.name() {
            node.connects.count(s.label("result"), s.value);
        }
    });
    add(retransmits, |node, s| node.retransmits = Some(s.value));
    add(used, |node, s| node.table_used = Some(s.value));
    add(slow, |node, s| {
        node.dns_slow_percent = Some(100.0 * s.value);
    });
    add(unresolved, |node, s| {
        node.dns_unresolved_percent = Some(s.value);
    });
    add(harmless, |node, s| {
        let attempts = match s.label("signal") {
            "dns" => &mut node.dns,
            "connect" => &mut node.connects,
            _ => return,
        };
        attempts.harmless = attempts.failed * s.value.clamp(0.0, 1.0);
    });
    nodes
}

/// Returns the nodes and whether each can be scraped.
fn states(built: &[Sample], up: &[Sample], ready: &[Sample]) -> Nodes {
    let mut nodes = Nodes::new();
    let target = |s: &Sample| (s.label("job").to_owned(), s.label("instance").to_owned());
    let targets: BTreeMap<(String, String), bool> =
        up.iter().map(|s| (target(s), s.value >= 1.0)).collect();
    let mut reported = HashSet::new();
    for sample in built.iter().filter(|s| !s.label("node").is_empty()) {
        let name = sample.label("node").to_owned();
        let state = match targets.get(&target(sample)) {
            Some(true) => NodeState::Up,
            Some(false) => NodeState::Down,
            None => NodeState::NoTarget,
        };
        reported.insert(target(sample));
        let node = nodes.entry(name.clone()).or_insert_with(|| Node {
            name,
            state,
            ..Node::default()
        });
        // An agent that has moved to another address is up if one of its addresses is.
        node.state = node.state.min(state);
    }
    // Some targets have never reported the name of their node. The scrape configuration has it.
    for sample in up.iter().filter(|s| !reported.contains(&target(s))) {
        let labels = ["node", "instance"].map(|name| sample.label(name));
        let name = labels.into_iter().find(|name| !name.is_empty());
        // Google's managed Prometheus calls a target `NODE:PORT-NAME`.
        let name = name.map(|name| name.strip_suffix(":metrics").unwrap_or(name));
        if let Some(name) = name.filter(|_| sample.value < 1.0) {
            let new = || Node {
                name: name.to_owned(),
                state: NodeState::Down,
                ..Node::default()
            };
            nodes.entry(name.to_owned()).or_insert_with(new);
        }
    }
    // The state in Kubernetes, if its names match those of the agents.
    let ready: BTreeMap<&str, bool> = ready
        .iter()
        .map(|s| (s.label("node"), s.value >= 1.0))
        .collect();
    if nodes.keys().any(|name| ready.contains_key(name.as_str())) {
        // A node that was removed from the cluster is not missing.
        nodes.retain(|name, node| node.state == NodeState::Up || ready.contains_key(name.as_str()));
        for (name, is_ready) in ready {
            let new = || Node {
                name: name.to_owned(),
                state: NodeState::NoAgent,
                ..Node::default()
            };
            nodes.entry(name.to_owned()).or_insert_with(new).ready = Some(is_ready);
        }
    }
    nodes
}

fn judge(
    nodes: &mut Nodes,
    signal: Signal,
    range_seconds: f64,
    spreads: &mut Vec<(Signal, Spread)>,
) {
    let figures = nodes.values().filter_map(|node| node.figure(signal));
    let Some(spread) = Spread::of(figures, signal.floor(range_seconds)) else {
        return;
    };
    let some = nodes
        .values()
        .filter(|node| node.figure(signal).is_some_and(|figure| figure > 0.0))
        .count();
    for node in nodes.values_mut() {
        let Some(figure) = node.figure(signal) else {
            continue;
        };
        let score = match signal {
            Signal::Retransmit => spread.score(figure).min(ODD),
            _ => spread.score(figure),
        };
        let enough = node.enough(signal, figure);
        if enough {
            node.score = node.score.max(score);
        }
        if enough && score >= ODD {
            node.findings.push(Finding {
                signal,
                figure,
                median: spread.median,
                score,
                alone: some == 1,
            });
        }
    }
    spreads.push((signal, spread));
}

#[cfg(test)]
mod tests;
