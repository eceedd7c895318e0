use proptest::prelude::*;

use super::*;
use crate::export::{metrics::tests::report, negotiate::Format};

/// An agent with one pod, whose connects were refused 3 times before the agent's start.
struct Node {
    report: NodeReport,
    pods: FailingPods,
}

impl Node {
    fn new() -> Self {
        let report = report();
        let pods = FailingPods::new(report.clone().into());
        Self { report, pods }
    }

    fn pod(&mut self) -> &mut Figures {
        let owners = &mut Arc::make_mut(&mut self.report.figures).owners;
        owners.values_mut().next().unwrap()
    }

    /// The pod's samples, so many seconds after the previous scrape.
    fn scrape(&mut self, seconds: u64, scraper: u8) -> Vec<String> {
        self.report.at += Duration::from_secs(seconds);
        let from = Some([10, 0, 0, scraper].into());
        let mut out = Families::new("n1", Format::Text);
        self.pods
            .scrape(&self.report.clone().into(), from)
            .add(&mut out);
        let text = out.finish().unwrap();
        let lines = text.lines().filter(|line| line.starts_with("tracer_pod_"));
        lines.map(str::to_owned).collect()
    }

    fn refused(&mut self, seconds: u64, scraper: u8) -> Option<u64> {
        value(&self.scrape(seconds, scraper), "result=\"refused\"")
    }
}

fn value(samples: &[String], part: &str) -> Option<u64> {
    let line = samples.iter().find(|line| line.contains(part))?;
    line.rsplit(' ').next()?.parse().ok()
}

#[test]
fn series_begin_with_the_earlier_value_and_end_after_ten_minutes() {
    let mut node = Node::new();
    for before in [3, 8] {
        node.pod().tcp.results[0] += 100;
        assert_eq!(node.scrape(30, 1), [""; 0]);
        node.pod().tcp.results[1] += 5;
        assert_eq!(node.refused(30, 1), Some(before));
        assert_eq!(node.refused(30, 1), Some(before + 5));
        assert_eq!(node.refused(569, 1), Some(before + 5));
    }
}

#[test]
fn failures_in_a_long_gap_between_scrapes_are_no_new_burst() {
    let mut node = Node::new();
    node.pod().tcp.results[1] += 5;
    assert_eq!([7200, 30].map(|after| node.refused(after, 1)), [Some(8); 2]);
}

#[test]
fn a_new_label_value_begins_at_zero() {
    let mut node = Node::new();
    node.pod().receive_drops.insert(Some(8125), 7);
    for expected in [0, 7] {
        assert_eq!(value(&node.scrape(30, 1), "8125"), Some(expected));
    }
}

#[test]
fn a_scraper_that_does_not_return_delays_the_values_by_at_most_75_seconds() {
    let mut node = Node::new();
    node.scrape(1, 2);
    node.pod().tcp.results[1] += 5;
    assert_eq!(
        [30, 30, 15].map(|after| node.refused(after, 1)),
        [3, 3, 8].map(Some)
    );
}

#[test]
fn retransmissions_show_only_their_counter_and_a_later_failure_does_not_lower_it() {
    let mut node = Node::new();
    node.pod().tcp.retransmits = 4;
    for expected in [0, 4] {
        let samples = node.scrape(30, 1);
        assert_eq!(value(&samples, tcp::RETRANSMITS), Some(expected));
        assert_eq!(value(&samples, "connects"), None);
    }
    node.pod().tcp.retransmits = 6;
    node.pod().tcp.results[1] += 1;
    assert_eq!(value(&node.scrape(30, 1), tcp::RETRANSMITS), Some(6));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn each_of_three_scrapers_sees_every_failure_once(
        rounds in prop::collection::vec((Just([0_u8, 1, 2]).prop_shuffle(), 0..3_u8, 0..4_u64, 0..24_usize), 0..4),
    ) {
        let mut node = Node::new();
        let mut seen: [Vec<u64>; 3] = Default::default();
        let quiet = |pause| ([0, 1, 2], 0, 0, pause);
        for (order, before, mut failures, pause) in [quiet(0)].into_iter().chain(rounds).chain([quiet(2)]) {
            for scraper in order.repeat(1 + pause) {
                if scraper == before {
                    node.pod().tcp.results[1] += std::mem::take(&mut failures);
                }
                seen[usize::from(scraper)].extend(node.refused(10, scraper));
            }
        }
        for values in seen {
            prop_assert!(values.is_sorted(), "{values:?}");
            let grown = values.last().map_or(0, |last| last - values[0]);
            prop_assert_eq!(grown, node.pod().tcp.results[1] - 3);
        }
    }
}
