//! The figures, as a table or as JSON.

use std::fmt;

use serde::Serialize;
use tests::bench::Spread;

use crate::load::Traffic;
use crate::tool::Tool;

/// All that was measured.
#[derive(Serialize)]
pub struct Report {
    /// `uname -r`.
    pub kernel: String,
    /// Pairs of runs for each figure.
    pub pairs: usize,
    pub rows: Vec<Row>,
    pub not_run: &'static str,
}

#[derive(Serialize)]
pub struct Row {
    pub tool: Tool,
    pub traffic: Traffic,
    pub bulk_bytes: Figure,
    pub small_packets: Figure,
}

/// One load beside one tool.
#[derive(Serialize)]
pub struct Figure {
    /// In a second, with the tool.
    pub rate: Spread,
    /// Relative to the run without the tool.
    pub ratio: Spread,
    /// The lowest ratio that is acceptable.
    pub goal: Option<f64>,
}

impl Figure {
    /// True if the whole confidence interval is below the goal.
    pub fn misses_goal(&self) -> bool {
        self.goal
            .is_some_and(|goal| self.ratio.confidence[1] < goal)
    }

    fn ratio_text(&self) -> String {
        let [low, high] = self.ratio.confidence;
        let result = match self.goal {
            None => String::new(),
            Some(goal) if low >= goal => format!(" meets {goal:.2}"),
            Some(goal) if self.misses_goal() => format!(" MISSES {goal:.2}"),
            Some(goal) => format!(" includes {goal:.2}"),
        };
        format!("{:.3} ({low:.3}–{high:.3}){result}", self.ratio.median)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const RATIO: &str = "× (95 % confidence)";
        writeln!(f, "Linux {}, {} pairs of runs", self.kernel, self.pairs)?;
        writeln!(
            f,
            "{:32}{:27}bulk Gbit/s  {RATIO:35}small packets/s  {RATIO}",
            "tool", "other traffic"
        )?;
        for row in &self.rows {
            writeln!(
                f,
                "{:32}{:27}{:11.1}  {:35}{:15.0}  {}",
                row.tool.name(),
                row.traffic.name(),
                row.bulk_bytes.rate.median * 8.0 / 1e9,
                row.bulk_bytes.ratio_text(),
                row.small_packets.rate.median,
                row.small_packets.ratio_text(),
            )?;
        }
        writeln!(f, "not run: {}", self.not_run)
    }
}
