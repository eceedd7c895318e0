//! What other traffic loses during a packet trace. The agent runs all the time.

mod load;
mod tool;

use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use tests::bench::table::Table;
use tests::{Agent, Lab};

use self::load::{Network, TRAFFIC};
use self::tool::Tool;
use crate::driver::{Bench, kernel};
use crate::pairs::Pairs;

/// No round starts after this time.
const DURATION: Duration = Duration::from_secs(160);

pub fn run(bench: &Bench) -> Result<()> {
    let lab = Lab::new();
    let agent = Agent::start(&[]);
    let network = Network::new(&lab)?;
    let run = |tool: Tool| tool.measure(&agent, &network);
    let mut all = Tool::ALL.map(|tool| (tool, Pairs::new()));
    run(Tool::Nothing)?; // warms up
    for _ in bench.rounds_for(DURATION) {
        for (tool, pairs) in &mut all {
            bench.interrupt.check()?;
            pairs.measure(|is_on| run(if is_on { *tool } else { Tool::Nothing }))?;
        }
    }
    agent.stop_cleanly();

    let (mut table, mut rows) = (Table::default(), Vec::new());
    for (tool, pairs) in &all {
        for (index, traffic) in TRAFFIC.iter().enumerate() {
            let bulk = pairs.compare(|run| run[index].bulk_bytes);
            let small = pairs.compare(|run| run[index].small_packets);
            let row = table.row("tool", tool.name());
            row.cell("traffic", traffic.replace('_', " "))
                .number("bulk Gbit/s", bulk.rate.median * 8.0 / 1e9)
                .cell("ratio of bulk", bulk.ratio.with_confidence())
                .number("small packets/s", small.rate.median)
                .cell("ratio of small packets", small.ratio.with_confidence());
            rows.push(json!({
                "tool": tool, "traffic": traffic, "bulk_bytes": bulk, "small_packets": small,
            }));
        }
    }
    let pairs = all[0].1.with.len();
    table.note(format!("{pairs} pairs of runs"));
    let json = json!({"kernel": kernel(), "pairs": pairs, "rows": rows});
    bench.print(&json, &table)
}
