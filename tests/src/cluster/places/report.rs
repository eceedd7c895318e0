//! The results of a sample.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use clap::ValueEnum as _;

use super::{
    cell::{Cell, label},
    grade::{Grade, Outcome},
};

/// So many percent of the cells must be located.
const GOAL: usize = 95;

/// The grade of each cell, with the reason.
pub fn cells(outcomes: &[(Cell, Outcome)]) -> String {
    let entry = |(cell, of): &(Cell, Outcome)| {
        format!("{}: {}\n{}\n", cell.name(), label(&of.grade), of.details)
    };
    let mut entries: Vec<String> = outcomes.iter().map(entry).collect();
    entries.sort();
    entries.join("\n")
}

/// The grades for each value of each dimension, and the totals.
pub fn summary(outcomes: &[(Cell, Outcome)]) -> String {
    let mut groups: BTreeMap<_, Vec<Grade>> = BTreeMap::new();
    for (cell, outcome) in outcomes {
        for value in cell.labels().into_iter().enumerate() {
            groups.entry(value).or_default().push(outcome.grade);
        }
    }
    let rows: Vec<String> = groups
        .iter()
        .map(|((_, value), grades)| format!("{value:14} {}", tally(grades)))
        .collect();
    let all: Vec<Grade> = outcomes.iter().map(|(_, of)| of.grade).collect();
    let untraced = || outcomes.iter().filter_map(|(_, of)| of.mentions);
    format!(
        "{}\n\nOf {} cells: {}.\nLocated without a trace: {}. Of these, {} mention the device, and {} the direction.",
        rows.join("\n"),
        all.len(),
        tally(&all),
        untraced().count(),
        untraced().filter(|of| of.device).count(),
        untraced().filter(|of| of.direction).count(),
    )
}

pub fn check(outcomes: &[(Cell, Outcome)]) -> Result<()> {
    let [located, wrong, not_run] = [Grade::Located, Grade::Wrong, Grade::NotRun]
        .map(|grade| outcomes.iter().filter(|(_, of)| of.grade == grade).count());
    ensure!(not_run == 0, "{not_run} cells did not run");
    ensure!(wrong == 0, "{wrong} cells are wrong");
    ensure!(
        100 * located >= GOAL * outcomes.len(),
        "fewer than {GOAL} % of the cells are located"
    );
    Ok(())
}

fn tally(grades: &[Grade]) -> String {
    let counts = Grade::value_variants().iter().map(|grade| {
        let count = grades.iter().filter(|of| *of == grade).count();
        format!("{count} {}", label(grade))
    });
    counts.collect::<Vec<_>>().join(", ")
}
