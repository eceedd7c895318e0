//! What a saturated node loses to tracer, and to `tcpdump -w`. The part `lookups` leaves out the loads of TCP.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use serde::Serialize;
use serde_json::json;
use tests::Lab;
use tests::bench::dnsperf::DnsPerf;
use tests::bench::table::Table;

use crate::driver::{Bench, kernel};
use crate::load::saturating;
use crate::watcher::{Watcher, compare};

/// Many short ones, because the speed of a virtual machine changes within seconds.
const ROUNDS: usize = 40;
/// Of one run, and the same for dnsperf.
const TIME: Duration = Duration::from_millis(200);
const DNSPERF_SECONDS: &str = "0.3";
const WATCHERS: [Watcher; 4] = [
    Watcher::Nobody,
    Watcher::Tracer,
    Watcher::Baseline,
    Watcher::Tcpdump("udp port 53"),
];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Load {
    Lookups,
    Stream,
    Connections,
}

/// Each with its unit in the table, and the rate that is one of that unit.
const LOADS: [(Load, &str, f64); 3] = [
    (Load::Lookups, "lookups/s", 1.0),
    (Load::Stream, "TCP Gbit/s", 1e9 / 8.0),
    (Load::Connections, "connects/s", 1.0),
];

pub fn run(bench: &Bench) -> Result<()> {
    let loads = match bench.settings.part {
        Some(_) => bench.parts(&[("lookups", &LOADS[..1])])?[0],
        None => &LOADS[..],
    };
    let lab = Lab::new();
    let client = lab.pod("client", 1, 1);
    let mut dnsperf = DnsPerf::new(&lab, &client, DNSPERF_SECONDS)?;
    let mut rate = |(load, ..): &(Load, _, _)| match load {
        Load::Lookups => dnsperf.run(&client),
        Load::Stream => saturating::stream(&lab, &client, TIME),
        Load::Connections => saturating::connections(&lab, &client, TIME),
    };
    let results = compare(bench, &lab, &WATCHERS, bench.rounds(ROUNDS), || {
        loads.iter().map(&mut rate).collect::<Result<Vec<f64>>>()
    })?;

    let (mut table, mut rows) = (Table::default(), Vec::new());
    for (watcher, pairs) in &results {
        let row = table.row("tool", watcher.name());
        let (mut rates, mut ratios) = (BTreeMap::new(), BTreeMap::new());
        for (index, (load, unit, one)) in loads.iter().enumerate() {
            let comparison = pairs.compare(|rates| rates[index]);
            row.number(unit, comparison.rate.median / one).cell(
                &format!("ratio of {unit}"),
                comparison.ratio.with_confidence(),
            );
            rates.insert(load, comparison.rate);
            ratios.insert(load, comparison.ratio);
        }
        rows.push(json!({"watcher": watcher.name(), "rates": rates, "ratios": ratios}));
    }
    bench.print(&json!({"kernel": kernel(), "rows": rows}), &table)
}
