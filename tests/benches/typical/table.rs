//! The results: a row for each figure, a column for each program.

use std::collections::BTreeMap;

use serde_json::json;
use tests::bench::Spread;

/// The column of a second agent of the build under test.
pub const AGAIN: &str = "again";
/// The column of programs that return at once.
pub const EMPTY: &str = "empty";

/// The values of all rounds, by figure and program.
#[derive(Default)]
pub struct Table(BTreeMap<String, BTreeMap<&'static str, Vec<f64>>>);

impl Table {
    pub fn add(&mut self, figure: &str, program: &'static str, value: f64) {
        let row = self.0.entry(figure.to_owned()).or_default();
        row.entry(program).or_default().push(value);
    }

    /// The ratios of two programs' values, and their number. Values are paired by their position, so both programs need one
    /// from each round.
    pub fn ratio(&self, figure: &str, program: &str, base: &str) -> Option<(Spread, usize)> {
        let row = self.0.get(figure)?;
        let own = row.get(program)?;
        let base = row.get(base).filter(|base| base.len() == own.len())?;
        let ratios = own.iter().zip(base).map(|(own, base)| own / base);
        Some((Spread::of(ratios)?, own.len()))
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
            for (program, base, label) in [
                ("tracer", "baseline", "ratio"),
                (tests::bench::builds::BASIC, "baseline", "basic/baseline"),
                (EMPTY, "baseline", "empty/baseline"),
                (AGAIN, "tracer", "again/tracer"),
            ] {
                if let Some((of, pairs)) = self.ratio(figure, program, base) {
                    let ([low, high], interval) = (of.confidence, Spread::interval_name(pairs));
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
