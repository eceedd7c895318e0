//! Fuzzing ([`crate::fuzz`]) of what `top` and `why` show. The figures may come from anybody.

use std::time::Duration;

pub(crate) use super::cluster::fuzz::prometheus;
use tracer_diagnosis::{evidence::Failure, judge, render::text};
use tracer_model::snapshot::{Pod, Snapshot};
use tracer_top::plain::assert_plain;

use super::print::one_table;
use crate::config::Column;

const INTERVAL: Duration = Duration::from_secs(1);

/// Shows snapshots and events of an agent in every way.
pub(crate) fn agent(before: &Snapshot, after: &Snapshot, failures: &[Failure]) {
    let table = one_table(before, after, INTERVAL, Column::default());
    assert_plain(&table);
    let pods = after.pods.iter().take(3).map(Some);
    for pod in std::iter::once(None::<&Pod>).chain(pods) {
        let verdict = judge(after, failures, pod);
        assert_plain(&text::text(&verdict));
        serde_json::to_string(&verdict).expect("a verdict is JSON");
    }
    tracer_top::live::fuzz::agent(before, after, failures);
}
