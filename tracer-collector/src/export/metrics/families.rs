//! Builds the text of metric families sample by sample.
//!
//! The first sample of a family goes through the encoder of the format, which also writes the lines before it. Further samples
//! look the same in both formats and are appended directly: the library's structures take ten allocations for each.

use anyhow::Result;
use foldhash::HashMap;
use prometheus::proto::{Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType, Summary};

use super::{openmetrics, sample, text};
use crate::export::negotiate::Format;

/// A label.
fn pair(name: &str, value: &str) -> LabelPair {
    let mut pair = LabelPair::default();
    pair.set_name(name.to_owned());
    pair.set_value(value.to_owned());
    pair
}

/// All names get the prefix `tracer_`, except those that start with `process_`.
fn prefix(name: &str) -> &'static str {
    if name.starts_with("process_") {
        ""
    } else {
        "tracer_"
    }
}

/// Takes the samples of metrics.
pub trait Samples {
    /// Adds a sample of a counter.
    fn counter(&mut self, name: &'static str, help: &str, labels: &[(&str, &str)], value: u64);
    /// Adds a sample of a gauge.
    fn gauge(&mut self, name: &'static str, help: &str, labels: &[(&str, &str)], value: f64);
    /// Adds a sample of a summary without quantiles.
    fn summary(
        &mut self,
        name: &'static str,
        help: &str,
        labels: &[(&str, &str)],
        sum: f64,
        count: u64,
    );
}

/// Metric families in the order of their first sample, written as they come.
pub struct Families {
    /// The labels that the next samples begin with: the node's name, then those of [`Self::with_labels`].
    common: Vec<(&'static str, String)>,
    /// The labels of `common` as text.
    common_text: String,
    format: Format,
    /// The text of each family so far.
    texts: Vec<String>,
    index: HashMap<&'static str, usize>,
    result: Result<()>,
}

impl Families {
    /// For one node.
    pub fn new(node: &str, format: Format) -> Self {
        Self {
            common: vec![("node", node.to_owned())],
            common_text: sample::labels([("node", node)]),
            format,
            texts: Vec::new(),
            index: HashMap::default(),
            result: Ok(()),
        }
    }

    /// Each sample that `add` adds gets these labels before its own.
    pub fn with_labels(&mut self, labels: &[(&'static str, &str)], add: impl FnOnce(&mut Self)) {
        let (count, length) = (self.common.len(), self.common_text.len());
        for (name, value) in labels {
            self.common.push((name, (*value).to_owned()));
            sample::add_label(&mut self.common_text, name, value);
        }
        add(self);
        self.common.truncate(count);
        self.common_text.truncate(length);
    }

    /// Adds a family of any kind, with its first sample; `fill` sets the value.
    pub fn add(
        &mut self,
        name: &'static str,
        help: &str,
        kind: MetricType,
        labels: &[(&str, &str)],
        fill: impl FnOnce(&mut Metric),
    ) {
        let mut metric = Metric::default();
        let common = self.common.iter().map(|(name, value)| pair(name, value));
        let own = labels.iter().map(|(name, value)| pair(name, value));
        metric.set_label(common.chain(own).collect());
        fill(&mut metric);
        let mut family = MetricFamily::default();
        family.set_name(format!("{}{name}", prefix(name)));
        family.set_help(help.to_owned());
        family.set_field_type(kind);
        family.set_metric(vec![metric]);
        let text = match self.format {
            Format::Text => text::encode(&family),
            Format::OpenMetrics => openmetrics::encode(&family),
        };
        match text {
            Ok(text) => {
                let earlier = self.index.insert(name, self.texts.len());
                debug_assert!(earlier.is_none(), "{name} is added twice");
                self.texts.push(text);
            }
            Err(error) => self.result = Err(error),
        }
    }

    /// Appends a line for each suffix of the name. False if the family does not exist yet.
    fn append(&mut self, name: &str, labels: &[(&str, &str)], values: &[(&str, f64)]) -> bool {
        let Some(index) = self.index.get(name) else {
            return false;
        };
        for (suffix, value) in values {
            sample::write(
                &mut self.texts[*index],
                &[prefix(name), name, suffix],
                &self.common_text,
                labels.iter().copied(),
                *value,
            );
        }
        true
    }

    /// The text of all families.
    pub fn finish(mut self) -> Result<String> {
        self.result?;
        if self.format == Format::OpenMetrics {
            self.texts.push(openmetrics::END.to_owned());
        }
        Ok(self.texts.concat())
    }
}

impl Samples for Families {
    fn counter(&mut self, name: &'static str, help: &str, labels: &[(&str, &str)], value: u64) {
        if !self.append(name, labels, &[("", value as f64)]) {
            self.add(name, help, MetricType::COUNTER, labels, |metric| {
                let mut counter = Counter::default();
                counter.set_value(value as f64);
                metric.set_counter(counter);
            });
        }
    }

    fn gauge(&mut self, name: &'static str, help: &str, labels: &[(&str, &str)], value: f64) {
        if !self.append(name, labels, &[("", value)]) {
            self.add(name, help, MetricType::GAUGE, labels, |metric| {
                let mut gauge = Gauge::default();
                gauge.set_value(value);
                metric.set_gauge(gauge);
            });
        }
    }

    fn summary(
        &mut self,
        name: &'static str,
        help: &str,
        labels: &[(&str, &str)],
        sum: f64,
        count: u64,
    ) {
        if !self.append(name, labels, &[("_sum", sum), ("_count", count as f64)]) {
            self.add(name, help, MetricType::SUMMARY, labels, |metric| {
                let mut summary = Summary::default();
                summary.set_sample_sum(sum);
                summary.set_sample_count(count);
                metric.set_summary(summary);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_further_sample_is_written_as_the_library_writes_the_first(
            label in "[\\\\\"\n{}=, #aé]{0,12}",
            counted in prop_oneof![0..1000_u64, any::<u64>()],
            measured in prop_oneof![any::<f64>(), Just(f64::INFINITY), Just(f64::NAN)],
        ) {
            let samples = |times: usize| {
                let mut families = Families::new(&label, Format::Text);
                let labels = [("cause", label.as_str())];
                for _ in 0..times {
                    families.with_labels(&[("pod", &label)], |families| {
                        families.counter("lost_total", "Lost.", &labels, counted);
                        families.gauge("age", "Age.", &[], measured);
                    });
                    families.summary("took_seconds", "Took.", &labels, measured, counted);
                }
                let text = families.finish().unwrap();
                let lines = text.lines().filter(|line| !line.starts_with('#'));
                lines.map(str::to_owned).collect::<Vec<String>>()
            };
            let once = samples(1);
            prop_assert_eq!(samples(2), [0, 0, 1, 1, 2, 3, 2, 3].map(|line| once[line].clone()));
        }
    }
}
