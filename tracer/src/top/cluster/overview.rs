//! Converts the nodes and pods to an overview, which `tracer_top` draws or prints.

use std::time::Duration;

use tracer_diagnosis::words::counted;
use tracer_model::{text::printable, time::Time};
use tracer_top::overview::metrics::{Metrics, Row};
use tracer_top::overview::{Overview, State};

use super::columns::{share, whole};
use super::node::{Attempts, Node};
use super::pods::{Dead, NodePods, Pod};
use super::ranking::Cluster;
use super::{json, reason};
use crate::config::NodeColumn;

/// Short titles for [`NodeColumn::ALL`], without the name.
const NODE_TITLES: [&str; 8] = [
    "ODDNESS", "DNS%", "CONN%", "REFUSED", "RESENT", "TOWARDS", "TABLE%", "NAME%",
];
const POD_TITLES: [&str; 9] = [
    "DNS%", "NAME%", "CONN%", "REFUSED", "NEIGH", "RESENT", "DROPS", "LOOKUPS", "CONNECTS",
];

/// The nodes in their order, and the failing pods of one of them.
pub(super) fn overview(
    base: &str,
    range: Duration,
    time: Time,
    cluster: &Cluster,
    pods: Option<&NodePods>,
) -> Overview {
    let mut warnings = cluster.warnings.clone();
    let mut metrics = Metrics {
        source: base.to_owned(),
        time,
        summary: summary(cluster, range),
        node_columns: &NODE_TITLES,
        pod_columns: &POD_TITLES,
        pods_of: None,
        pods_omitted: 0,
        json: json::nodes(base, range, cluster),
    };
    let mut rows: Vec<Row> = Vec::new();
    if let Some(pods) = pods {
        rows.extend(pods.failing.iter().map(|pod| of_pod(pod, &pods.node)));
        let only_slow = pods.slow.len() - pods.failing.iter().filter(|of| of.is_slow()).count();
        metrics.pods_omitted = pods.well.saturating_add(only_slow) as u64;
        metrics.pods_of = Some(printable(&pods.node).into_owned());
        let node = cluster.nodes.iter().find(|node| node.name == pods.node);
        metrics.json = json::pods(base, range, node, pods);
        let more = pods.warnings.iter();
        warnings.extend(more.filter(|of| !cluster.warnings.contains(of)).cloned());
    }
    let nodes = cluster.nodes.iter();
    let nodes = nodes.map(|node| of_node(node, range, pods.filter(|of| of.node == node.name)));
    metrics.overview(nodes.collect(), rows, warnings)
}

/// How many nodes are odd, what fails on all of them, and the reason of the first.
fn summary(cluster: &Cluster, range: Duration) -> String {
    let odd: Vec<&Node> = cluster.nodes.iter().filter(|node| node.is_odd()).collect();
    let mut parts = vec![format!(
        "{} of {} odd over {}",
        odd.len(),
        counted(cluster.nodes.len() as u64, "node", "nodes"),
        humantime::format_duration(range)
    )];
    parts.extend(reason::alike(cluster, range));
    if let Some(first) = odd.first() {
        parts.push(format!("{}: {}", first.name, reason::of(first, range)));
    }
    parts.join("; ")
}

fn of_node(node: &Node, range: Duration, pods: Option<&NodePods>) -> Row {
    let mut details = Vec::new();
    if let Some(pods) = pods {
        let failing = counted(pods.failing.len() as u64, "pod fails", "pods fail");
        details.extend([
            format!("{failing}, {} healthy", pods.well),
            pods.holders_in_words(),
            pods.slow_in_words(),
            pods.unresolved_in_words(),
        ]);
        details.retain(|line| !line.is_empty());
        details.extend(pods.dead.iter().map(of_dead));
    }
    let state = if node.fails() {
        State::Failing
    } else if node.is_odd() {
        State::Troubled
    } else {
        State::Healthy
    };
    let columns = NodeColumn::ALL.iter().skip(1);
    Row {
        name: node.name.clone(),
        node: node.name.clone(),
        state,
        reason: Some(reason::of(node, range))
            .filter(|reason| reason != "-")
            .unwrap_or_default(),
        cells: columns.map(|(column, _)| column.cell(node)).collect(),
        details,
    }
}

fn of_dead(dead: &Dead) -> String {
    let owner = match dead.last_owner.as_str() {
        "" => "unknown",
        owner => owner,
    };
    format!(
        "dead destination {}: {:.0} attempts, mostly by {}; last owner {owner}",
        dead.destination, dead.attempts, dead.mostly_by
    )
}

fn of_pod(pod: &Pod, node: &str) -> Row {
    // For a single pod, a few attempts are enough.
    let failed = |of: &Attempts| share((of.all > 0.0).then(|| 100.0 * of.failed / of.all));
    let mut drops = Attempts::default();
    for (reason, packets) in &pod.drops {
        drops.count(reason, *packets);
    }
    let causes = [("DNS", &pod.dns), ("TCP", &pod.connects), ("drops", &drops)];
    let cause = |(what, of): &(&str, &Attempts)| Some(format!("{what}: {}", of.mostly()?));
    let causes: Vec<String> = causes.iter().filter_map(cause).collect();
    let shares = [
        failed(&pod.dns),
        share(pod.dns_unresolved_percent),
        failed(&pod.connects),
    ];
    let counts = [
        pod.refused,
        pod.entries,
        pod.retransmits,
        drops.failed,
        pod.dns.all,
        pod.connects.all,
    ];
    Row {
        name: format!("{}/{}", pod.namespace, pod.pod),
        node: node.to_owned(),
        state: State::Failing,
        reason: causes.join("; "),
        cells: shares
            .into_iter()
            .chain(counts.map(|count| whole(Some(count))))
            .collect(),
        details: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use tracer_top::{live::fuzz::metrics, overview::text::text};

    use super::*;
    use crate::top::cluster::node::{Finding, Signal, Towards};

    #[test]
    fn sick_node_is_first_with_its_reason_and_its_pods() {
        let sick = Node {
            name: "n3".into(),
            towards: Towards {
                failures: 435.0,
                largest: 145.0,
                nodes: 3,
                by_kind: [("connect".to_owned(), 435.0)].into(),
            },
            findings: vec![Finding {
                signal: Signal::Towards,
                figure: 290.0,
                median: 0.0,
                score: 145.0,
                alone: true,
            }],
            ..Node::default()
        };
        let healthy = Node {
            name: "n1".into(),
            ..Node::default()
        };
        let cluster = Cluster {
            nodes: vec![sick, healthy],
            warnings: vec!["one store did not answer".into()],
            ..Cluster::default()
        };
        let mut cart = Pod {
            namespace: "shop".into(),
            pod: "cart".into(),
            ..Pod::default()
        };
        cart.dns.count("no_answer", 40.0);
        let pods = NodePods {
            node: "n3".into(),
            failing: vec![cart],
            well: 3,
            holders: vec![("shop/scanner".into(), 900.0)],
            ..NodePods::default()
        };
        let (range, now) = (Duration::from_mins(5), Time::now());
        let all = overview("http://p:9090", range, now, &cluster, Some(&pods));
        insta::assert_snapshot!(
            text(&overview("http://p:9090", range, now, &cluster, None)) + "\n" + &text(&all)
        );
        let [nodes, node, pods, _] = metrics(all);
        for (page, words) in [
            (&nodes, "1 of 2 nodes odd over 5m; n3: 3 other nodes fail"),
            (&nodes, "one store did not answer"),
            (&nodes, "● n3"),
            (&node, "435 connects in 5m; the rest 0"),
            (&node, "most neighbour entries: shop/scanner 900"),
            (&pods, "1 pod of n3, 1 failing, 3 not listed"),
            (&pods, "DNS: no_answer"),
        ] {
            assert!(page.contains(words), "{words} in\n{page}");
        }
    }
}
