//! Fuzzing ([`crate::fuzz`]): shows answers of a Prometheus as tables, as JSON and on the screen.

use std::time::Duration;

use super::{overview::overview, pods::NodePods, ranking::Cluster};
use crate::promql::{self, Answers};
use tracer_model::time::Time;
use tracer_top::{overview::text::text, plain::assert_plain};

const RANGE: Duration = Duration::from_mins(5);
const BASE: &str = "http://prometheus:9090";

/// Reads an answer per line: to ten queries about all nodes, to ten about one, to the two about owners, to two more
/// about all nodes, to the next about one, to that about harmless failures, to the next about one, and to those about
/// missing names.
pub(crate) fn prometheus(bytes: &[u8]) -> bool {
    let all = String::from_utf8_lossy(bytes);
    let mut lines = all.split('\n');
    let mut next = |count: usize| {
        let mut answers = Answers::default();
        for line in lines.by_ref().take(count) {
            let (samples, warnings) = promql::fuzz(line).unwrap_or_default();
            answers.samples.push(samples);
            answers.warnings.extend(warnings);
        }
        answers.samples.resize(count, Vec::new());
        answers
    };
    let (mut of_nodes, mut of_pods, of_owners) = (next(10), next(10), next(2));
    of_nodes.samples.extend(next(2).samples);
    of_pods.samples.extend(next(1).samples);
    of_nodes.samples.extend(next(1).samples);
    of_pods.samples.extend(next(1).samples);
    of_nodes.samples.extend(next(1).samples);
    of_pods.samples.extend(next(1).samples);
    let cluster = Cluster::new(of_nodes, RANGE.as_secs_f64());
    let Ok(cluster) = cluster else {
        return false;
    };
    let node = cluster.nodes.first();
    let name = node.map_or("n1", |node| node.name.as_str());
    let mut pods = NodePods::new(name, of_pods).expect("thirteen answers");
    pods.name_owners(of_owners);
    for pods in [None, Some(&pods)] {
        let overview = overview(BASE, RANGE, Time::default(), &cluster, pods);
        assert_plain(&text(&overview));
        tracer_top::live::fuzz::metrics(overview);
    }
    true
}
