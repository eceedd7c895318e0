//! The results of a sample. A cell's name has its value on each axis.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use clap::ValueEnum as _;

use super::{
    cell::label,
    grade::{Grade, Outcome},
};

/// So many percent of the cells with a fault must be named.
const GOAL: usize = 95;

/// The grade of a cell, with the reason.
pub fn entry(name: &str, outcome: &Outcome) -> String {
    let details = outcome.details.replace('\n', "\n    ");
    format!("{name}: {}\n    {details}", label(&outcome.grade))
}

pub fn cells(outcomes: &[(String, Outcome)]) -> String {
    let mut entries: Vec<String> = outcomes.iter().map(|(name, of)| entry(name, of)).collect();
    entries.sort();
    entries.join("\n") + "\n"
}

/// The grades for each value of each axis, and the totals.
pub fn summary(outcomes: &[(String, Outcome)]) -> String {
    let mut groups: BTreeMap<_, Vec<Grade>> = BTreeMap::new();
    for (name, outcome) in outcomes {
        // From the end, because healthy cells have fewer axes.
        let labels = name
            .rsplit('-')
            .take_while(|of| of.parse::<usize>().is_err());
        for (axis, value) in labels.enumerate() {
            let is_apart = axis > 1 && name.contains("healthy");
            groups
                .entry((is_apart, axis, value))
                .or_default()
                .push(outcome.grade);
        }
    }
    let rows = groups
        .iter()
        .map(|((.., value), grades)| format!("{value:14} {}", tally(grades)));
    let all: Vec<Grade> = outcomes.iter().map(|(_, of)| of.grade).collect();
    let rows = rows.collect::<Vec<_>>().join("\n");
    format!("{rows}\n\nOf {} cells: {}.", all.len(), tally(&all))
}

pub fn check(outcomes: &[(String, Outcome)]) -> Result<()> {
    let count = |grade| outcomes.iter().filter(|(_, of)| of.grade == grade).count();
    for grade in [Grade::NotRun, Grade::Wrong, Grade::FalseAlarm] {
        ensure!(
            count(grade) == 0,
            "{} cells have the grade \"{}\"",
            count(grade),
            label(&grade)
        );
    }
    ensure!(
        100 * count(Grade::Named) >= GOAL * (outcomes.len() - count(Grade::Quiet)),
        "fewer than {GOAL} % of the faults are named"
    );
    Ok(())
}

fn tally(grades: &[Grade]) -> String {
    let counts = Grade::value_variants().iter().filter_map(|grade| {
        let count = grades.iter().filter(|of| *of == grade).count();
        (count > 0).then(|| format!("{count} {}", label(grade)))
    });
    counts.collect::<Vec<_>>().join(", ")
}
