//! The results: a row for each figure, a column for each program.

use std::collections::BTreeMap;

use serde_json::json;
use tests::bench::Spread;

/// The values of all rounds, by figure and program.
#[derive(Default)]
pub struct Table(BTreeMap<String, BTreeMap<&'static str, Vec<f64>>>);

impl Table {
    pub fn add(&mut self, figure: &str, program: &'static str, value: f64) {
        let row = self.0.entry(figure.to_owned()).or_default();
        row.entry(program).or_default().push(value);
    }

    pub fn print(&self, as_json: bool) {
        if as_json {
            return println!("{:#}", json!(self.0));
        }
        for (figure, row) in &self.0 {
            print!("{figure:58}");
            for (program, values) in row {
                if let Some(of) = Spread::of(values.iter().copied()) {
                    print!(
                        "  {program} {:.2} ({:.2}–{:.2})",
                        of.median, of.lowest, of.highest
                    );
                }
            }
            for (program, label) in [("tracer", "ratio"), ("empty", "empty/baseline")] {
                // Values are paired by their position, so both programs need one from each round.
                if let Some((own, baseline)) = row.get(program).zip(row.get("baseline"))
                    && own.len() == baseline.len()
                    && let Some(of) = Spread::of(own.iter().zip(baseline).map(|(own, of)| own / of))
                {
                    let ([low, high], interval) = (of.confidence, Spread::interval_name(own.len()));
                    print!(
                        "  {label} {:.3} ({interval}: {low:.3}–{high:.3})",
                        of.median
                    );
                }
            }
            println!();
        }
    }
}
